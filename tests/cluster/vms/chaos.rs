//! Sends random commands without waiting for their results, and kills the daemons that carry them out. Afterwards the
//! records, libvirt and Ceph must agree.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use trilith_cluster::vms::api::{ViewState, VmView};
use trilith_cluster::vms::volume::{VolumeState, VolumeView};
use trilith_tests::lab::Lab;
use trilith_types::names::VolumeName;
use trilith_types::vms::{Power, volumes};

use super::{LIKE, cluster, trilith, vms};
use crate::say;

const ROUNDS: usize = 1000;
/// The longest wait for the cluster to come to rest. A leftover of an interrupted creation stays for three minutes.
const REST: Duration = Duration::from_mins(8);
const DAEMONS: [&str; 4] = ["trilithd", "trilith-api", "trilith-controller", "libvirtd"];
const NAMES: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
/// The commands after `trilith vm`, for the VMs ONE and OTHER.
const COMMANDS: [&str; 16] = [
    "create ONE LIKE",
    "create ONE LIKE",
    "clone ONE OTHER",
    "start ONE",
    "start ONE",
    "stop --now ONE",
    "move ONE",
    "move ONE",
    "reset ONE",
    "suspend ONE",
    "resume ONE",
    "set ONE --add-disk 1MiB",
    "set ONE --cpus 2",
    "stop --now ONE",
    "delete --yes --keep 20s ONE",
    "delete --yes --purge ONE",
];

/// The commands after `trilith volume`, for the volumes ONE and OTHER and the VM VM.
const OF_VOLUMES: [&str; 6] = [
    "create ONE --size 1MiB",
    "clone ONE OTHER",
    "attach ONE VM",
    "attach ONE VM",
    "detach ONE",
    "delete --keep 1s ONE",
];

/// Picks an item. The same round and purpose give the same one in each run.
fn pick<'a>(items: &[&'a str], round: usize, purpose: &str) -> &'a str {
    let [random, ..] =
        BuildHasherDefault::<DefaultHasher>::new().hash_one((round, purpose)).to_le_bytes();
    items[usize::from(random) % items.len()]
}

#[test]
fn records_libvirt_and_ceph_agree_after_random_commands_and_kills() -> Result<()> {
    let lab = cluster()?;
    let (since, mut accepted) = (Instant::now(), 0);
    for round in 0..ROUNDS {
        let line = pick(&COMMANDS, round, "command").replace("LIKE", LIKE);
        let line = line
            .replace("ONE", pick(&NAMES, round, "one"))
            .replace("OTHER", pick(&NAMES, round, "other"));
        if round % 20 == 0 {
            let (node, daemon) =
                (pick(&lab.names(), round, "node"), pick(&DAEMONS, round, "daemon"));
            // A moment later, so that it meets a command under way.
            let kill = format!("sleep 0.2; systemctl kill --kill-whom=main --signal=KILL {daemon}");
            lab.node(node)?.shell(&format!("({kill}) >/dev/null 2>&1 &"))?;
        }
        accepted += usize::from(trilith(&lab, &format!("vm {line} --detach")).is_ok());
        if round % 5 == 0 {
            let [one, other] =
                ["one", "other"].map(|purpose| pick(&["x", "y", "z"], round, purpose));
            let line = pick(&OF_VOLUMES, round, "volume").replace("VM", pick(&NAMES, round, "vm"));
            let line = format!("volume {}", line.replace("ONE", one).replace("OTHER", other));
            accepted += usize::from(trilith(&lab, &line).is_ok());
        }
    }
    say(&format!("{accepted} commands in {ROUNDS} rounds were accepted"), since);
    ensure!(accepted > ROUNDS / 5, "too few commands had an effect");
    let first = lab.node("n1")?;
    // Nothing completes a volume whose creation was interrupted.
    for volume in separate(&lab)?.iter().filter(|it| it.state == VolumeState::Incomplete) {
        trilith(&lab, &format!("volume delete --yes --purge {}", volume.name))?;
    }
    first.until("everything agrees", REST, || agree(&lab))?;
    say("everything agrees", since);
    for vm in vms(&lab)? {
        trilith(&lab, &format!("vm delete --yes --purge --detach {}", vm.name))?;
    }
    first.until("nothing is left", REST, || {
        for volume in separate(&lab)? {
            trilith(&lab, &format!("volume delete --yes --purge {}", volume.name))?;
        }
        agree(&lab)?;
        let left = first.shell("rbd trash ls --all machines && rbd group ls machines")?;
        ensure!(left.is_empty(), "Ceph still has {left}");
        Ok(())
    })
}

fn separate(lab: &Lab) -> Result<Vec<VolumeView>> {
    Ok(serde_json::from_str(&trilith(lab, "volume list --json")?)?)
}

fn agree(lab: &Lab) -> Result<()> {
    let all = vms(lab)?;
    for vm in &all {
        let runs = matches!(vm.state, ViewState::Running | ViewState::Paused);
        let rests = if vm.power == Power::On { runs } else { vm.state == ViewState::Off };
        ensure!(rests && !vm.changing && vm.moving.is_none(), "{vm:?}");
    }
    let tasks = trilith(lab, "task list --limit 2000")?;
    let open: Vec<&str> = tasks.lines().filter(|task| task.contains("running")).collect();
    ensure!(open.is_empty(), "{open:#?}");
    nodes_run_their_vms(lab, &all)?;
    let expected = all.iter().flat_map(|vm| {
        let disks = (0..vm.spec.disks.len()).map(|number| volumes::disk(&vm.id, number));
        disks.chain([volumes::seed(&vm.id)])
    });
    let others = separate(lab)?.into_iter().map(|volume| volumes::separate(&volume.id));
    let expected: BTreeSet<String> =
        expected.chain(others).chain(["image-counter".into()]).collect();
    let found =
        lab.node("n1")?.shell("timeout 60 rbd ls machines")?.lines().map(Into::into).collect();
    ensure!(
        expected == found,
        "volumes: {:?}",
        expected.symmetric_difference(&found).collect::<Vec<_>>()
    );
    Ok(())
}

/// Compares the records with the VMs in libvirt, and with the processes of QEMU.
fn nodes_run_their_vms(lab: &Lab, all: &[VmView]) -> Result<()> {
    for node in lab.nodes() {
        let own =
            all.iter().filter(|vm| vm.present_node().is_some_and(|it| it.as_str() == node.name()));
        let expected: BTreeMap<&str, String> =
            own.map(|vm| (vm.name.as_str(), vm.state.to_string())).collect();
        let list = node.shell("timeout 60 virsh --quiet list --all")?;
        let rows = list.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        let found: BTreeMap<&str, String> = rows.map(|row| (row[1], row[2].to_owned())).collect();
        let processes: usize = node.shell("pgrep --count qemu-system || true")?.trim().parse()?;
        ensure!(
            found == expected && processes == expected.len(),
            "{} has {found:?} in {processes} processes, not {expected:?}",
            node.name()
        );
        for vm in all.iter().filter(|vm| expected.contains_key(vm.name.as_str())) {
            let serials = format!("virsh dumpxml {} --xpath '//disk/serial/text()'", vm.name);
            let serials = node.shell(&serials)?;
            let wanted: BTreeSet<_> = vm.volumes.iter().map(VolumeName::as_str).collect();
            // From the eighth on, the VM's own disks have serial numbers too.
            let volumes = serials.split_whitespace().filter(|it| !it.starts_with("drive-scsi"));
            ensure!(volumes.collect::<BTreeSet<_>>() == wanted, "{serials}: {vm:?}");
        }
    }
    Ok(())
}
