//! Describes how a copy differs from its origin.

use anyhow::Result;
use trilith_cluster::vms::api::VmView;
use trilith_endpoints as endpoints;
use trilith_types::names::VmName;

use super::text;
use crate::exit::{self, Exit};
use crate::remote::api::Api;

/// Prints a VM that was restored as a copy. The standard output has the job already.
pub(crate) fn summarise(api: &mut Api, name: &VmName, origin: &str) -> Result<Exit> {
    let vm: VmView = api.get(&endpoints::get_vm(name))?;
    eprint!("\n{}", text::full(&vm));
    for line in restored(&vm, origin) {
        exit::note(&line);
    }
    Ok(Exit::Ok)
}

fn restored(vm: &VmView, origin: &str) -> Vec<String> {
    let (name, volumes) = (&vm.name, text::joined(&vm.volumes));
    let lines = [
        Some(format!(
            "left out, as far as {origin} has them: its Ethernet, IP and public addresses, its SMBIOS UUID and serial number, and --protect"
        )),
        (!volumes.is_empty())
            .then(|| format!("new volumes, which stay if {name} is deleted: {volumes}")),
        (!vm.spec.labels.is_empty()).then(|| {
            format!("{name} has the labels of {origin}, so the same schedules of backups select it")
        }),
    ];
    lines.into_iter().flatten().chain(balancers(vm)).collect()
}

/// A line for each card of a VM that stays out of a load balancer.
pub(super) fn balancers(vm: &VmView) -> impl Iterator<Item = String> {
    vm.spec.nics.iter().enumerate().filter(|(_, it)| it.no_balancer).map(|(card, nic)| {
        format!(
            "{0} gets no connections from the load balancer of {1} until `trilith network port set {0} --card {2} --balancer on`",
            vm.name,
            text::joined(&nic.groups),
            card + 1
        )
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};
    use trilith_cluster::vms::api::ViewState;

    use super::*;

    #[test]
    fn summary_names_the_new_volumes_and_the_load_balancer() {
        let mut vm = super::super::tests::vm("web9", ViewState::Off);
        let card = json!({"network": "front", "groups": ["web"], "no_balancer": true});
        vm.spec.nics = from_value(json!([card])).unwrap();
        vm.volumes = from_value(json!(["data-2"])).unwrap();
        let text = restored(&vm, "web1").join("\n");
        for part in
            ["web9 is deleted: data-2", "balancer of web until", "set web9 --card 1 --balancer on"]
        {
            assert!(text.contains(part), "{text}");
        }
    }
}
