//! Prepares the programs that the controller starts.

use std::process::Stdio;

use tokio::process::Command;

/// A command without the controller's environment, and with pipes. Its process ends when it is dropped.
#[expect(clippy::disallowed_methods, reason = "this function starts the crate's only programs")]
pub(crate) fn program(path: &'static str) -> Command {
    let mut command = Command::new(path);
    command.env_clear().env("LC_ALL", "C").kill_on_drop(true);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}
