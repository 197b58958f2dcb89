//! A cluster with targets for backups, and access to the files on its targets.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use tempfile::{NamedTempFile, TempDir};
use trilith_cluster::backups::Backup;
use trilith_cluster::backups::jobs::JobView;
use trilith_tests::api::prepare;
use trilith_tests::artifact;
use trilith_tests::command::{attempt, run};
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::quorums::{PATIENCE, start, within};
use trilith_tests::targets::{ACCOUNT, PORT, Server};
use trilith_types::yaml;

use super::stores::CERTIFICATES;
use crate::site::Site;

/// The disk of n3 that is the target `usb`.
pub(super) const DISK: &str = "/dev/disk/by-label/backups";

/// The cluster, and the folder of its operator with the file `key`.
pub(crate) struct Setup {
    s3: Option<Server>,
    pub(super) folder: TempDir,
    site: Site,
}

impl std::ops::Deref for Setup {
    type Target = Site;

    fn deref(&self) -> &Site {
        &self.site
    }
}

impl Setup {
    /// Starts the cluster of [`Self::lab`].
    pub(super) fn start() -> Result<Self> {
        let lab = Self::lab(Spec::sample()?)?;
        start(&lab, &lab.names())?;
        prepare(&lab)?;
        Self::of(lab)
    }

    /// A lab whose cluster file also has the target `usb` and the pool `machines-ec-2-2`. Its nodes are off.
    pub(crate) fn lab(spec: Spec) -> Result<Lab> {
        let text = fs::read_to_string(&spec.cluster)?
            .replace("\nceph:\n", "\nceph:\n  erasure: {data: 2, parity: 2}\n");
        let file = NamedTempFile::new()?;
        fs::write(
            &file,
            format!("{text}backups:\n  targets:\n    usb: {{disk: {DISK}, node: 3}}\n"),
        )?;
        Lab::tied(&Spec { cluster: file.path().to_owned(), ..spec })
    }

    /// Formats the target in the running cluster of [`Self::lab`], and saves the key.
    pub(crate) fn of(lab: Lab) -> Result<Self> {
        let folder = tempfile::tempdir_in(artifact::target())?;
        lab.node("n3")?.shell(&format!("mkfs.ext4 -q -L backups {DISK} 3G"))?;
        let setup = Self { s3: None, folder, site: Site { lab } };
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
        run(Command::new("sh").args(["-ec", CERTIFICATES]).current_dir(&folder))?;
        self.s3 = Some(self.lab.inside(|| Server::s3(&folder))?);
        within(PATIENCE, || self.put(&[&bucket]))?;
        fs::write(self.at("s3"), ACCOUNT)?;
        Ok(bucket + "/site")
    }

    /// Switches on the versions of the bucket.
    pub(super) fn keep_versions(&self) -> Result<()> {
        let rule = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        let url = format!("http://10.30.0.254:{PORT}/backups?versioning=");
        self.put(&["-H", "content-type:text/xml", "-d", rule, &url])
    }

    /// Sends a PUT request to the S3 store, with these arguments of curl.
    fn put(&self, words: &[&str]) -> Result<()> {
        let options = "--silent --fail-with-body --noproxy * --aws-sigv4 aws:amz:us-east-1:s3 --header x-amz-content-sha256:UNSIGNED-PAYLOAD";
        let mut curl = self.lab.outside("curl");
        run(curl.args(options.split(' ')).args(["--user", ACCOUNT, "-XPUT"]).args(words)).map(drop)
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
        let section = yaml::from_str(text)?;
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

    /// Runs `trilith backup`, and returns its job.
    pub(super) fn job(&self, line: &str) -> Result<JobView> {
        serde_json::from_str::<Vec<JobView>>(&self.run(&format!("backup {line} --json"))?)?
            .pop()
            .context("no job")
    }

    pub(super) fn jobs(&self) -> Result<Vec<JobView>> {
        Ok(serde_json::from_str(&self.run("backup jobs --json")?)?)
    }

    /// The output of `trilith status`, which fails if there is a problem.
    pub(super) fn status(&self) -> Result<String> {
        Ok(self.lab.inside(|| attempt(&mut self.lab.cluster().operate(&["status"])?))?.1)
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
}
