//! The requests with which a PVC cluster sends a VM. They become the rounds of an import ([`trilith_pvc::imports`]).
//!
//! The sender decides by the answers to `GET /vm/NAME` and `GET /storage/ceph/volume/…` what it sends. Only a complete import
//! appears as a mirror, with one snapshot, so the sender follows an interrupted round with a whole copy.

use std::future::ready;

use axum::BoxError;
use axum::body::{Body, Bytes};
use futures_util::stream::{BoxStream, once, try_unfold};
use futures_util::{StreamExt as _, TryStreamExt as _};
use multer::{Constraints, Field, Multipart, SizeLimit};
use serde_json::{Value, json};
use trilith_endpoints as endpoints;
use trilith_pvc::domain::Domain;
use trilith_pvc::imports::{Import, Round};
use trilith_pvc::sent::Sent;
use trilith_pvc::{labels, names};

use super::{Answer, Ask, Route, message, route};
use crate::failure::Failure;

/// Maximum size of a request with changed blocks, in bytes. PVC sends about 128 MiB. The parser would keep a whole request
/// without boundaries in memory.
const BATCH: u64 = 192 << 20;

pub(super) fn routes() -> Vec<Route> {
    vec![
        route("POST /vm/*/snapshot/receive/config", "snapshot source_snapshot", begin),
        route("POST /vm/*/snapshot/receive/block", "pool volume snapshot size", whole),
        route("PUT /vm/*/snapshot/receive/block", "pool volume snapshot source_snapshot", changes),
        route("PATCH /vm/*/snapshot/receive/block", "pool volume snapshot source_snapshot", seal),
    ]
}

/// The import with the name or the UUID in the path, unless a VM has it.
pub(super) fn find(ask: &Ask) -> Option<&Import> {
    let is_named = |it: &&Import| {
        [labels::name(&it.round.spec, &it.name), it.round.id.as_str()].contains(&ask.name(0))
    };
    ask.records
        .imports
        .values()
        .map(|it| &it.value)
        .find(is_named)
        .filter(|_| super::vms::find(ask).is_err())
}

async fn begin(ask: Ask) -> Answer {
    let sent = serde_json::from_slice::<Sent>(&ask.bytes().await?);
    let sent = sent.map_err(|error| Failure::bad(format!("the body is no VM of PVC: {error}")))?;
    let (snapshot, domain) = (ask.need("snapshot")?, Domain::parse(&sent.xml)?);
    domain.devices.check()?;
    if domain.name != ask.name(0) {
        return Err(Failure::bad("the definition has another name than the path"));
    }
    if sent.snapshots.iter().any(|it| it.name == snapshot && !it.xml_diff_lines.is_empty()) {
        return Err(Failure::bad(
            "the definition has changed since this snapshot: send a new snapshot",
        ));
    }
    let (name, round) = sent.round(&domain, snapshot, &ask.names)?;
    let round = Round { base: ask.text("source_snapshot").map(str::to_owned), ..round };
    ask.send(endpoints::begin_import(&name), json!(round)).await?;
    Ok(message(format!("The disks of {name} can follow.")))
}

/// The import and the number of the disk that a request is for.
fn disk(ask: &Ask) -> Result<(&Import, usize), Failure> {
    let import = find(ask).ok_or_else(|| Failure::missing("mirror", ask.name(0)))?;
    let Round { sources, snapshot, base, .. } = &import.round;
    if snapshot != ask.need("snapshot")? || base.as_deref() != ask.text("source_snapshot") {
        return Err(Failure::conflict(format!(
            "{} is receiving another snapshot: send the VM again",
            import.name
        )));
    }
    let source = format!("{}/{}", ask.need("pool")?, ask.need("volume")?);
    let number = sources.iter().position(|it| *it == source).ok_or_else(|| {
        Failure::bad(format!("the VM has no disk {source:?}: leave out --destination-pool, and use `pvc.pools` in the cluster file"))
    })?;
    Ok((import, number))
}

async fn whole(ask: Ask) -> Answer {
    let size = names::size(ask.need("size")?)?;
    store(
        &ask,
        disk(&ask)?,
        Some(size),
        block(0, size, ask.body().into_data_stream().err_into().boxed()),
    )
    .await
}

async fn changes(ask: Ask) -> Answer {
    ask.need("source_snapshot")?;
    let boundary = multer::parse_boundary(&ask.media);
    let boundary =
        boundary.map_err(|error| Failure::bad(format!("the body has no parts: {error}")))?;
    // The parser reads as long as data is ready, and must not get ahead of Ceph.
    let body = ask.body().into_data_stream().then(|data| async {
        tokio::task::yield_now().await;
        data
    });
    let limits = Constraints::new().size_limit(SizeLimit::new().whole_stream(BATCH));
    let parts =
        try_unfold(Multipart::with_constraints(body, boundary, limits), |mut parts| async {
            parts.next_field().await.map(|field| field.map(|field| (field, parts)))
        });
    store(
        &ask,
        disk(&ask)?,
        None,
        parts.err_into::<BoxError>().and_then(part).try_flatten().boxed(),
    )
    .await
}

/// Gives a disk the size in bytes that it has in the snapshot.
pub(super) async fn resize(ask: &Ask, disk: (&Import, usize), size: u64) -> Answer {
    if disk.0.round.base.is_none() && !disk.0.is_complete() {
        return Ok(message("The disk gets its size with its data."));
    }
    store(ask, disk, Some(size), futures_util::stream::empty().boxed()).await
}

async fn seal(ask: Ask) -> Answer {
    let (import, number) = disk(&ask)?;
    let call = endpoints::seal_import(&import.name, &import.round_id, &(number + 1));
    ask.send(call, Value::Null).await?;
    Ok(message("The disk is complete."))
}

/// A stream of bytes.
type Data = BoxStream<'static, Result<Bytes, BoxError>>;

fn piece(bytes: Vec<u8>) -> Data {
    once(ready(Ok(bytes.into()))).boxed()
}

/// Writes blocks to a disk in the format of `rbd export-diff`. Without a size in bytes, the disk keeps its own.
async fn store(
    ask: &Ask,
    (import, number): (&Import, usize),
    size: Option<u64>,
    blocks: Data,
) -> Answer {
    let Round { snapshot, base, spec, .. } = &import.round;
    let mut head = b"rbd diff v1\n".to_vec();
    for (tag, name) in base.iter().map(|base| (b'f', base)).chain([(b't', snapshot)]) {
        head.push(tag);
        head.extend(u32::try_from(name.len()).unwrap_or(u32::MAX).to_le_bytes());
        head.extend(name.bytes());
    }
    head.push(b's');
    head.extend(size.or(spec.disks.get(number).map(|it| it.size)).unwrap_or(0).to_le_bytes());
    let body = Body::from_stream(piece(head).chain(blocks).chain(piece(vec![b'e'])));
    let call = endpoints::write_import(&import.name, &import.round_id, &(number + 1));
    ask.forward(call.target(), "*", body).await?;
    Ok(message("The data is stored."))
}

/// Converts a part: position and length in 8 bytes each, big-endian, and then the data.
async fn part(mut field: Field<'static>) -> Result<Data, BoxError> {
    let mut head = Vec::new();
    while head.len() < 16 {
        head.extend_from_slice(&field.chunk().await?.ok_or("a part has no position and length")?);
    }
    let (at, length) =
        (u64::from_be_bytes(head[..8].try_into()?), u64::from_be_bytes(head[8..16].try_into()?));
    Ok(block(at, length, piece(head.split_off(16)).chain(field.err_into()).boxed()))
}

/// A block of an export. It fails unless the data has exactly this length, so data is never read as a position.
fn block(at: u64, length: u64, data: Data) -> Data {
    let data = try_unfold((Box::pin(data), length), |(mut data, left)| async move {
        let Some(bytes) = data.try_next().await? else {
            return if left == 0 {
                Ok(None)
            } else {
                Err("a block is shorter than its length".into())
            };
        };
        let left =
            left.checked_sub(bytes.len() as u64).ok_or("a block is longer than its length")?;
        Ok(Some((bytes, (data, left))))
    });
    piece([&b"w"[..], &at.to_le_bytes(), &length.to_le_bytes()].concat()).chain(data).boxed()
}
