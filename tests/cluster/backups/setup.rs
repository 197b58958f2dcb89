//! A cluster with targets for backups, and access to its volumes and to the files on its targets.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;
use trilith_core::cluster::backups::Backup;
use trilith_core::cluster::backups::jobs::JobView;
use trilith_core::cluster::vms::storage::PROGRAM;
use trilith_core::cluster::vms::volume::VolumeView;
use trilith_tests::api::{prepare, trilith};
use trilith_tests::artifact;
use trilith_tests::command::run;
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::quorums::{PATIENCE, start, within};
use trilith_tests::targets::{ACCOUNT, PORT, Server};

use crate::vms::vm;

/// The disk of n3 that is the target `usb`.
pub(super) const DISK: &str = "/dev/disk/by-label/backups";

/// The cluster, and the folder of its operator with the file `key`.
pub(super) struct Setup {
    s3: Option<Server>,
    pub(super) folder: TempDir,
    pub(super) lab: Lab,
}

impl Setup {
    /// Starts the lab's cluster with the target `usb`, and with the pool `machines-ec-2-2`.
    pub(super) fn start() -> Result<Self> {
        let (spec, folder) = (Spec::sample()?, tempfile::tempdir_in(artifact::target())?);
        let text = fs::read_to_string(&spec.cluster)?
            .replace("\nceph:\n", "\nceph:\n  erasure: {data: 2, parity: 2}\n");
        let cluster = folder.path().join("lab.yaml");
        fs::write(
            &cluster,
            format!("{text}backups:\n  targets:\n    usb: {{disk: {DISK}, node: 3}}\n"),
        )?;
        let lab = Lab::tied(&Spec { cluster, ..spec })?;
        start(&lab, &lab.names())?;
        prepare(&lab)?;
        lab.node("n3")?.shell(&format!("mkfs.ext4 -q -L backups {DISK} 3G"))?;
        let setup = Self { s3: None, folder, lab };
        setup.run(&format!(
            "backup key --output {} --identity {}",
            setup.at("key").display(),
            setup.lab.cluster().identity().display()
        ))?;
        Ok(setup)
    }

    /// Starts an S3 store at the gateway, with the bucket `backups` and its account in the file `s3`. Returns the address of a folder in it.
    pub(super) fn start_s3(&mut self) -> Result<String> {
        let (folder, bucket) = (self.at("radosgw"), format!("http://10.30.0.254:{PORT}/backups"));
        fs::create_dir(&folder)?;
        self.s3 = Some(self.lab.inside(|| Server::s3(&folder))?);
        let options = "--silent --fail-with-body --noproxy * --aws-sigv4 aws:amz:us-east-1:s3 --header x-amz-content-sha256:UNSIGNED-PAYLOAD";
        within(PATIENCE, || {
            run(self
                .lab
                .outside("curl")
                .args(options.split(' '))
                .args(["--user", ACCOUNT, "-XPUT", &bucket]))
            .map(drop)
        })?;
        fs::write(self.at("s3"), ACCOUNT)?;
        Ok(bucket + "/site")
    }

    /// Stores the file with this name as a secret.
    fn set_secret(&self, name: &str) -> Result<()> {
        ensure!(
            self.lab
                .cluster()
                .set_secret(name)?
                .stdin(File::open(self.at(name))?)
                .status()?
                .success()
        );
        Ok(())
    }

    /// Replaces the section `backups`, sets the secrets that it names, and applies the cluster file.
    pub(super) fn apply(&self, text: &str) -> Result<()> {
        let section = serde_yaml::from_str(text)?;
        self.lab.cluster().edit(|file| file["backups"] = section)?;
        ["s3", "key"]
            .into_iter()
            .filter(|it| text.contains(&format!(": {it}")))
            .try_for_each(|it| self.set_secret(it))?;
        self.lab.inside(|| run(&mut self.lab.cluster().apply(&[])?)).map(drop)
    }

    pub(super) fn at(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(super) fn run(&self, line: &str) -> Result<String> {
        trilith(&self.lab, line)
    }

    /// Runs `trilith backup`, and returns its job.
    pub(super) fn job(&self, line: &str) -> Result<JobView> {
        serde_json::from_str::<Vec<JobView>>(&self.run(&format!("backup {line} --json"))?)?
            .pop()
            .context("no job")
    }

    pub(super) fn list(&self, line: &str) -> Result<Vec<Backup>> {
        Ok(serde_json::from_str(&self.run(&format!("backup list {line} --json"))?)?)
    }

    /// `trilith backup open` in the operator's folder.
    pub(super) fn open(&self, line: &str) -> Result<Command> {
        let mut command = self.lab.outside(&artifact::program("trilith")?.to_string_lossy());
        command
            .args(["backup", "open", "--key=key"])
            .args(line.split(' '))
            .current_dir(&self.folder);
        Ok(command)
    }

    /// Runs a shell command in the folder of the cluster on the target `usb`.
    pub(super) fn on_disk(&self, line: &str) -> Result<String> {
        let line = format!("mount {DISK} /mnt; cd /mnt/lab; {line}");
        run(self.lab.node("n3")?.command("unshare")?.args(["--mount", "sh", "-ec", &line]))
    }

    /// The names in Ceph of the disks of a VM, and of its volumes.
    pub(super) fn disks(&self, name: &str) -> Result<Vec<String>> {
        let vm = vm(&self.lab, name)?;
        let disks = (0..vm.spec.disks.len()).map(|number| format!("vm-{}-disk{number}", vm.id));
        Ok(disks.chain(self.volumes(|it| it.vm.as_ref() == Some(&vm.name))?).collect())
    }

    pub(super) fn volumes(&self, matches: impl Fn(&VolumeView) -> bool) -> Result<Vec<String>> {
        let all: Vec<VolumeView> = serde_json::from_str(&self.run("volume list --json")?)?;
        Ok(all.into_iter().filter(matches).map(|it| format!("volume-{}", it.id)).collect())
    }

    /// The SHA-256 of each volume, without the code of backups.
    pub(super) fn digests(&self, volumes: &[String]) -> Result<Vec<String>> {
        let line = format!(
            "for it in {}; do {PROGRAM} libvirt export $it | sha256sum; done",
            volumes.join(" ")
        );
        let text =
            run(self.lab.node("n4")?.command("bash")?.args(["-eo", "pipefail", "-c", &line]))?;
        Ok(text.lines().map(|line| line.chars().take(64).collect()).collect())
    }

    /// Python with the volumes as the list `d`. `M` is a MiB.
    pub(super) fn python(&self, volumes: &[String], code: &str) -> Result<Command> {
        let code = format!(
            "import rados, rbd, select, sys; from os import urandom; M = 1 << 20
ceph = rados.Rados(conffile='/etc/ceph/ceph.conf', rados_id='libvirt', conf={{'rbd_cache': 'false'}}); ceph.connect()
d = [rbd.Image(ceph.open_ioctx('machines'), it) for it in {volumes:?}]
{code}
for it in d: it.close()"
        );
        let mut command = self.lab.node("n4")?.command("python3")?;
        command.args(["-uc", &code]);
        Ok(command)
    }

    /// Runs [`Self::python`] with the disks of a VM, which may run.
    pub(super) fn change(&self, vm: &str, code: &str) -> Result<String> {
        run(&mut self.python(&self.disks(vm)?, code)?)
    }
}
