//! The dump of all databases, from the Postgres of this node, which may be a replica.

use std::io::{self, Read};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result};
use trilith_node::render::patroni::{PROGRAMS, RUNTIME};

/// The name of the dump in a backup.
pub(crate) const PART: &str = "postgres.sql";

/// The output of `pg_dumpall`. If the program fails, its end is an error.
pub(crate) struct Dump(Child);

impl Dump {
    /// Starts the program as the user `postgres`.
    pub(crate) fn start(port: u16) -> Result<Self> {
        let user = crate::target::user("postgres")?;
        #[expect(clippy::disallowed_methods, reason = "the only program of this crate")]
        let mut command = Command::new(format!("{PROGRAMS}/pg_dumpall"));
        command.args(["--host", RUNTIME, "--port", &port.to_string(), "--lock-wait-timeout=10min"]);
        command.env_clear().uid(user.uid.as_raw()).gid(user.gid.as_raw());
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .map(Self)
            .context("cannot start pg_dumpall")
    }
}

impl Read for Dump {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.0.stdout.as_mut().map_or(Ok(0), |output| output.read(buffer))? {
            0 if !self.0.wait()?.success() => {
                Err(io::Error::other("pg_dumpall has failed: see the journal of trilith-backup@*"))
            }
            length => Ok(length),
        }
    }
}
