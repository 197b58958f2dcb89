//! Runs other programs. No other module of this crate does.

use std::io::{ErrorKind, Write as _};
use std::process::{Command, Output, Stdio};

use anyhow::{Context as _, Result, bail};

/// Runs a program and returns its standard output. Its standard error is that of this process.
///
/// # Errors
/// The program cannot be started, or fails.
#[expect(clippy::disallowed_methods, reason = "the only module that starts programs")]
pub fn output(program: &str, arguments: &[&str]) -> Result<String> {
    let mut command = Command::new(program);
    let command = command.args(arguments).stdin(Stdio::null()).stderr(Stdio::inherit());
    let output = command.output().with_context(|| format!("cannot start {program}"))?;
    printed(program, arguments, output)
}

/// The same as [`output`], with this text as input. Unlike arguments, the input cannot be read by other processes.
///
/// # Errors
/// The program cannot be started, or fails.
#[expect(clippy::disallowed_methods, reason = "the only module that starts programs")]
pub fn tell(program: &str, arguments: &[&str], input: &str) -> Result<String> {
    let failed = || format!("cannot start {program}");
    let mut command = Command::new(program);
    let command = command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.stderr(Stdio::inherit()).spawn().with_context(failed)?;
    // `take` closes the input at the end of the statement. A program that does not read its input reports by its exit
    // status whether that is an error.
    match child.stdin.take().map(|mut stdin| stdin.write_all(input.as_bytes())) {
        Some(Err(error)) if error.kind() != ErrorKind::BrokenPipe => return Err(error.into()),
        _ => {}
    }
    printed(program, arguments, child.wait_with_output().with_context(failed)?)
}

/// Runs a program that may fail: a failure gives `None`. Its standard error is dropped.
///
/// # Errors
/// The program cannot be started, or a signal ended it.
#[expect(clippy::disallowed_methods, reason = "the only module that starts programs")]
pub fn answer(program: &str, arguments: &[&str]) -> Result<Option<String>> {
    let mut command = Command::new(program);
    let command = command.args(arguments).stdin(Stdio::null()).stderr(Stdio::null());
    let output = command.output().with_context(|| format!("cannot start {program}"))?;
    match output.status.code() {
        Some(0) => printed(program, arguments, output).map(Some),
        Some(_) => Ok(None),
        None => bail!("{program} {}: {}", arguments.join(" "), output.status),
    }
}

fn printed(program: &str, arguments: &[&str], output: Output) -> Result<String> {
    if !output.status.success() {
        bail!("{program} {}: {}", arguments.join(" "), output.status);
    }
    Ok(String::from_utf8_lossy_owned(output.stdout))
}

/// Runs a program. Its output goes to that of this process.
///
/// # Errors
/// The program cannot be started, or fails.
#[expect(clippy::disallowed_methods, reason = "the only module that starts programs")]
pub fn run(program: &str, arguments: &[&str]) -> Result<()> {
    let mut command = Command::new(program);
    let status = command.args(arguments).stdin(Stdio::null()).status();
    let status = status.with_context(|| format!("cannot start {program}"))?;
    if !status.success() {
        bail!("{program} {}: {status}", arguments.join(" "));
    }
    Ok(())
}
