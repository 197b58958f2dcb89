//! Starts other programs.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tokio::process::Command;
use tokio::time::timeout;

const LIMIT: Duration = Duration::from_secs(10);

/// A command without the monitor's environment. Its process ends when it is dropped.
#[expect(clippy::disallowed_methods, reason = "this function starts the crate's only programs")]
pub(crate) fn program(path: &str) -> Command {
    let mut command = Command::new(path);
    command
        .env_clear()
        .env("LC_ALL", "C")
        .kill_on_drop(true)
        .stdin(Stdio::null())
        .stdout(Stdio::piped());
    command
}

/// Runs a command, and returns its output.
pub(crate) async fn output(command: &mut Command) -> Result<String> {
    let name = command.as_std().get_program().display().to_string();
    let output = timeout(LIMIT, command.output())
        .await
        .ok()
        .with_context(|| format!("{name} has not ended in time"))?;
    let output = output.with_context(|| format!("cannot start {name}"))?;
    ensure!(
        output.status.success(),
        "{name} has failed: {}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy_owned(output.stdout))
}
