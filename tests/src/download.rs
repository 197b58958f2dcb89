//! A release of `ci/release --test` on a web server, and a computer that has nothing but its static tool.

use std::env;
use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::process::Command;

use age::secrecy::ExposeSecret as _;
use anyhow::{Context as _, Result};
use tempfile::TempDir;

use crate::artifact;
use crate::command::run;
use crate::network::Network;
use crate::server::Server;

/// The name of the static tool in a release.
pub const TOOL: &str = "trilith-linux-amd64";
/// The option that decrypts the secrets file on a [`Computer`].
pub const IDENTITY: &str = "--identity identity";
/// The file that [`Computer::write_medium`] writes.
pub const MEDIUM: &str = "attic.img";
/// The ID of the user and the group `nobody`.
const NOBODY: u32 = 65534;

/// The folder of a release, from a variable that `ci/parts/run` sets.
pub fn release(variable: &str) -> Result<PathBuf> {
    let folder = env::var_os(variable).map(PathBuf::from);
    folder.with_context(|| format!("{variable} is not set: run this test with ci/test"))
}

/// Serves a release on the loopback interface of this network.
pub fn serve(_network: &Network, folder: &Path) -> Result<Server> {
    Server::start(folder, Ipv4Addr::LOCALHOST.into())
}

/// A root file system with only the static tool and an age key, for a user without root.
#[derive(Debug)]
pub struct Computer {
    root: TempDir,
    /// The public half of the age key.
    recipient: String,
}

impl Computer {
    /// Downloads the tool.
    pub fn new(server: &Server) -> Result<Self> {
        let root = TempDir::new_in(artifact::target())?;
        let (tool, key) = (root.path().join("trilith"), root.path().join("identity"));
        let mut curl = Command::new("curl");
        curl.args(["--fail", "--silent", "--show-error", "--noproxy", "*", "--output"]).arg(&tool);
        run(curl.arg(format!("{}/{TOOL}", server.url())))?;
        run(Command::new("chmod").arg("a+rx").arg(&tool))?;
        #[expect(deprecated, reason = "operators have X25519 keys")]
        let identity = age::x25519::Identity::generate();
        fs::write(&key, identity.to_string().expose_secret())?;
        for path in [root.path(), key.as_path()] {
            chown(path, Some(NOBODY), Some(NOBODY))?;
        }
        Ok(Self { root, recipient: identity.to_public().to_string() })
    }

    /// The root folder, which is also the working directory of the commands.
    pub fn folder(&self) -> &Path {
        self.root.path()
    }

    /// `trilith LINE`, split at blanks. It has an hour, and gets /proc only if that folder exists.
    pub fn trilith(&self, line: &str) -> Command {
        let mut command = Command::new("/usr/bin/timeout");
        command.env_clear().args(["--foreground", "1h", "/usr/bin/unshare"]);
        if self.folder().join("proc").is_dir() {
            command.arg("--mount-proc");
        }
        command.arg("--root").arg(self.folder());
        command.args([format!("--setuid={NOBODY}"), format!("--setgid={NOBODY}")]);
        command.arg("/trilith").args(line.split(' '));
        command
    }

    /// Creates a cluster of one server, and writes a medium for it, in two commands. The tool contains the publisher's key.
    pub fn write_medium(&self, server: &Server) -> Result<()> {
        let (recipient, url) = (&self.recipient, server.url());
        let init = format!("cluster init attic --servers 1 --recipient {recipient}");
        let usb = format!("usb --discover --from {url} --output {MEDIUM} {IDENTITY}");
        [init, usb].iter().try_for_each(|line| run(&mut self.trilith(line)).map(drop))
    }
}
