//! Creates VMs: chooses their nodes, writes the disks with their first settings, and creates their records in one
//! transaction. The controller does the rest.

use std::collections::{BTreeMap, BTreeSet};

use axum::http::StatusCode;
use axum::response::Response;
use tokio::time::Instant;
use trilith_core::cluster::vms::api::{CreateVms, Fault, Problem, VmList, check};
use trilith_core::cluster::vms::tasks::Goal;
use trilith_core::cluster::vms::{Origin, Vm, placement};
use trilith_core::types::names::{NodeId, VmId, VmName};
use trilith_core::types::vms::Spec;
use trilith_host::task::spawn;
use trilith_zookeeper::Change;

use super::{edit, resting};
use crate::api::{Api, now};
use crate::call::{Call, Draft, random_id};
use crate::failure::Failure;
use crate::records::{Records, path};
use crate::request::Strict;
use crate::routes::pools;
use crate::{places, programs, seed};

/// Create VMs.
///
/// All VMs of a request are created, or none. They have the same description and differ in their names.
#[utoipa::path(
    post, path = "/v1/vms", tag = "vms", operation_id = "create_vms",
    request_body = CreateVms,
    responses(
        (status = 200, description = "The VMs that would be created.", body = VmList),
        (status = 202, description = "The VMs. Their disks are being created.", body = VmList),
        (status = 400, description = "The request has wrong values.", body = Problem, content_type = "application/problem+json"),
        (status = 409, description = "There is no room, or a name is in use.", body = Problem, content_type = "application/problem+json"),
    )
)]
pub(crate) async fn create(
    call: Call,
    Strict(request): Strict<CreateVms>,
) -> Result<Response, Failure> {
    let action = action(&request.names);
    if let Some(earlier) = call.earlier(&*call.records()?, &action)? {
        return Ok(earlier.all());
    }
    pools::check(&*call.records()?, &request.spec).await?;
    if let Some(origin) = &request.from {
        edit::settled(&call.api, origin.as_str()).await;
    }
    let ids = request.names.iter().take(check::MOST).map(|_| random_id());
    let ids = ids.collect::<Result<Vec<VmId>, _>>()?;
    let begin = Instant::now();
    let make = |records: &Records| {
        if begin.elapsed() > seed::LIMIT {
            return Err(Failure::internal("Ceph answers too slowly: no VM was created"));
        }
        draft(&call, records, &request, &ids)
    };
    let seeds = seed::commands(&make(&*call.records()?)?.vms, &request.seed)?;
    let written = if call.plan { Ok(Vec::new()) } else { programs::volumes(&seeds).await };
    let created = match written {
        Ok(_) => call.change((&action, Goal::of(request.power)), make).await,
        Err(error) => Err(Failure::internal(format!("cannot create the VMs: {error}"))),
    };
    let may_exist = match &created {
        // A request with the same key may have been faster.
        Ok(created) => created.vms.iter().any(|vm| ids.contains(&vm.id)),
        // ZooKeeper may have carried out a transaction that it has not confirmed.
        Err(Failure::Refused { status, .. }) => status.is_server_error(),
        Err(Failure::Elsewhere(_)) => false,
    };
    if !call.plan && !may_exist {
        seed::remove(&ids).await;
    } else if !call.plan && created.is_err() {
        spawn(seed::remove_leftovers(call.api));
    }
    Ok(created?.all())
}

/// The action of the task.
fn action(names: &[VmName]) -> String {
    match names {
        [] => "create".to_owned(),
        [one] => format!("create {one}"),
        [first, .., last] => format!("create {} VMs, {first} to {last}", names.len()),
    }
}

/// Checks the request and chooses nodes for all VMs.
fn draft(
    call: &Call,
    records: &Records,
    request: &CreateVms,
    ids: &[VmId],
) -> Result<Draft, Failure> {
    let api = &call.api;
    let origin = request.from.as_ref().map(|name| resting(records, name.as_str())).transpose()?;
    api.check(records, |known| check::create(request, origin.map(|vm| &vm.value.spec), known))?;
    check_names(request, records)?;
    let nodes = choose((&request.spec, ids.len()), &places::vms(records), records, api)?;
    let vms = request.names.iter().zip(ids).zip(nodes).map(|((name, id), node)| Vm {
        power: request.power,
        created: now(),
        keys: if request.spec.has_ports() { request.seed.ssh_keys.clone() } else { Vec::new() },
        creator: call.client.name().to_owned(),
        origin: origin
            .map(|vm| Origin { vm: vm.value.id.clone(), disks: vm.value.spec.disks.len() }),
        ..Vm::new(id.clone(), name.clone(), request.spec.clone(), node)
    });
    let vms: Vec<Vm> = vms.collect();
    places::keep_reserve(api, records, &vms)?;
    let images = request
        .spec
        .images()
        .filter_map(|name| Some((path("images", name), records.images.get(name)?.version)));
    let sources = images.chain(origin.map(|vm| (path("records", &vm.value.id), vm.version)));
    let mut also = vec![places::chosen(api, records)];
    also.extend(sources.map(|(path, version)| Change::Check { path, version }));
    also.extend(vms.iter().map(|vm| api.put(path("names", &vm.name), &vm.id, None)));
    Ok(Draft { vms, also })
}

/// Refuses names that are in use.
fn check_names(request: &CreateVms, records: &Records) -> Result<(), Failure> {
    let used: BTreeSet<_> = records.vms.values().map(|vm| &vm.value.name).collect();
    let taken = request.names.iter().enumerate().filter(|(_, name)| used.contains(name));
    let faults: Vec<Fault> = taken
        .map(|(at, name)| {
            Fault::new(format!("/names/{at}"), format!("there is a VM {name} already"))
        })
        .collect();
    if faults.is_empty() {
        return Ok(());
    }
    let detail = "there are VMs with these names already".to_owned();
    Err(Failure::Refused { status: StatusCode::CONFLICT, detail, faults })
}

/// Chooses a node for each of several VMs with the same description. `all`: the VMs that take memory.
pub(crate) fn choose(
    (spec, count): (&Spec, usize),
    all: &BTreeMap<VmId, Vm>,
    records: &Records,
    api: &Api,
) -> Result<Vec<NodeId>, Failure> {
    let chosen = placement::place(spec, count, &places::nodes(api, records), all);
    chosen.map_err(|no_room| Failure::conflict(no_room.to_string()))
}
