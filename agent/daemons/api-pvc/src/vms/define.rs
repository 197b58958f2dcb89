//! Creates, changes and removes VMs by their definitions in XML.

use serde_json::{Value, json};
use trilith_cluster::access::Role;
use trilith_cluster::vms::api::{VmView, spec_patch};
use trilith_endpoints as endpoints;
use trilith_pvc::domain::{Devices, Domain};
use trilith_pvc::labels;
use trilith_types::names::VolumeName;
use trilith_types::vms::{Boot, Power, Spec};

use super::{domain, edit, find, meta};
use crate::ask::Reply;
use crate::failure::Failure;
use crate::{Answer, Ask, instead, message, partly, receive, volumes};

/// The definition in a request.
fn given(ask: &Ask) -> Result<Domain, Failure> {
    let domain = Domain::parse(ask.need("xml")?)?;
    domain.devices.check()?;
    Ok(domain)
}

/// Creates a VM that is off. One that was undefined returns from the trash, with its disks.
pub(super) async fn create(ask: Ask) -> Answer {
    let (new, mut left_out) = (given(&ask)?, meta::left_out(&ask)?);
    let old = new.id.as_ref().and_then(|id| ask.records.trash.get(id)).map(|vm| ask.view(vm));
    let attached = attached(&ask, old.as_ref(), &new)?;
    let mut spec = match &old {
        Some(old) => new.changed(&old.id, &old.spec, &ask.names)?,
        None => Spec { boot: vec![Boot::Disk], ..new.spec(&ask.names)? },
    };
    let name = labels::set_name(&mut spec, &new.name)?;
    labels::set(&mut spec, labels::DISABLED, None)?;
    // In PVC, the limit ends with the old definition.
    spec.placement.nodes.clear();
    meta::apply(&ask, &mut spec)?;
    if let Some(node) = ask.text("node").filter(|node| !ask.has_node(node)) {
        return Err(Failure::missing("node", node));
    }
    left_out.extend(new.devices.left_out);
    if let Some(old) = &old {
        ask.complete(endpoints::restore_vm(&old.id), json!({"name": name})).await?;
    } else {
        left_out.extend(new.id.map(|_| "<uuid>".to_owned()));
        let request = json!({"names": [name], "spec": spec, "power": "off"});
        ask.complete(endpoints::create_vms(), request).await?;
    }
    let rest = async {
        let vm = ask.get(endpoints::get_vm(&name)).await?;
        ask.complete(endpoints::change_vm(&vm.name), spec_patch(&vm.spec, &spec)).await?;
        attach(&ask, &vm, &attached).await?;
        match ask.text("node") {
            Some(to) => ask.complete(endpoints::move_vm(&vm.name), json!({"to": to})).await,
            None => Ok(()),
        }
    };
    rest.await.map_err(|why| {
        Failure::conflict(format!("{name} exists now, but not as requested: {why}"))
    })?;
    Ok(partly(&format!("{name} is defined."), &left_out))
}

/// Replaces the definition. Without a restart, a running VM gets the change at once, or it is refused.
pub(super) async fn replace(ask: Ask) -> Answer {
    let (vm, new) = (find(&ask)?, given(&ask)?);
    if new.name != labels::name(&vm.spec, &vm.name) {
        return Err(Failure::bad("the definition has another name: use `pvc vm rename`"));
    }
    if ask.is("restart") && vm.power == Power::On {
        // A change that will be refused must not stop the VM.
        ask.backend.require_role(Role::Admin)?;
        attached(&ask, Some(&vm), &new)?;
        let spec = new.changed(&vm.id, &vm.spec, &ask.names)?;
        ask.backend.check_change(&ask.records, &vm.spec, &spec)?;
        ask.complete(endpoints::change_vm(&vm.name), json!({"power": "off"})).await?;
        let changed = apply(&ask, &vm, &new).await;
        changed.and(ask.complete(endpoints::change_vm(&vm.name), json!({"power": "on"})).await)?;
    } else {
        apply(&ask, &vm, &new).await?;
    }
    let mut left_out = new.devices.left_out;
    left_out.extend(new.id.filter(|id| *id != vm.id).map(|_| "<uuid>".to_owned()));
    Ok(partly(&format!("{} is changed.", vm.name), &left_out))
}

/// Adds or removes a device. PVC's client has replaced the definition before, so this is often done already.
pub(super) async fn device(ask: Ask, is_wanted: bool) -> Answer {
    fn set<T: PartialEq>(all: &mut Vec<T>, one: Option<T>, is_wanted: bool) {
        all.retain(|it| is_wanted || Some(it) != one.as_ref());
        all.extend(one.filter(|one| is_wanted && !all.contains(one)));
    }
    let (vm, mut device) = (find(&ask)?, Devices::parse(ask.need("xml")?)?);
    device.check()?;
    if device.disks.is_empty() && device.cards.iter().all(|card| card.mac.is_none()) {
        return Err(instead(
            "only a volume, or a card with its Ethernet address, can be attached and detached",
        ));
    }
    let mut new = domain(&ask, &vm);
    let volume = device
        .disks
        .pop()
        .map(|it| volumes::find(&ask, &it).map_or(it, |it| volumes::source(&ask, it)));
    set(&mut new.devices.disks, volume, is_wanted);
    set(&mut new.devices.cards, device.cards.pop(), is_wanted);
    let name = if is_wanted { "vm.device_attach" } else { "vm.device_detach" };
    Ok(ask.task(name, &apply(&ask, &vm, &new).await?))
}

/// Removes a VM. Unless its disks are deleted, it stays in the trash without a time limit.
pub(super) async fn remove(ask: Ask) -> Answer {
    if let Some(import) = receive::find(&ask).filter(|_| ask.is("delete_disks")) {
        ask.send(endpoints::discard_import(&import.name), Value::Null).await?;
        return Ok(message(format!("The mirror {} is deleted.", import.name)));
    }
    let vm = find(&ask)?;
    if !ask.is("delete_disks") && !vm.spec.disks.is_empty() {
        ask.complete(endpoints::trash_vm(&vm.name), json!({"keep": u32::MAX})).await?;
        return Ok(message(format!(
            "{} is in the trash with its disks, until you define or purge it.",
            vm.name
        )));
    }
    ask.complete(endpoints::delete_vm(&vm.name), Value::Null).await?;
    if ask.is("delete_disks") {
        for volume in &vm.volumes {
            volumes::purge(&ask, volume).await?;
        }
    }
    Ok(message(format!("{} is deleted.", vm.name)))
}

/// Gives a VM the description and the volumes of a definition, and waits for that.
async fn apply(ask: &Ask, vm: &VmView, new: &Domain) -> Result<Reply, Failure> {
    let attached = attached(ask, Some(vm), new)?;
    let reply =
        edit(ask, vm, |spec| new.changed(&vm.id, spec, &ask.names).map(|it| *spec = it)).await?;
    ask.wait(&reply).await?;
    attach(ask, vm, &attached).await.map(|()| reply)
}

/// The volumes in a definition, without the own disks of its VM. No other VM may have them.
fn attached(ask: &Ask, vm: Option<&VmView>, new: &Domain) -> Result<Vec<VolumeName>, Failure> {
    let own =
        vm.map_or_default(|vm| Domain::of(&vm.id, &vm.name, &vm.spec, &ask.names).devices.disks);
    let others = new.devices.disks.strip_prefix(own.as_slice());
    let others = others.ok_or_else(|| {
        instead("the own disks of a VM stay in their order: add volumes after them")
    })?;
    let name = |source: &String| {
        let volume = volumes::find(ask, source)?;
        let mut users = ask.records.all_vms().into_iter().filter(|it| it.has(&volume.id));
        match users.find(|it| vm.is_none_or(|vm| vm.id != it.id)) {
            Some(user) => {
                Err(Failure::conflict(format!("{} has {source}: detach it first", user.name)))
            }
            None => Ok(volume.name.clone()),
        }
    };
    others.iter().map(name).collect()
}

/// Detaches and attaches volumes until a VM has exactly these.
async fn attach(ask: &Ask, vm: &VmView, wanted: &[VolumeName]) -> Result<(), Failure> {
    for volume in &vm.volumes {
        if !wanted.contains(volume) {
            ask.complete(endpoints::detach_volume(&vm.name, volume), Value::Null).await?;
        }
    }
    for volume in wanted {
        if !vm.volumes.contains(volume) {
            ask.complete(endpoints::attach_volume(&vm.name, volume), Value::Null).await?;
        }
    }
    Ok(())
}
