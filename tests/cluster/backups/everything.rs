//! Backups of volumes and images, restores in place and of damaged backups, proofs, a new key, and jobs on all coordinators.
//!
//! Each scenario has VMs of its own, so it also runs after another one has failed.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use trilith_cluster::vms::api::VmView;
use trilith_cluster::vms::tasks::TaskState;
use trilith_node::vms::definition::macs;
use trilith_tests::api::{COUNTER, add_image};
use trilith_tests::command::{attempt, run};
use trilith_tests::lab::Container;
use trilith_tests::quorums::{PATIENCE, nodes};
use trilith_tests::scenarios::Scenarios;
use trilith_tests::targets::TLS_PORT;
use trilith_tests::{counter, journal, workers};

use super::Setup;
use super::setup::DISK;
use super::stores::next_second;
use crate::vms::{count, refused, vm, vms};

#[test]
fn all_kinds_of_data_return_in_all_ways() -> Result<()> {
    let mut all = Scenarios::start();
    let mut setup = Setup::start()?;
    let (store, it) = (setup.start_s3(), &setup);
    let mut check = |name: &str, scenario: fn(&Setup) -> Result<()>| {
        println!("begins: {name}");
        all.check(name, scenario(it).inspect_err(|_| report(it)));
    };
    check("volumes and images return", volumes_and_images_return);
    check("a recovery includes them", a_recovery_includes_volumes_and_images);
    check("jobs are tasks", jobs_are_tasks);
    check("a VM is replaced", a_vm_is_replaced);
    check("a replaced VM keeps its addresses", a_replaced_vm_keeps_its_addresses);
    check("a damaged backup is salvaged", a_damaged_backup_is_salvaged);
    check("a schedule proves itself", a_schedule_proves_itself);
    check("the key is replaced", the_key_is_replaced);
    if store.is_ok() {
        check("all coordinators share a job", all_coordinators_share_a_job);
        check("the past of a bucket is restored", the_past_of_a_bucket_is_restored);
    }
    all.check("the S3 store has started", store);
    all.finish()
}

/// Prints the jobs, and the last messages of the coordinators.
fn report(it: &Setup) {
    let line = "journalctl --no-pager -n 15 -t trilith-api -t trilith-backup";
    let journals = it.lab.nodes().take(3).map(|node| node.shell(line));
    for text in journals.chain(["backup jobs", "vm list"].map(|line| it.run(line))) {
        println!("{}", text.unwrap_or_default());
    }
}

/// Creates a stopped VM whose second disk has two blocks of random data.
fn create(it: &Setup, name: &str) -> Result<()> {
    it.run(&format!("vm create {name} {COUNTER} --stopped --disk 1MiB --disk 8MiB"))?;
    it.change(name, "d[1].write(urandom(8 * M), 0)").map(drop)
}

fn content(it: &Setup, name: &str) -> Result<Vec<String>> {
    it.digests(&it.disks(name)?)
}

/// The digests of the volume and of the image with this name.
fn objects(it: &Setup, name: &str) -> Result<Vec<String>> {
    let mut names = it.volumes(|volume| volume.name.as_str() == name)?;
    ensure!(names.len() == 1, "the volumes with the name {name} are {names:?}");
    names.push(format!("image-{name}"));
    it.digests(&names)
}

fn delete_objects(it: &Setup, name: &str) -> Result<()> {
    it.run(&format!("volume delete --yes --purge {name}"))?;
    it.run(&format!("image delete --yes {name}")).map(drop)
}

fn volumes_and_images_return(it: &Setup) -> Result<()> {
    add_image(&it.lab, "spare", &[counter::disk(), vec![7; 5 << 20]].concat())?;
    it.run("volume create spare --size 9MiB")?;
    let volume = it.volumes(|volume| volume.name.as_str() == "spare")?;
    run(&mut it.python(&volume, "d[0].write(urandom(6 * M), 3 * M)")?)?;
    it.job("create")?;
    let list = it.run("backup list")?;
    ensure!(list.contains("volume/spare") && list.contains("image/spare"), "{list}");
    run(&mut it.python(&volume, "d[0].write(urandom(65536), 5 * M)")?)?;
    let (before, added) = (objects(it, "spare")?, it.job("create")?.added);
    it.job("restore volume/spare --as twin")?;
    it.job("restore image/spare --as twin")?;
    ensure!(objects(it, "twin")? == before, "the copies differ");
    delete_objects(it, "spare")?;
    it.job("restore volume/spare")?;
    it.job("restore image/spare")?;
    ensure!(objects(it, "spare")? == before, "the restored ones differ");
    it.run(&format!("vm create child {}", COUNTER.replace("counter", "twin")))?;
    count(&it.lab, "child")?;
    it.run("vm delete --yes --purge child")?;
    ensure!(added < 1 << 20, "a change of 64 KiB has added {added} bytes");
    Ok(())
}

/// The volume and the image `spare` are deleted before the last backup, and must not return.
fn a_recovery_includes_volumes_and_images(it: &Setup) -> Result<()> {
    fs::write(it.at("data"), vec![9; 1 << 20])?;
    for command in ["image add", "volume import"] {
        it.run(&format!("{command} kept {} --raw", it.at("data").display()))?;
    }
    let deleted = delete_objects(it, "spare");
    it.job("create")?;
    let before = objects(it, "kept")?;
    delete_objects(it, "kept")?;
    it.run("backup recover")?;
    ensure!(objects(it, "kept")? == before);
    deleted?;
    let lists = it.run("volume list")? + &it.run("image list")?;
    ensure!(!lists.contains("spare"), "{lists}");
    Ok(())
}

fn jobs_are_tasks(it: &Setup) -> Result<()> {
    let (job, tasks) = (it.job("verify")?, it.run("task list --json")?);
    ensure!(tasks.replace('-', "").contains(&job.id), "{} is not in {tasks}", job.id);
    Ok(())
}

fn a_vm_is_replaced(it: &Setup) -> Result<()> {
    create(it, "web1")?;
    it.run("volume create pages --size 2MiB")?;
    it.run("volume attach pages web1")?;
    it.change("web1", "d[2].write(urandom(M), 0)")?;
    it.job("create web1")?;
    let saved = content(it, "web1")?;
    it.change("web1", "for it in d[1:]: it.write(urandom(M), 0)")?;
    let former = content(it, "web1")?;
    let unasked = it.job("restore web1 --replace");
    ensure!(unasked.is_err_and(|error| format!("{error:#}").contains("add --yes")));
    it.job("restore web1 --replace --yes --start")?;
    count(&it.lab, "web1")?;
    ensure!(content(it, "web1")? == saved, "the disks differ from the backup");
    ensure!(it.job("restore web1 --replace --yes").is_err(), "a running VM was replaced");
    it.job("create web1")?;
    ensure!(it.list("web1")?.len() == 2);
    it.run("vm stop --now web1")?;
    let trash: Vec<VmView> = serde_json::from_str(&it.run("vm trash --json")?)?;
    let old =
        trash.iter().find(|vm| vm.name.as_str() == "web1").context("it is not in the trash")?;
    let disks = [0, 1].map(|number| format!("vm-{}-disk{number}", old.id));
    ensure!(it.digests(&disks)? == former[..2], "the trash has other disks");
    Ok(())
}

/// The lab's kernel has no VRFs, so only a VM that is off has a port.
fn a_replaced_vm_keeps_its_addresses(it: &Setup) -> Result<()> {
    it.run("network create front --subnet 10.20.0.0/24")?;
    it.run(&format!("vm create mail {} --stopped", COUNTER.replace("none", "front")))?;
    it.job("create mail")?;
    let before = vm(&it.lab, "mail")?;
    it.job("restore mail --replace --yes")?;
    let after = vm(&it.lab, "mail")?;
    it.run("vm delete --yes --purge mail")?;
    ensure!(
        !before.addresses.is_empty()
            && after.addresses == before.addresses
            && macs(&after.id, &after.spec) == macs(&before.id, &before.spec),
        "{before:?}\n{after:?}"
    );
    Ok(())
}

fn a_damaged_backup_is_salvaged(it: &Setup) -> Result<()> {
    create(it, "hurt")?;
    it.job("create hurt")?;
    it.on_disk(&format!("truncate --size=-1 data/{}/1/*/disk1/0/0-0-*", vm(&it.lab, "hurt")?.id))?;
    refused(&it.lab, "backup restore hurt --as rest", "is damaged")?;
    refused(&it.lab, "backup restore hurt --as rest --salvage", "lost")?;
    it.change("hurt", "d[1].write(bytes(4 * M), 0)")?;
    ensure!(content(it, "rest")? == content(it, "hurt")?, "more than the first block is lost");
    it.job("delete hurt --all --yes").map(drop)
}

/// The guest has no agent, and writes to its disk.
fn a_schedule_proves_itself(it: &Setup) -> Result<()> {
    add_image(&it.lab, "journal", &journal::disk()?)?;
    it.run(&format!(
        "vm create diary {} --stopped --label tier=gold",
        COUNTER.replace("counter", "journal")
    ))?;
    let node = it.lab.node("n1")?;
    let look = || anyhow::Ok((vms(&it.lab)?.len(), node.shell("timeout 60 rbd ls machines")?));
    let before = look()?;
    it.apply(&format!(
        "{{targets: {{usb: {{disk: {DISK}, node: 3}}}}, schedules: {{nightly: {{to: usb, labels: {{tier: gold}}, prove: true}}}}}}"
    ))?;
    let proof = node.until("the proof ends", PATIENCE / 2, || {
        let mut ended = it.jobs()?.into_iter().filter(|job| job.finished.is_some());
        ended.find(|job| job.action.starts_with("prove ")).context("not yet")
    })?;
    ensure!(proof.state == TaskState::Done && proof.action == "prove diary", "{proof:?}");
    ensure!(it.list("image/journal")?.is_empty(), "a schedule with labels has copied an image");
    node.until("the copy is removed", PATIENCE / 6, || {
        let after = look()?;
        ensure!(after == before, "{before:?}\n{after:?}");
        Ok(())
    })
}

fn write_key(it: &Setup, option: &str) -> Result<String> {
    let (new, identity) = (it.at("new-key"), it.lab.cluster().identity());
    it.run(&format!(
        "backup key{option} --yes --output {} --identity {}",
        new.display(),
        identity.display()
    ))
}

fn the_key_is_replaced(it: &Setup) -> Result<()> {
    only_the_new_key_opens_all(it, || {
        write_key(it, " --replace")?;
        it.apply(&format!("targets: {{usb: {{disk: {DISK}, node: 3}}}}"))
    })
}

#[test]
fn the_key_of_a_stolen_coordinator_is_replaced() -> Result<()> {
    let it = &Setup::start()?;
    only_the_new_key_opens_all(it, || {
        it.lab.kill("n2")?;
        let mut command = it.lab.cluster().operate(&["cluster", "replace-node", "n2", "--yes"])?;
        command.arg("--identity").arg(it.lab.cluster().identity());
        ensure!(it.lab.inside(|| Ok(command.status()?))?.success());
        write_key(it, "").map(drop)
    })
}

/// The target is copied to the operator's folder, where the file `key` keeps the old key.
fn only_the_new_key_opens_all(it: &Setup, replace: impl Fn() -> Result<()>) -> Result<()> {
    create(it, "early")?;
    create(it, "late")?;
    it.job("create early")?;
    replace()?;
    it.job("create late")?;
    it.on_disk("cp -r . /var/target")?;
    std::os::unix::fs::symlink(it.lab.node("n3")?.var().join("target"), it.at("target"))?;
    let (opens, text) = attempt(&mut it.open("target extract late stolen")?)?;
    ensure!(!opens && text.contains("key"), "the old key and a new backup: {text}");
    fs::rename(it.at("new-key"), it.at("key"))?;
    for name in ["early", "late"] {
        run(&mut it.open(&format!("target extract {name} {name}"))?)?;
    }
    it.change("early", "d[1].write(urandom(4096), 0)")?;
    it.job("create early")?;
    it.job("restore early --as again")?;
    ensure!(content(it, "again")? == content(it, "early")?);
    Ok(())
}

/// Makes the S3 store the only target, with HTTPS and this further key.
fn use_bucket(it: &Setup, more: &str) -> Result<()> {
    let authority = fs::read_to_string(it.at("radosgw/authority.pem"))?;
    it.apply(&format!(
        "targets: {{cloud: {{s3: 'https://10.30.0.254:{TLS_PORT}/backups/site', secret: s3, authority: {authority:?}, {more}}}}}"
    ))
}

fn all_coordinators_share_a_job(it: &Setup) -> Result<()> {
    use_bucket(it, "verify: false")?;
    it.run(&format!("vm create many{{1..24}} {COUNTER} --stopped"))?;
    let roots = nodes(&it.lab)?.iter().map(Container::root).collect::<Result<Vec<_>>>()?;
    let mut most = [0_usize; 3];
    let watch = || {
        for (highest, root) in most.iter_mut().zip(&roots) {
            *highest = workers::connected(root).max(*highest);
        }
    };
    let job = workers::sample(|| it.job("create many{1..24}"), watch)?;
    let list = it.run("backup list")?;
    ensure!(list.matches("many").count() == 24, "{list}");
    let jobs = it.jobs()?;
    ensure!(jobs.iter().filter(|other| other.target == job.target).count() == 1, "{jobs:?}");
    ensure!(
        !most.contains(&0) && most.iter().any(|highest| *highest > 1),
        "the coordinators have copied at most {most:?} VMs at once"
    );
    Ok(())
}

/// This needs the target of the scenario before.
fn the_past_of_a_bucket_is_restored(it: &Setup) -> Result<()> {
    it.keep_versions()?;
    create(it, "past")?;
    it.job("create past")?;
    let time = next_second()?;
    it.job("delete past --all --yes")?;
    use_bucket(it, &format!("as_of: '{time}'"))?;
    it.node()?.until("the API lists the past", PATIENCE / 6, || {
        it.list("past")?.pop().context("not yet")
    })?;
    it.job("restore past --as present")?;
    ensure!(content(it, "present")? == content(it, "past")?);
    refused(&it.lab, "backup create past", "only read")
}
