//! `trilith vm seed`: changes the settings of a VM for cloud-init.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::Args;
use trilith_cluster::vms::api::VmView;
use trilith_cluster::vms::seed::change::ChangeSeed;
use trilith_endpoints as endpoints;
use trilith_types::names::VmName;
use trilith_types::vms::Spec;
use trilith_types::vms::hardware::Bus;

use super::keys::Keys;
use super::{one, print, user_data};
use crate::exit::{self, Exit};
use crate::remote::api::Reach;
use crate::terminal::agree;

/// Change the SSH keys, the user data or the network configuration of a VM.
///
/// Parts that are not named stay. cloud-init applies the change at the next boot.
/// Only new user data sets the VM up again. The SSH host keys stay.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Name of the VM.
    #[arg(value_parser = one)]
    name: VmName,
    /// File with public SSH keys that replace the present ones; may be repeated.
    #[arg(long, value_name = "FILE", required_unless_present_any = ["user_data", "network_config"])]
    ssh_key: Vec<PathBuf>,
    /// File with user data for cloud-init; an empty file removes the user data.
    #[arg(long, value_name = "FILE")]
    user_data: Option<PathBuf>,
    /// File with the network configuration for cloud-init; an empty file selects
    /// DHCP.
    #[arg(long, value_name = "FILE")]
    network_config: Option<PathBuf>,
    /// Do not ask before new user data.
    #[arg(long)]
    yes: bool,
    /// Print the VM in JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    reach: Reach,
}

/// Runs the command.
pub(super) fn run(options: &Options) -> Result<Exit> {
    let Keys { plain, for_user_data } = Keys::read(&options.ssh_key)?;
    ensure!(
        for_user_data.is_empty(),
        "a key with options is part of the user data: list it there under `ssh_authorized_keys`"
    );
    let change = ChangeSeed {
        ssh_keys: (!plain.is_empty()).then_some(plain),
        user_data: options.user_data.as_deref().map(user_data::read).transpose()?,
        network_config: options.network_config.as_deref().map(user_data::text).transpose()?,
        lost_keys: None,
    };
    let again = format!(
        "If the user data differs from the present one, cloud-init sets {} up again at its next boot, and repeats every step \
         of it, also those that format disks.",
        options.name
    );
    agree(options.yes || change.user_data.is_none(), &again)?;
    options.reach.with(|api| {
        let vm: VmView = api.call(&endpoints::change_seed(&options.name), &change)?;
        exit::note("cloud-init applies the change at the next boot");
        if let Some(text) = warning(&vm.spec) {
            exit::note(text);
        }
        print(&[vm], options.json)
    })
}

/// Why the settings for cloud-init may not reach the OS.
pub(super) fn warning(spec: &Spec) -> Option<&'static str> {
    if spec.hardware.no_seed {
        return Some("the VMs have no disk with the settings for cloud-init: --seed adds it");
    }
    let is_sata = !spec.disks.is_empty() && spec.disks.iter().all(|it| it.bus == Bus::Sata);
    is_sata.then_some(
        "the disks are on SATA, but the settings for cloud-init are on virtio-scsi: \
         install that driver in the OS, or it gets no keys, user data or network configuration",
    )
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn only_a_vm_without_virtio_disks_gets_the_warning() {
        for (second, warns) in [("sata", true), ("scsi", false)] {
            let disks = json!([{"size": 1, "bus": "sata"}, {"size": 1, "bus": second}]);
            let spec: Spec = from_value(json!({"memory": 1, "disks": disks})).unwrap();
            assert_eq!(warning(&spec).is_some(), warns);
        }
    }
}
