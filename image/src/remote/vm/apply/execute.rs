//! Sends the requests of a plan, and waits for their effects.

use std::collections::BTreeMap;
use std::fs::File;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use hyper::Method;
use serde_json::{Value, json};
use trilith_cluster::vms::Image;
use trilith_cluster::vms::api::{ChangeVm, Fault, TrashVm, ViewState, VmList, VmView};
use trilith_cluster::vms::file::{OWNER, SOURCE};
use trilith_cluster::vms::volume::{ResizeVolume, VolumeList, VolumeState, VolumeView};
use trilith_types::vms::{Power, Spec};

use super::plan::{Request, Step};
use super::read::Wanted;
use super::state::label;
use crate::progress::Progress;
use crate::remote::api::{Api, Refusal, is_conflict, is_outdated};
use crate::remote::image::source::is_url;
use crate::remote::image::{Digest, DiskFile};
use crate::remote::poll::poll;
use crate::remote::vm::VMS;
use crate::remote::vm::describe::describe;
use crate::remote::vm::follow::{Goal, follow};

/// Pruned VMs and volumes stay in the trash for a day.
const TRASH: TrashVm = TrashVm { keep: 86_400 };
/// The time limit for a volume to be created or detached. Neither copies data.
const VOLUME: Duration = Duration::from_mins(1);
/// The number of attempts to change a VM whose record the cluster writes at the same time.
const TRIES: usize = 5;

/// The VMs by name, as this run has first read or last changed them.
pub(super) type Seen = BTreeMap<String, VmView>;

/// Lets the API check the steps without taking them, and returns its refusals.
pub(super) fn probe(api: &mut Api, steps: &[Step]) -> Result<Vec<Fault>> {
    let mut faults = Vec::new();
    for step in steps {
        let Some((at, request)) = &step.probe else { continue };
        if let Request::AddImage(image, _) = request {
            if !is_url(&image.from)
                && let Err(error) = File::open(&image.from)
            {
                let reason = format!("cannot read {}: {error}", image.from);
                faults.push(Fault::new(format!("{at}/from"), reason));
            }
        } else if let Err(error) = send(api, &step.names.concat(), request, "?plan=true") {
            let refusal = error.downcast::<Refusal>()?;
            faults.push(Fault::new(at, format!("cannot {step}: {refusal}")));
        }
    }
    Ok(faults)
}

/// Takes the steps, and waits for the VMs of the file. Returns the steps that were taken: a creation that conflicts with
/// another request ends them, and the next plan finds the reason.
pub(super) fn carry_out(
    api: &mut Api,
    steps: Vec<Step>,
    wanted: &Wanted,
    seen: &mut Seen,
) -> Result<Vec<Step>> {
    let (progress, mut done, mut is_restarting) = (Progress::start(), Vec::new(), false);
    for step in steps {
        progress.step(&step.to_string());
        let name = step.names.concat();
        let taken = take(api, &name, &step, seen);
        if let Err(error) = taken.and_then(|()| wait(api, &name, &step.request, is_restarting)) {
            if step.creates() && is_conflict(&error) {
                progress.step(&format!("{error:#}"));
                break;
            }
            if is_restarting {
                let started = send(api, &name, &Request::Start, "");
                started.with_context(|| format!("cannot {step} ({error:#}), and it stays off"))?;
            }
            return Err(error.context(format!("cannot {step}")));
        }
        is_restarting = match step.request {
            Request::Stop { restarts } => restarts,
            Request::Start => false,
            _ => is_restarting,
        };
        done.push(step);
    }
    await_volumes(api, wanted)?;
    let VmList { mut vms } = api.get(VMS)?;
    vms.retain(|it| {
        wanted.vms.contains_key(&it.name) && label(&it.spec, OWNER) == Some(&wanted.name)
    });
    let mut vms = reach(api, vms, Goal::Changed)?;
    vms.retain(|it| it.power == Power::On && it.state != ViewState::Paused);
    reach(api, vms, Goal::Running).map(|_| done)
}

/// Waits for the volumes that the API still creates for an interrupted run. The plan refuses those that stay incomplete.
pub(super) fn await_volumes(api: &mut Api, wanted: &Wanted) -> Result<()> {
    let is_open = |it: &VolumeView| {
        it.state == VolumeState::Incomplete && wanted.volumes.contains_key(&it.name)
    };
    let (mut list, since) = (api.get::<VolumeList>("/v1/volumes")?, Instant::now());
    while list.volumes.iter().any(is_open) && since.elapsed() < VOLUME {
        list = poll(api, "/v1/volumes")?;
    }
    Ok(())
}

/// Sends the request of a step, unless somebody else has changed its VM. Uploads and restarts can make a plan hours old.
fn take(api: &mut Api, name: &str, step: &Step, seen: &mut Seen) -> Result<()> {
    if !step.touches_vm() {
        return send(api, name, &step.request, "");
    }
    let path = format!("{VMS}/{name}");
    for _ in 0..TRIES {
        let now: VmView = api.get(&path)?;
        if seen.get(name).is_some_and(|was| is_edited(was, &now, &step.request)) {
            break;
        }
        let Request::ChangeVm(spec) = &step.request else {
            return send(api, name, &step.request, "");
        };
        let answer = describe(api, &now, spec, "");
        if !answer.as_ref().is_err_and(is_outdated) {
            seen.insert(name.to_owned(), answer?);
            return Ok(());
        }
    }
    bail!("it was changed during this run: check --plan, and run the command again")
}

/// Whether a VM was replaced or has another description. The same request of an interrupted run does not count.
pub(super) fn is_edited(was: &VmView, now: &VmView, request: &Request) -> bool {
    let is_done = matches!(request, Request::ChangeVm(spec) if **spec == now.spec);
    was.id != now.id || (was.spec != now.spec && !is_done)
}

fn send(api: &mut Api, name: &str, request: &Request, query: &str) -> Result<()> {
    let path = |kind: &str, rest: &str| format!("/v1/{kind}/{name}{rest}{query}");
    let switch =
        |power| (Method::PATCH, path("vms", ""), json!(ChangeVm { power, ..ChangeVm::default() }));
    let (method, path, body) = match request {
        Request::AddImage(image, source) => {
            let (file, path) = (DiskFile::from(image.clone()), path("images", ""));
            let place = (path.as_str(), vec![(SOURCE, source.clone())]);
            let added: Image = file.send(api, place, Digest::Sha256, Progress::start())?;
            ensure!(
                image.content.as_ref().is_none_or(|it| *it == added.sha256),
                "its digest differs from `content`: run `trilith image delete {name}`, and use another file"
            );
            return Ok(());
        }
        Request::AddTenant => return api.put(&path("tenants", "")),
        Request::AddNetwork(it) => (Method::PUT, path("networks", ""), json!(it)),
        Request::ChangeNetwork(it) => (Method::PATCH, path("networks", ""), json!(it)),
        Request::RemoveNetwork => return api.delete(&path("networks", "")),
        Request::AddGroup(it) | Request::ChangeGroup(it) => {
            (Method::PUT, path("security-groups", ""), json!(it))
        }
        Request::RemoveGroup => return api.delete(&path("security-groups", "")),
        Request::AddVolume(it) => (Method::POST, format!("/v1/volumes{query}"), json!(it)),
        Request::ResizeVolume(size) => {
            (Method::PATCH, path("volumes", ""), json!(ResizeVolume { size: *size }))
        }
        Request::RestoreVolume => (Method::POST, path("volumes", "/restore"), Value::Null),
        Request::TrashVolume => (Method::POST, path("volumes", "/trash"), json!(TRASH)),
        Request::AddVms(it) => (Method::POST, format!("{VMS}{query}"), json!(it)),
        Request::ChangeVm(spec) => return describe_present(api, name, spec, query),
        Request::Seed(it) => (Method::PATCH, path("vms", "/seed"), json!(it)),
        Request::Attach(it) => return api.put(&path("vms", &format!("/volumes/{it}"))),
        Request::Detach(it) => return api.delete(&path("vms", &format!("/volumes/{it}"))),
        Request::Stop { .. } => switch(Some(Power::Off)),
        Request::Start => switch(Some(Power::On)),
        Request::TrashVm => (Method::POST, path("vms", "/trash"), json!(TRASH)),
    };
    api.change::<Value>(&method, &path, &body).map(drop)
}

/// Replaces the description that a VM has now.
fn describe_present(api: &mut Api, name: &str, spec: &Spec, query: &str) -> Result<()> {
    let present = VmView { version: "*".into(), ..api.get(&format!("{VMS}/{name}"))? };
    describe(api, &present, spec, query).map(drop)
}

/// Waits for the effects of a request that later steps need.
fn wait(api: &mut Api, name: &str, request: &Request, is_restarting: bool) -> Result<()> {
    let goal = match request {
        Request::Stop { .. } => Goal::Off,
        Request::Start if is_restarting => Goal::Running,
        Request::Detach(_) => Goal::Changed,
        _ => return Ok(()),
    };
    let path = format!("{VMS}/{name}");
    let vm = api.get(&path)?;
    let mut vms = reach(api, vec![vm], goal)?;
    let Request::Detach(volume) = request else { return Ok(()) };
    let since = Instant::now();
    while vms.iter().any(|it| it.volumes.contains(volume) && !it.needs_restart) {
        ensure!(since.elapsed() < VOLUME, "{volume} stays attached: see `trilith vm show {name}`");
        vms = vec![poll(api, &path)?];
    }
    Ok(())
}

fn reach(api: &mut Api, vms: Vec<VmView>, goal: Goal) -> Result<Vec<VmView>> {
    let outcome = follow(api, vms, goal)?;
    ensure!(outcome.failed.is_empty(), "{}", outcome.failed.join("\n"));
    Ok(outcome.vms)
}
