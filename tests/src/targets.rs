//! Real servers as targets of backups: Ceph's `radosgw` with a cluster of its own, `MinIO`, and NFS-Ganesha. Each runs in the network
//! namespace of the calling thread, and ends with its value.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};

use crate::artifact;

/// The port of the S3 store.
pub const PORT: u16 = 7480;
/// Its port for HTTPS, if its folder has `public.crt` and `private.key`.
pub const TLS_PORT: u16 = 7443;
/// Its account.
pub const ACCOUNT: &str = "tester:a-secret/with+signs";

/// A running server.
#[derive(Debug)]
pub struct Server(Child);

impl Server {
    /// Starts an S3 store without buckets. Its data is in memory.
    pub fn s3(folder: &Path) -> Result<Self> {
        Self::start(include_str!("targets/s3"), folder)
    }

    /// Starts another kind of S3 store, only with HTTPS.
    pub fn minio(folder: &Path) -> Result<Self> {
        Self::start(include_str!("targets/minio"), folder)
    }

    /// Starts an NFS server that has this folder as `/backups`.
    pub fn nfs(folder: &Path) -> Result<Self> {
        Self::start(include_str!("targets/nfs"), folder)
    }

    fn start(script: &str, folder: &Path) -> Result<Self> {
        let (tree, mut command) =
            (artifact::target().join("guests/servers"), Command::new("bwrap"));
        ensure!(tree.exists(), "{} is missing: ci/test backups builds it", tree.display());
        // Ganesha writes through the first mount of a file system, so the root cannot be read-only.
        command.arg("--bind").arg(tree).args(["/", "--bind"]).arg(folder).arg("/mnt");
        command.args("--unshare-pid --as-pid-1 --proc /proc --dev /dev --tmpfs /tmp --tmpfs /run --tmpfs /var --chdir /mnt".split(' '));
        // The first process of the namespace ends with its input, and all others with it.
        command
            .args(["sh", "-ec", &format!("{script}\necho ready; exec cat")])
            .env("ACCOUNT", ACCOUNT)
            .env("PORT", PORT.to_string())
            .env("TLS_PORT", TLS_PORT.to_string());
        let mut server = Self(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
        let output = BufReader::new(server.0.stdout.as_mut().context("no output")?);
        ensure!(
            output.lines().map_while(Result::ok).any(|line| line == "ready"),
            "the server has not started"
        );
        Ok(server)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // This closes the input first.
        let _ = self.0.wait();
    }
}
