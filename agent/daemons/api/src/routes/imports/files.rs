//! The disks and the firmware of a VM of another hypervisor.

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use trilith_cluster::vms::{certificates, storage};
use trilith_host::fs;
use trilith_protocol::volumes::{Command, extents};
use trilith_pvc::imports::firmware::{self, ImportFirmware, TPM_VOLUME};
use trilith_pvc::imports::{Import, Progress, Round, changes};
use trilith_types::vms::{Firmware, Spec, volumes};

use super::disks::{Place, run};
use crate::call::Call;
use crate::failure::Failure;
use crate::records::Records;
use crate::request::{Path, Strict};
use crate::transfer::patient::patient;
use crate::transfer::sparse::Sparse;

/// Serves `fill_import`.
pub(super) async fn fill(
    call: Call,
    Path(place): Path<Place>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Failure> {
    let (body, is_last) = (patient(body), !headers.contains_key(extents::MORE));
    let sparse = Sparse::of(&headers)?;
    let sparse = sparse.ok_or_else(|| Failure::bad("the header `Trilith-Upload` is missing"))?;
    Call::finish(store(call, place, sparse, body, is_last)).await
}

async fn store(
    call: Call,
    (name, round, number): Place,
    mut sparse: Sparse,
    body: Body,
    is_last: bool,
) -> Result<Response, Failure> {
    let (import, disk) = (open(&call, &name, &round)?, number.get() - 1);
    let pool = import.round.spec.disks.get(disk).map(|it| it.pool.clone());
    let pool = pool.ok_or_else(|| Failure::missing("disk", &number.to_string()))?;
    let target = volumes::disk(&import.round.id, disk);
    let names = [format!("{target}-upload"), target];
    let _claim = sparse.begin(&call, &names).await?;
    // Ceph may have taken long to answer.
    let import = open(&call, &name, &round)?;
    if import.disks.get(disk) != Some(&Progress::Empty) && !sparse.is_done() {
        return Err(Failure::conflict("the disk has other data in this round: begin a new one"));
    }
    if call.plan {
        return Ok(sparse.planned());
    }
    if sparse.stored.is_none() {
        run(&names.clone().map(|volume| Command::Remove { volume })).await?;
    }
    if !is_last {
        sparse.add(body, &names[0], pool).await?;
        return Ok(Json(import).into_response());
    }
    let (size, _) = sparse.store(body, &names, pool).await?;
    let place = (name.as_str(), round.as_str(), disk);
    let make = |it: &Records| changes::filled(call.api.cluster(it), &it.imports, place, size);
    let (import, _) = make(&*call.records()?)?;
    call.write(|records| Ok(make(records)?.1)).await?;
    Ok(Json(import).into_response())
}

/// Serves `set_import_firmware`.
pub(super) async fn set_firmware(
    call: Call,
    Path((name, round)): Path<(String, String)>,
    Strict(request): Strict<ImportFirmware>,
) -> Result<StatusCode, Failure> {
    let Round { id, spec, .. } = open(&call, &name, &round)?.round;
    let decode = |text: Option<String>| {
        let bytes = text.map(|it| BASE64_STANDARD.decode(it)).transpose();
        bytes.map_err(|error| Failure::bad(format!("the state is not in base64: {error}")))
    };
    let state = decode(request.tpm)?.map(|it| tpm(&spec, &it)).transpose()?;
    let store = variables(&spec, decode(request.variables)?.as_deref())?;
    let all = [(volumes::firmware(&id), store), (volumes::tpm(&id), state)];
    let commands = all.map(|(volume, content)| match content {
        Some(it) => {
            Command::Write { volume, size: it.len() as u64, data: BASE64_STANDARD.encode(it) }
        }
        // An earlier round may have written it.
        None => Command::Remove { volume },
    });
    if !call.plan {
        run(&commands).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

fn open(call: &Call, name: &str, round: &str) -> Result<Import, Failure> {
    let records = call.records()?;
    Ok(changes::open(call.api.cluster(&records), &records.imports, name, round)?)
}

/// The content of the volume with the UEFI variables; `None`: the VM gets the usual ones, or has none.
fn variables(spec: &Spec, given: Option<&[u8]>) -> Result<Option<Vec<u8>>, Failure> {
    let has_ovmf = spec.firmware == Firmware::Uefi && cfg!(target_arch = "x86_64");
    if let Some(given) = given {
        let store = firmware::variables(given).filter(|_| has_ovmf);
        let wrong = || Failure::bad("the variables do not fit to the firmware of the VM");
        return Ok(Some(store.ok_or_else(wrong)?.to_vec()));
    }
    if !has_ovmf {
        return Ok(None);
    }
    let path = storage::variables(spec);
    let template = fs::read(path)
        .map_err(|error| Failure::internal(format!("cannot read {path}: {error}")))?;
    let template = certificates::initial(spec, template)
        .map_err(|error| Failure::internal(format!("cannot use {path}: {error}")))?;
    Ok(firmware::with_loaders(&template))
}

/// The content of the volume with the state of the TPM.
fn tpm(spec: &Spec, state: &[u8]) -> Result<Vec<u8>, Failure> {
    let length =
        u32::try_from(state.len()).ok().filter(|_| spec.tpm && state.len() < TPM_VOLUME / 2);
    let length =
        length.ok_or_else(|| Failure::bad("the VM has no TPM that can have this state"))?;
    let mut content = [length.to_be_bytes().as_slice(), state].concat();
    content.resize(TPM_VOLUME, 0);
    Ok(content)
}
