//! Scheduled backups in an S3 store, a single file from them, and the recovery of a lost site as `docs/guides/restore.md` describes it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::process::Command;
use std::time::Instant;

use anyhow::{Result, ensure};
use trilith_cluster::vms::tasks::TaskState;
use trilith_repository::{Bucket, S3, Store as _};
use trilith_tests::api::{COUNTER, prepare};
use trilith_tests::command::run;
use trilith_tests::program::Program;
use trilith_tests::quorums::{PATIENCE, database_leader, sql, start, within};
use trilith_tests::targets::ACCOUNT;
use trilith_types::backups::REGION;
use trilith_types::yaml;

use super::Setup;
use crate::say;
use crate::vms::{count, refused, vm};

/// Makes a disk with a partition whose file system is in use, so its file is only in the journal.
const DISK: &str = "truncate --size 64M used; echo start=2048 | sfdisk --quiet used; mkfs.ext4 -q -F -E offset=1048576 used 60M
mkdir mounted; mount -o loop,offset=1048576 used mounted; echo important >mounted/letter; sync mounted/letter; cp used documents";

#[test]
fn a_lost_site_returns_from_an_s3_store() -> Result<()> {
    let mut setup = Setup::start()?;
    let (url, it) = (setup.start_s3()?, &setup);
    let place = format!("{url}/lab --secret s3");
    fill(it)?;
    it.apply(&format!(
        "{{targets: {{cloud: {{s3: '{url}', secret: s3}}}}, schedules: {{often: {{to: cloud, every: 1m, labels: {{tier: gold}}, keep: {{last: 1}}}}}}}}"
    ))?;
    within(2 * PATIENCE, || {
        let (state, jobs) = (it.list("_state")?, it.run("backup jobs")?);
        ensure!(
            matches!(&state[..], [only] if only.id.number > 1)
                && jobs.contains("verify")
                && !jobs.contains("failed"),
            "{jobs}"
        );
        Ok(())
    })?;
    ensure!(it.list("scratch")?.is_empty());
    let before = look(it)?;
    for name in it.lab.names() {
        it.lab.kill(name).and_then(|()| it.lab.wipe(name))?;
    }
    let stored = files(it, &url)?;
    a_single_file_needs_no_cluster(it, &place)?;
    recover(it, &place)?;
    let after = look(it)?;
    ensure!(after == before, "{before}\n{after}");
    count(&it.lab, "web")?;
    ensure!(it.run("user list")?.contains("alice"), "the people are lost");
    only_the_owner_writes(it, &url, &stored)?;
    super::recovery::change(it, "recovered")?;
    another_cluster_only_reads(it, &url)
}

/// The lab's kernel has no VRFs, so only a VM that is off has a port.
fn fill(it: &Setup) -> Result<()> {
    run(Command::new("unshare").args(["--mount", "sh", "-ec", DISK]).current_dir(&it.folder))?;
    let port = "--image counter --memory 256MiB --stopped --network front";
    for line in [
        "network create front --subnet 10.20.0.0/24",
        "network group set mail --in tcp:25",
        "template save small --image counter",
        "user invite alice --role admin",
        &format!("volume import documents {}", it.at("documents").display()),
        &format!("vm create web {COUNTER} --label tier=gold"),
        "volume attach documents web",
        &format!("vm create scratch {port}"),
        &format!("vm create mail {port} --security-group mail --tpm --label tier=gold"),
    ] {
        it.run(line)?;
    }
    sql(&it.lab, "n1", "create table kept as select 42").map(drop)
}

/// Everything that must return.
fn look(it: &Setup) -> Result<String> {
    let (mail, mut disks) = (vm(&it.lab, "mail")?, it.disks("web")?);
    disks.extend(["disk0", "uefi", "tpm", "seed"].map(|part| format!("vm-{}-{part}", mail.id)));
    let texts = [
        it.run("template list")?,
        it.run("network group list")?,
        sql(&it.lab, "n1", "select * from kept")?,
    ];
    Ok(format!("{:?}", (mail.id, mail.addresses, it.digests(&disks)?, texts)))
}

fn a_single_file_needs_no_cluster(it: &Setup, place: &str) -> Result<()> {
    let since = Instant::now();
    let mount =
        Program::start(&mut it.open(&format!("{place} mount web files --disk documents"))?)?;
    mount.until("files/disk")?;
    let (letter, is_changed) =
        (fs::read_to_string(it.at("files/1/letter")), fs::write(it.at("files/1/new"), "").is_ok());
    say("figure: a single file from an S3 store", since);
    ensure!(mount.terminate()? && !it.at("files").exists());
    ensure!(letter? == "important\n" && !is_changed);
    run(&mut it.open(&format!("{place} extract web web"))?)?;
    ensure!(fs::read(it.at("web/volume-documents.raw"))? == fs::read(it.at("documents"))?);
    run(&mut it.open(&format!("{place} verify"))?).map(drop)
}

/// The operator has kept only the recovery code, and has an account of the store.
fn recover(it: &Setup, place: &str) -> Result<()> {
    let (lab, since) = (&it.lab, Instant::now());
    super::recovery::recover(it, &format!("--target {place}"))?;
    fs::remove_file(it.at("key"))?;
    let (key, identity) = (it.at("key"), lab.cluster().identity());
    it.run(&format!("backup key --output {} --identity {}", key.display(), identity.display()))?;
    run(&mut it.open(&format!("{place} extract _state state"))?)?;
    fs::remove_file(lab.cluster().operator())?;
    lab.deliver()?;
    start(lab, &lab.names())?;
    prepare(lab)?;
    let mut psql = database_leader(lab, "n1")?.command("runuser")?;
    ensure!(
        psql.args("-u postgres -- psql --quiet --host=/run/patroni".split(' '))
            .stdin(File::open(it.at("state/postgres.sql"))?)
            .status()?
            .success()
    );
    refused(lab, "backup recover --start", "scratch is not restored: it has no intact backup")?;
    within(PATIENCE, || count(lab, "web").map(drop))?;
    say("figure: from empty servers to a running VM", since);
    // A dump from before a replacement of the secrets has other passwords.
    sql(lab, "n1", "alter role trilith_history password 'older'")?;
    within(PATIENCE, || it.run("history").map(drop))
}

/// All files of the cluster in the store. The encryption gives a file other bytes each time that it is written.
fn files(it: &Setup, url: &str) -> Result<BTreeMap<String, Vec<u8>>> {
    it.lab.inside(|| {
        let store = S3::new(Bucket { url, region: REGION, account: ACCOUNT, ..Bucket::default() })?;
        let mut all = BTreeMap::new();
        for file in store.walk("lab") {
            let (path, _) = file?;
            all.insert(path.clone(), store.get(&path)?);
        }
        ensure!(all.contains_key("lab/format"), "{:?}", all.keys());
        Ok(all)
    })
}

/// The recovered cluster is another installation, as in a drill. Its schedule has been due since the last restore.
fn only_the_owner_writes(it: &Setup, url: &str, before: &BTreeMap<String, Vec<u8>>) -> Result<()> {
    let lab = &it.lab;
    refused(lab, "backup create web", "take-over")?;
    refused(lab, "backup delete web --all --yes", "take-over")?;
    lab.inside(|| run(&mut lab.cluster().apply(&[])?))?;
    within(PATIENCE, || {
        let status = it.status()?;
        ensure!(status.contains("take-over"), "{status}");
        Ok(())
    })?;
    let after = files(it, url)?;
    let paths = before.keys().chain(after.keys());
    let changed: Vec<_> = paths.filter(|path| before.get(*path) != after.get(*path)).collect();
    ensure!(changed.is_empty(), "it has changed {changed:#?}");
    let jobs = it.run("backup jobs")?;
    ensure!(!jobs.contains("schedule often"), "{jobs}");
    it.run("backup take-over --yes")?;
    it.job("create web")?;
    within(PATIENCE, || {
        let (jobs, status) = (it.jobs()?, it.status()?);
        let has_run =
            jobs.iter().any(|job| job.action == "schedule often" && job.state == TaskState::Done);
        ensure!(has_run && !status.contains("take-over"), "{jobs:?}\n{status}");
        Ok(())
    })
}

/// The servers become a new cluster, with another name and other secrets.
fn another_cluster_only_reads(it: &Setup, url: &str) -> Result<()> {
    let (lab, content) = (&it.lab, it.digests(&it.disks("web")?)?);
    lab.names().into_iter().try_for_each(|name| lab.kill(name).and_then(|()| lab.wipe(name)))?;
    lab.cluster().edit(|file| {
        (file["cluster"]["name"], file["backups"]) = ("cellar".into(), yaml::Mapping::new().into());
    })?;
    lab.cluster().replace_secrets()?;
    lab.deliver()?;
    start(lab, &lab.names())?;
    prepare(lab)?;
    it.apply(&format!("targets: {{old: {{s3: '{url}', secret: s3, from: lab, key: key}}}}"))?;
    within(PATIENCE, || refused(&it.lab, "backup delete web --all --yes", "is only read"))?;
    refused(lab, "backup restore mail", "there is no network")?;
    it.job("restore mail --network none")?;
    it.job("restore web")?;
    ensure!(it.digests(&it.disks("web")?)? == content);
    Ok(())
}
