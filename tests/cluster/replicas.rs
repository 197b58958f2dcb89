//! A VM that is replicated between two clusters of one node, moves in both directions, and is promoted during a split.

use anyhow::{Context as _, Result, ensure};
use trilith_cluster::replicas::api::ReplicaState::{Source, Superseded};
use trilith_cluster::replicas::peers::Invitation;
use trilith_cluster::vms::storage::PROGRAM;
use trilith_protocol::volumes::Command;
use trilith_tests::api::{COUNTER, add_image, curl};
use trilith_tests::command::run;
use trilith_tests::counter;
use trilith_tests::scenarios::Scenarios;

use crate::site::Site;
use crate::vms::{count, processes, refused, vm};
use pair::{Pair, until};

mod faults; // random faults in both clusters
mod figures; // speed, bytes and times
mod hardware; // firmware, TPM and networks
mod pair; // the two clusters

#[test]
fn a_vm_moves_between_two_clusters_and_survives_a_split() -> Result<()> {
    let pair = pair::unpaired(1)?;
    let mut all = Scenarios::start();
    // Each scenario continues with the replicas of the one before.
    for (name, step) in [
        (
            "only the invited cluster joins",
            only_the_invited_cluster_joins as fn(&Pair) -> Result<()>,
        ),
        ("only changes are sent", only_changes_are_sent),
        ("a parent that Ceph has left is removed", a_parent_that_ceph_has_left_is_removed),
        ("a changed replica is repaired", a_changed_replica_is_mended),
        ("invalid object maps are reported", invalid_object_maps_are_reported),
        ("a move loses nothing", a_move_loses_nothing),
        ("a split ends with one running copy", a_split_ends_with_one_running_copy),
        ("the way back needs no full copy", the_way_back_needs_no_full_copy),
        ("nothing remains", nothing_remains),
        ("a write into a full pool fails", a_write_into_a_full_pool_fails),
        ("a snapshot in a full pool fails", a_snapshot_in_a_full_pool_fails),
    ] {
        all.require(name, step(&pair).inspect_err(|_| pair.iter().for_each(Site::report)))?;
    }
    all.finish()
}

fn only_the_invited_cluster_joins([attic, cellar]: &Pair) -> Result<()> {
    let fails = |done: Result<String>, why: &str| {
        ensure!(done.as_ref().is_err_and(|it| format!("{it:#}").contains(why)), "{done:?}");
        Ok(())
    };
    ensure!(!cellar.node()?.shell("ss -ltn")?.contains(":29816"));
    let (old, new) = (cellar.run("peer invite attic")?, cellar.run("peer invite attic")?);
    fails(attic.join(&old, ""), "the invitation is used, replaced")?;
    fails(cellar.join(&new, ""), "use it in the other one")?;
    let forged = Invitation::parse(&new)?;
    fails(
        attic.join(Invitation { key: "other".into(), ..forged }.text().reveal(), ""),
        "another key",
    )?;
    attic.join(&new, "")?;
    refused(&cellar.lab, "peer invite attic", "add --replace")?;
    let again = cellar.run("peer invite attic --replace --address 10.31.0.250")?;
    attic.shows("peer list", "it does not know the key of this cluster")?;
    attic.join(&again, " --replace")?;
    cellar.shows("peer list", " connected\n")
}

/// The VM has a disk from an image, a thin one in another pool, and a volume.
fn only_changes_are_sent([attic, cellar]: &Pair) -> Result<()> {
    add_image(&attic.lab, "filled", &[counter::disk(), vec![7; 11 << 20]].concat())?;
    until(|| attic.run("volume create data --size 5MiB --pool machines-ec-2-2"))?;
    until(|| cellar.run("peer set attic --pool machines=machines-ec-2-2"))?;
    attic.run(&format!(
        "vm create old {} --disk 12MiB --disk 64MiB@machines-ec-2-2 --stopped",
        COUNTER.replace("counter", "filled")
    ))?;
    attic.run("volume attach data old")?;
    attic.change("old", "d[1].write(urandom(9 * M), 3 * M); d[2].write(urandom(M), 4 * M)")?;
    refused(&attic.lab, "vm replicate old --to cellar --every 5s", "between a minute and a week")?;
    println!("{}", attic.run("vm replicate old --to cellar --every 1h")?);
    ensure!((10 << 20..11 << 20).contains(&cellar.replica("show old")?.sent));
    ["vm rename old a", "vm set a --disk-size 2=80MiB", "vm start a"]
        .iter()
        .try_for_each(|it| attic.run(it).map(drop))?;
    let discards = "d[0].discard(4 * M, 5 * M); d[1].discard(4 * M, 6 * M)";
    attic.change(
        "a",
        &format!(
            "{discards}; d[1].write(urandom(65536), 70 * M); d[2].write(urandom(65536), 4 * M)"
        ),
    )?;
    let sent = attic.replica("sync a")?.sent;
    ensure!((131_072..144_000).contains(&sent), "{sent}");
    println!("{}", cellar.run("replica drill a")?);
    count(&cellar.lab, "a-drill")?;
    ensure!(cellar.content("a-drill")? == attic.content("a")?);
    let disks = vm(&cellar.lab, "a-drill")?.spec.disks;
    ensure!([disks[0].pool(), disks[1].pool()] == ["machines-ec-2-2", "machines"]);
    ensure!(
        run(&mut curl(&cellar.lab, "n1", "/v1/metrics")?)?
            .contains("trilith_replica_age_seconds{vm=\"a\"")
    );
    Ok(())
}

/// Ceph knows of the first change. The second one is made to an object, so only a check finds it.
fn a_changed_replica_is_mended([attic, cellar]: &Pair) -> Result<()> {
    cellar.in_stores(
        "with rbd.Image(io, next(it for it in stores if it.endswith('disk1'))) as it:
    it.write(b'stranger', 40 * M)
    io.set_self_managed_snap_write([snap['id'] for snap in it.list_snaps()])
    io.write(it.block_name_prefix() + '.%016x' % 0, b'rot', 3 * M)",
    )?;
    attic.replica("sync a --check")?;
    attic.shows("status", "the replica of a had wrong data in 1 of its blocks")?;
    ensure!(attic.replica("sync a --check")?.alert.is_none());
    Ok(())
}

/// The VM runs. The flags of the volume and of its base are set as librbd does after a failed update of a map.
fn invalid_object_maps_are_reported([attic, _]: &Pair) -> Result<()> {
    attic.change(
        "a",
        "import struct
d[1].write(urandom(4096), 3 * M + 8192); io, header = ceph.open_ioctx('machines'), 'rbd_header.' + d[1].id()
for snap in [2 ** 64 - 2] + [it['id'] for it in d[1].list_snaps()]:
    io.execute(header, 'rbd', 'set_flags', struct.pack('<3Q', 3, 3, snap))
io.notify(header)",
    )?;
    attic.replica("sync a")?;
    ensure!(attic.replica("sync a --check")?.alert.is_none());
    attic.change("a", "assert d[1].flags() == 3")?;
    until(|| attic.node()?.shell("journalctl --boot --grep 'has an invalid object [m]ap'"))
        .map(drop)
}

fn a_move_loses_nothing([attic, cellar]: &Pair) -> Result<()> {
    refused(&attic.lab, "replica move a --yes --now", "trilith peer set attic --moves allow")?;
    cellar.run("peer set attic --moves allow")?;
    until(|| attic.run("vm snapshot a before"))?;
    refused(&attic.lab, "replica move a --yes --now", "add --delete-snapshots")?;
    attic.change("a", "d[1].write(urandom(M), 20 * M)")?;
    let (before, content) = (vm(&attic.lab, "a")?, attic.content("a")?);
    ensure!(attic.replica("move a --yes --now --delete-snapshots")?.epoch == 2);
    count(&cellar.lab, "a")?;
    ensure!(cellar.content("a")? == content && vm(&cellar.lab, "a")?.id == before.id);
    ensure!(processes(&attic.node()?, &before)?.is_empty());
    cellar.change("a", "d[1].write(urandom(65536), 20 * M)")?;
    let sent = cellar.replica("sync a")?.sent;
    ensure!(sent < 72_000, "{sent}");
    Ok(())
}

/// The line is cut in the middle of a round.
fn a_split_ends_with_one_running_copy([attic, cellar]: &Pair) -> Result<()> {
    let sealed = cellar.content("a")?;
    cellar.change("a", "for at in range(16): d[1].write(urandom(M // 2), at * 4 * M)")?;
    cellar.run("vm replicate a --to attic --rate 128KiB --detach")?;
    until(|| {
        cellar.replica("show a")?.progress.done.checked_sub(5 << 20).context("no block has arrived")
    })?;
    cellar.line(false)?;
    refused(&attic.lab, "replica promote a", "both copies will run")?;
    attic.replica("promote a --yes")?;
    ensure!(attic.content("a")? == sealed);
    cellar.run("peer set attic --without-peer wait")?;
    cellar.run("vm stop --now a")?;
    cellar.run("vm start a --detach")?;
    cellar.shows("peer list", "no contact")?;
    attic.run("vm restart --now a")?;
    cellar.shows("vm show a", "it starts when the cluster attic has confirmed")?;
    refused(&cellar.lab, "replica start", "will run twice")?;
    cellar.run("replica start --yes")?;
    until(|| count(&cellar.lab, "a"))?;
    cellar.run("peer set attic --without-peer start")?;
    cellar.run("vm restart --now a")?;
    until(|| count(&cellar.lab, "a"))?;
    cellar.line(true)?;
    println!("{:?}", cellar.reaches("a", Superseded)?.alert);
    until(|| {
        processes(&cellar.node()?, &vm(&cellar.lab, "a")?)?
            .is_empty()
            .then_some(())
            .context("it runs twice")
    })?;
    ["vm start a", "vm delete --yes a"]
        .iter()
        .try_for_each(|it| refused(&cellar.lab, it, "takes it over"))?;
    cellar.shows("status", "a is off here, because attic promoted its replica")?;
    count(&attic.lab, "a").map(drop)
}

fn the_way_back_needs_no_full_copy([attic, cellar]: &Pair) -> Result<()> {
    until(|| refused(&attic.lab, "replica sync a", "run `trilith replica demote a` there"))?;
    let left = cellar.content("a")?;
    cellar.replica("demote a")?;
    until(|| attic.replica("sync a"))?;
    ensure!(cellar.content("a-left-2")? == left);
    attic.shows("status", "run `trilith replica confirm a`")?;
    attic.run("replica drill a --keep 40s")?;
    count(&attic.lab, "a-drill")?;
    refused(&attic.lab, "replica confirm a", "will be deleted")?;
    attic.replica("confirm a --yes")?;
    until(|| attic.in_stores("assert not stores, stores"))?;
    let content = attic.content("a")?;
    // With contact, the VM of the source ends at once.
    cellar.replica("promote a --yes")?;
    attic.reaches("a", Superseded)?;
    ensure!(cellar.content("a")? == content);
    cellar.change("a", "d[1].write(urandom(65536), 20 * M)")?;
    until(|| attic.replica("demote a --discard --yes"))?;
    let sent = cellar.reaches("a", Source)?.sent;
    ensure!((65_536..72_000).contains(&sent), "{sent}");
    Ok(())
}

/// One removed parent is open while its last clone goes, one keeps its clone, and a person has moved a volume to Ceph's trash.
fn a_parent_that_ceph_has_left_is_removed([attic, _]: &Pair) -> Result<()> {
    attic.in_stores(
        "r, ids = rbd.RBD(), []
ceph.conf_set('rbd_move_parent_to_trash_on_remove', 'true'); ceph.conf_set('rbd_default_clone_format', '2')
for name in 'forgotten', 'needed':
    r.create(io, name, M)
    with rbd.Image(io, name) as it:
        it.write(b'content', 0); it.create_snap('s'); r.clone(io, name, 's', io, name + '-clone'); it.remove_snap('s')
        ids.append(it.id())
    r.remove(io, name)
with rbd.Image(io, image_id=ids[0]): r.remove(io, 'forgotten-clone')
r.create(io, 'by-hand', M); r.trash_move(io, 'by-hand')",
    )?;
    let node = attic.node()?;
    let has = |expected: [bool; 3]| {
        let trash = node.shell("rbd trash ls --all machines")?;
        ensure!(
            ["forgotten", "needed", "by-hand"].map(|it| trash.contains(it)) == expected,
            "{trash}"
        );
        Ok(())
    };
    let remove = |volume: &str| {
        let command = serde_json::to_string(&Command::Remove { volume: volume.into() })?;
        node.shell(&format!("echo '{command}' | {PROGRAM} libvirt"))
    };
    has([true; 3])?;
    remove("other")?;
    has([false, true, true])?;
    attic.in_stores(
        "with rbd.Image(io, 'needed-clone') as it: assert it.read(0, 7) == b'content'",
    )?;
    remove("needed-clone")?;
    has([false, false, true])?;
    node.shell("rbd trash purge machines").map(drop)
}

fn nothing_remains(pair @ [attic, cellar]: &Pair) -> Result<()> {
    refused(&attic.lab, "peer remove cellar --yes", "trilith replica remove a")?;
    cellar.run("vm delete --yes --purge a a-left-2")?;
    cellar.shows("replica list", "no replicated VMs")?;
    cellar.run("volume delete --yes --purge data data-left-2")?;
    attic.run("replica remove a --yes")?;
    attic.run("peer remove cellar --yes")?;
    pair.iter().try_for_each(|site| {
        until(|| {
            let left =
                site.node()?.shell("rbd ls machines && rbd trash ls --all --long machines")?;
            ensure!(left.lines().all(|it| it.starts_with("image-") || it == "records"), "{left}");
            Ok(())
        })
    })
}

/// All programs write to Ceph with the same code. Its input pauses, so the write has failed before the last flush begins.
fn a_write_into_a_full_pool_fails([attic, _]: &Pair) -> Result<()> {
    attic.node()?.shell("rbd create --size 8 machines/plain")?;
    let input = "head -c 8M /dev/urandom; ceph osd pool set-quota machines max_bytes 1; \
                 until ceph osd pool ls detail | grep -q full_quota; do :; done; sleep 2; head -c 4M /dev/urandom; sleep 3";
    let done = attic.node()?.shell(&format!(
        "({input}) | {PROGRAM} libvirt import full 16777216 2>&1 || echo refused"
    ))?;
    // After ten seconds, the program looks at the room again before it writes.
    let has_reason = done.contains("quota") || done.contains("nearly full");
    ensure!(done.ends_with("refused\n") && has_reason, "{done}");
    Ok(())
}

/// The pool is still full. A seal with such a snapshot could not be promoted.
fn a_snapshot_in_a_full_pool_fails([attic, _]: &Pair) -> Result<()> {
    let command = serde_json::to_string(&Command::Snapshot { volume: "plain".into() })?;
    let done = attic.node()?.shell(&format!("echo '{command}' | {PROGRAM} libvirt"))?;
    ensure!(done.contains("the pool is full"), "{done}");
    attic
        .in_stores("assert not list(rbd.Image(io, 'plain', read_only=True).list_snaps())")
        .map(drop)
}
