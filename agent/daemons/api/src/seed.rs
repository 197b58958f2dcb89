//! The volume from which cloud-init reads the first settings of a VM: a FAT file system with a few text files.

use std::io::{self, Cursor, Write as _};
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fatfs::{FileSystem, FormatVolumeOptions, FsOptions, format_volume};
use tracing::warn;
use trilith_cluster::records::Refusal;
use trilith_cluster::vms::Vm;
use trilith_cluster::vms::api::{Fault, SeedRequest};
use trilith_cluster::vms::seed::change::{ChangeSeed, Files};
use trilith_cluster::vms::seed::{LABEL, Seed, files};
use trilith_cluster::vms::storage::only_seeds;
use trilith_protocol::volumes::Command;
use trilith_types::names::VmId;
use trilith_types::vms::volumes;

use crate::api::Shared;
use crate::failure::Failure;
use crate::programs;

pub(crate) mod digests; // labels of release 0.3
pub(crate) mod user_data; // for the metadata service

/// The size of the volume in bytes.
const SIZE: usize = 1 << 20;

/// The longest time between the first of these volumes and the transaction that creates their VMs.
pub(crate) const LIMIT: Duration = Duration::from_secs(90);

/// The commands that write the volumes of new VMs. `is_copy`: their disks are those of another VM.
pub(crate) fn commands(
    vms: &[Vm],
    request: &SeedRequest,
    is_copy: bool,
) -> Result<Vec<Command>, Refusal> {
    let SeedRequest { ssh_keys, user_data, network_config } = request;
    let command = |vm: &Vm| -> Result<Command, Refusal> {
        let files = files(Seed {
            id: &vm.id,
            name: &vm.name,
            is_copy,
            ssh_keys,
            user_data: user_data.as_deref(),
            network_config: network_config.as_deref(),
        });
        let files = files.map_err(|error| {
            let place = format!("/seed/{}", error.field);
            Refusal::Faults(vec![Fault::new(place, error.reason)])
        })?;
        let image = image(&files).map_err(|error| {
            let reason = format!("the settings do not fit into {} KiB: {error}", SIZE >> 10);
            Refusal::Faults(vec![Fault::new("/seed", reason)])
        })?;
        let data = BASE64_STANDARD.encode(image);
        Ok(Command::Write { volume: volumes::seed(&vm.id), size: SIZE as u64, data })
    };
    vms.iter().map(command).collect()
}

/// Changes the files on the volume of a VM, which may run. `plan`: only checks the change.
pub(crate) async fn change(vm: &Vm, request: &ChangeSeed, plan: bool) -> Result<(), Failure> {
    let unique = trilith_host::uuid().to_string();
    edit(vm, plan, |before| request.files(vm, before, &unique)).await.map(drop)
}

/// Like [`change`], with the files that `make` derives from the present ones. Returns them.
pub(crate) async fn edit(
    vm: &Vm,
    plan: bool,
    make: impl Fn(&Files) -> Result<Files, Refusal> + Send + Sync,
) -> Result<Files, Failure> {
    let volume = volumes::seed(&vm.id);
    let answers = programs::volumes(&[Command::Read { volume: volume.clone() }]).await;
    let answer = answers.map_err(failed)?.pop().unwrap_or_default();
    let old: String = serde_json::from_value(answer).map_err(failed)?;
    let before = read(BASE64_STANDARD.decode(&old).map_err(failed)?).map_err(failed)?;
    let after = make(&before)?;
    let list: Vec<_> = after.iter().map(|(name, text)| (name.as_str(), text.clone())).collect();
    let data = BASE64_STANDARD.encode(image(&list).map_err(failed)?);
    if !plan && after != before {
        programs::volumes(&[Command::Replace { volume, old, data }]).await.map_err(failed)?;
    }
    Ok(after)
}

fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::internal(format!("cannot read or change the seed volume: {error}"))
}

/// The files in the result of [`image`]. The volume of a VM from PVC is empty.
fn read(mut disk: Vec<u8>) -> io::Result<Files> {
    let mut files = Files::new();
    if disk.is_empty() {
        return Ok(files);
    }
    disk.resize(SIZE, 0);
    let system = FileSystem::new(Cursor::new(disk), FsOptions::new())?;
    for entry in system.root_dir().iter() {
        let entry = entry?;
        if entry.is_file() {
            files.insert(entry.file_name(), io::read_to_string(entry.to_file())?);
        }
    }
    Ok(files)
}

/// Removes the volumes of VMs that were not created.
pub(crate) async fn remove(vms: &[VmId]) {
    let commands = vms.iter().map(|vm| Command::Remove { volume: volumes::seed(vm) });
    let commands: Vec<Command> = commands.collect();
    if let Err(error) = programs::volumes(&commands).await {
        warn!("the volumes of VMs that were not created remain: {error}");
    }
}

/// Removes the volumes of VMs whose creation was interrupted. Runs after the start of this program, and after a creation
/// whose result is unknown.
pub(crate) async fn remove_leftovers(api: Shared) {
    if !api.is_coordinator() {
        return;
    }
    api.records.wait(Duration::MAX, Result::is_ok).await;
    // A new cluster has no pool yet.
    if api.records.state().is_ok_and(|it| it.images.is_empty() && it.vms.is_empty()) {
        return;
    }
    let before = leftovers(&api).await.unwrap_or_default();
    if before.is_empty() {
        return;
    }
    // Another coordinator may be creating these VMs. It gives up within this time.
    tokio::time::sleep(LIMIT * 2).await;
    let mut left = leftovers(&api).await.unwrap_or_default();
    left.retain(|vm| before.contains(vm));
    remove(&left).await;
}

/// The VMs that have this volume and nothing else; `None`: Ceph or ZooKeeper does not answer.
async fn leftovers(api: &Shared) -> Option<Vec<VmId>> {
    let mut answers = programs::volumes(&[Command::List { prefix: "vm-".into() }]).await.ok()?;
    let names: Vec<String> = serde_json::from_value(answers.pop()?).ok()?;
    let records = api.records.state().ok()?;
    Some(only_seeds(&names).into_iter().filter(|vm| records.vm(vm).is_none()).collect())
}

/// A file system with these files, without the zeros at its end. The same files give the same bytes: they have no times.
fn image(files: &[(&str, String)]) -> io::Result<Vec<u8>> {
    let mut disk = Cursor::new(vec![0; SIZE]);
    let mut label = [b' '; 11];
    label.iter_mut().zip(LABEL.bytes()).for_each(|(to, from)| *to = from);
    format_volume(&mut disk, FormatVolumeOptions::new().volume_label(label))?;
    let system = FileSystem::new(&mut disk, FsOptions::new())?;
    for (name, text) in files {
        system.root_dir().create_file(name)?.write_all(text.as_bytes())?;
    }
    system.unmount()?;
    let mut image = disk.into_inner();
    let end = image.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    image.truncate(end);
    Ok(image)
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    #[test]
    fn the_volume_has_the_files_and_the_label_of_cloud_init() {
        let files = [("meta-data", "{}\n".to_owned()), ("network-config", "x".repeat(200 << 10))];
        let made = image(&files).unwrap();
        assert_eq!(made, image(&files).unwrap());
        let named = files.clone().map(|(name, text)| (name.to_owned(), text));
        assert_eq!(read(made.clone()).unwrap(), Files::from(named));
        let mut disk = made;
        disk.resize(SIZE, 0);
        let system = FileSystem::new(Cursor::new(disk), FsOptions::new()).unwrap();
        assert_eq!(system.read_volume_label_from_root_dir().unwrap().as_deref(), Some(LABEL));
        assert_eq!(system.volume_label(), LABEL);
        for (name, expected) in files {
            let mut text = String::new();
            system.root_dir().open_file(name).unwrap().read_to_string(&mut text).unwrap();
            assert_eq!(text, expected);
        }
    }

    #[test]
    fn settings_that_are_too_long_are_refused() {
        assert!(image(&[("user-data", "x".repeat(SIZE))]).is_err());
    }
}
