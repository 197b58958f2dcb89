//! Runs programs. No other module starts any; the agent prefers libraries and sockets to programs.

use std::ffi::OsStr;
use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;
use trilith_types::answers::{LONGEST, TooLong};

#[cfg(test)]
mod tests;

/// Timeout of a program. Shorter than the timeout of an adapter's call, so that the error names the program.
const LIMIT: Duration = Duration::from_secs(20);

/// The size of log output that is kept, from its end.
const TAIL: usize = 16 << 10;

/// How the output of a program is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Output {
    /// Log lines for people: only the end is kept.
    Log,
    /// An answer that is parsed: complete, or an error.
    Answer,
}

/// A failed run of a program.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExecError {
    #[error("cannot run {program}")]
    Start { program: String, source: io::Error },
    #[error("{program} failed ({status}){}", last(said))]
    Failed { program: String, status: ExitStatus, said: Vec<String> },
    #[error("{program} gave no answer within {} s{}", LIMIT.as_secs(), last(said))]
    Late { program: String, said: Vec<String> },
    #[error("{program}")]
    Long { program: String, source: TooLong },
}

/// Formats the last lines of a program's output for people.
fn last(said: &[String]) -> String {
    match &said[said.len().saturating_sub(5)..] {
        [] => String::new(),
        lines => format!(": {}", lines.join(" | ")),
    }
}

/// Runs a program, without input and in a clean environment, and returns the end of its output: for log lines, not for
/// answers that are parsed. The program is killed after the timeout, or when this call is dropped.
pub(crate) async fn run<A: AsRef<OsStr>>(program: &str, args: &[A]) -> Result<String, ExecError> {
    let mut command = command(program);
    command.args(args);
    finish(program, command, "", Output::Log).await
}

/// Runs a program in the same way and returns its whole output. More than [`LONGEST`] is an error.
pub(crate) async fn answer<A: AsRef<OsStr>>(
    program: &str,
    args: &[A],
) -> Result<String, ExecError> {
    let mut command = command(program);
    command.args(args);
    finish(program, command, "", Output::Answer).await
}

/// Like [`answer`], with this text as standard input, which other processes cannot read, unlike arguments.
pub(crate) async fn tell<A: AsRef<OsStr>>(
    program: &str,
    args: &[A],
    input: &str,
) -> Result<String, ExecError> {
    let mut command = command(program);
    command.args(args).stdin(Stdio::piped());
    finish(program, command, input, Output::Answer).await
}

/// A running program whose output is read line by line, without a timeout.
pub(crate) struct Talking {
    output: BufReader<ChildStdout>,
    /// Killed when this is dropped.
    child: Child,
}

/// Starts a program whose output is read line by line, without input and in a clean environment. Its standard error is
/// discarded.
pub(crate) fn listen<A: AsRef<OsStr>>(program: &str, args: &[A]) -> Result<Talking, ExecError> {
    let start = |source| ExecError::Start { program: program.into(), source };
    let mut command = command(program);
    let mut child = command.args(args).stderr(Stdio::null()).spawn().map_err(start)?;
    let output = child.stdout.take().ok_or_else(|| start(io::ErrorKind::BrokenPipe.into()))?;
    Ok(Talking { output: BufReader::new(output), child })
}

impl Talking {
    /// The program's process ID, while it runs.
    #[cfg(test)]
    pub(crate) fn id(&self) -> Option<u32> {
        self.child.id()
    }

    /// Reads the next line; `None` at the end.
    pub(crate) async fn line(&mut self) -> Option<String> {
        let mut line = Vec::new();
        if let Ok(1..) = self.output.read_until(b'\n', &mut line).await {
            return Some(String::from_utf8_lossy(line.trim_ascii_end()).into_owned());
        }
        let _ = self.child.wait().await;
        None
    }
}

async fn finish(
    program: &str,
    mut command: Command,
    input: &str,
    output: Output,
) -> Result<String, ExecError> {
    let start = |source| ExecError::Start { program: program.into(), source };
    let mut child = command.spawn().map_err(start)?;
    let (given, stdout, stderr) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let talk = async {
        let listen = (read(stdout, &mut out, output), tail(stderr, &mut err));
        tokio::join!(give(given, input), listen.0, listen.1, child.wait()).3
    };
    let ended = timeout(LIMIT, talk).await;
    if out.len() > LONGEST {
        return Err(ExecError::Long { program: program.into(), source: TooLong });
    }
    let said = || {
        let text = if err.trim_ascii().is_empty() { &out } else { &err };
        lines(&String::from_utf8_lossy(&text[text.len().saturating_sub(TAIL)..]))
    };
    let Ok(status) = ended else {
        return Err(ExecError::Late { program: program.into(), said: said() });
    };
    let status = status.map_err(start)?;
    if status.success() {
        return Ok(String::from_utf8_lossy_owned(out));
    }
    Err(ExecError::Failed { program: program.into(), status, said: said() })
}

#[expect(clippy::disallowed_methods, reason = "this is the one place")]
fn command(program: &str) -> Command {
    let mut command = Command::new(program);
    command
        .env_clear()
        .env("PATH", "/usr/sbin:/usr/bin")
        .env("LC_ALL", "C.UTF-8")
        .current_dir("/")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    command
}

/// Writes the input and closes it. A program that does not read it shows that by its exit status.
async fn give(stream: Option<impl AsyncWrite + Unpin>, text: &str) {
    if let Some(mut stream) = stream {
        let _ = stream.write_all(text.as_bytes()).await;
    }
}

/// Reads the output of a program. If an answer is too long, keeps one byte more than [`LONGEST`] and closes the stream.
async fn read(stream: Option<impl AsyncRead + Unpin>, kept: &mut Vec<u8>, output: Output) {
    let most = u64::try_from(LONGEST).unwrap_or(u64::MAX).saturating_add(1);
    match (stream, output) {
        (stream, Output::Log) => tail(stream, kept).await,
        // A read error is ignored: the exit status shows a failure.
        (Some(stream), Output::Answer) => drop(stream.take(most).read_to_end(kept).await),
        (None, Output::Answer) => {}
    }
}

/// Reads to the end and keeps only the last part, so that endless output costs no memory.
async fn tail(stream: Option<impl AsyncRead + Unpin>, kept: &mut Vec<u8>) {
    let Some(mut stream) = stream else { return };
    let mut chunk = vec![0; 4096];
    while let Ok(n @ 1..) = stream.read(&mut chunk).await {
        kept.extend_from_slice(&chunk[..n]);
        kept.drain(..kept.len().saturating_sub(TAIL));
    }
}

/// The lines that are not empty.
fn lines(text: &str) -> Vec<String> {
    text.lines().map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect()
}
