//! Runs other programs. Their output goes to a log, and an error contains the end of it.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};

use anyhow::{Context, Error, Result, bail};

use crate::progress;

/// Number of output lines of a failed program that the error repeats.
const TAIL: usize = 25;

/// Runs a program and waits for its end. All output goes to `log`. Lines that begin with one of `shown` also appear on
/// standard error, as a sign of progress.
///
/// # Errors
/// The program cannot be started or fails. The error has the command and the end of the log.
pub fn run(command: &mut Command, log: &Path, shown: &[&str]) -> Result<()> {
    let name = line(command);
    if let Some(folder) = log.parent() {
        fs::create_dir_all(folder)
            .with_context(|| format!("cannot create {}", folder.display()))?;
    }
    let mut file = File::create(log).with_context(|| format!("cannot write {}", log.display()))?;
    writeln!(file, "+ {name}")?;
    let (reader, writer) = io::pipe().context("cannot create a pipe")?;
    command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
    let mut child = command.spawn().with_context(|| format!("cannot start {name}"))?;
    // The command holds our ends of the pipe. Close them, or the reader would never see the end of the output.
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let copied = copy(BufReader::new(reader), &mut file, shown);
    let status = child.wait().with_context(|| format!("cannot wait for {name}"))?;
    let tail = copied.with_context(|| format!("cannot read the output of {name}"))?;
    let end = format!("complete output in {}, which ends:\n{tail}", log.display());
    check(status, &name, &end)
}

/// Runs a program and returns its standard output.
///
/// # Errors
/// The program cannot be started, fails, or writes output that is not UTF-8.
pub fn output(command: &mut Command) -> Result<String> {
    let name = line(command);
    let output =
        command.stdin(Stdio::null()).output().with_context(|| format!("cannot start {name}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    let skip = errors.lines().count().saturating_sub(TAIL);
    check(output.status, &name, &errors.lines().skip(skip).collect::<Vec<_>>().join("\n"))?;
    String::from_utf8(output.stdout).with_context(|| format!("the output of {name} is not UTF-8"))
}

/// Replaces this program by another one, which keeps the terminal and determines the exit code. Returns only if that
/// fails.
pub fn become_program(command: &mut Command) -> Error {
    let name = line(command);
    Error::new(command.exec()).context(format!("cannot start {name}"))
}

fn check(status: ExitStatus, name: &str, output: &str) -> Result<()> {
    if status.success() {
        return Ok(());
    }
    // "exit status: 1", or "signal: 9 (SIGKILL)".
    let status = status.to_string().replacen(": ", " ", 1);
    bail!("{name} failed ({status}): {output}")
}

/// Copies the output to the log line by line. Returns the last lines.
fn copy(mut from: impl BufRead, log: &mut impl Write, shown: &[&str]) -> io::Result<String> {
    let mut tail = std::collections::VecDeque::with_capacity(TAIL);
    let mut line = Vec::new();
    while from.read_until(b'\n', &mut line)? > 0 {
        log.write_all(&line)?;
        let text = String::from_utf8_lossy(&line).trim_end().to_owned();
        if shown.iter().any(|start| text.trim_start().starts_with(start)) {
            progress::detail(text.trim_start());
        }
        if tail.len() == TAIL {
            tail.pop_front();
        }
        tail.push_back(text);
        line.clear();
    }
    Ok(Vec::from(tail).join("\n"))
}

/// Formats the command as typed in a shell, without the wrapper that runs it in the tools tree.
fn line(command: &Command) -> String {
    let words: Vec<_> = std::iter::once(command.get_program()).chain(command.get_args()).collect();
    // In the tools tree, the command follows after bwrap's `--`.
    let inner = words.iter().position(|word| *word == "--").map_or(0, |at| at + 1);
    words[inner..].iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" ")
}

/// Quotes a word for a shell if necessary.
pub fn quoted(word: &OsStr) -> String {
    let text = word.to_string_lossy();
    let plain = |c: char| c.is_alphanumeric() || "/._-+:@%,=".contains(c);
    if !text.is_empty() && text.chars().all(plain) {
        text.into_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_has_the_command_and_the_end_of_its_output() {
        let log = std::env::temp_dir().join(format!("trilith-exec-{}", std::process::id()));
        let mut command = Command::new("sh");
        command.args(["-c", "echo out; echo err >&2; exit 3"]);
        let error = format!("{:#}", run(&mut command, &log, &[]).unwrap_err());
        let kept = fs::read_to_string(&log).unwrap();
        fs::remove_file(&log).unwrap();
        assert!(error.contains("exit status 3"), "{error}");
        assert!(error.ends_with(":\nout\nerr"), "{error}");
        assert!(error.contains("sh -c 'echo out; "), "{error}");
        assert!(kept.ends_with("out\nerr\n"), "{kept}");
    }

    #[test]
    fn output_returns_standard_output_only() {
        let mut command = Command::new("sh");
        command.args(["-c", "echo out; echo err >&2"]);
        assert_eq!(output(&mut command).unwrap(), "out\n");
    }
}
