//! Starts other programs.

use std::ffi::OsString;
use std::io;
use std::process::{ExitStatus, Output, Stdio};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::process::Command;

use crate::{Boxed, current};

/// The end of a pipe from a program.
pub type Reader = Box<dyn AsyncRead + Send + Sync + Unpin>;
/// The end of a pipe to a program.
pub type Writer = Box<dyn AsyncWrite + Send + Sync + Unpin>;

/// A program that has not started yet. It gets pipes, and nothing of this process's environment.
#[derive(Clone)]
pub struct Program {
    /// Its file.
    pub path: &'static str,
    /// Its arguments, without its name.
    pub arguments: Vec<OsString>,
    /// Its variables, in addition to `LC_ALL=C`. They may be secret.
    pub environment: Vec<(&'static str, OsString)>,
}

/// A running program. It is killed when [`Self::end`] is dropped.
pub struct Child {
    /// Its process ID.
    pub id: u32,
    /// Its standard input.
    pub stdin: Writer,
    /// Its standard output.
    pub stdout: Reader,
    /// Its standard error.
    pub stderr: Reader,
    /// Waits for its end.
    pub end: Boxed<io::Result<ExitStatus>>,
}

impl Program {
    /// A program with these arguments.
    pub fn new(
        path: &'static str,
        arguments: impl IntoIterator<Item = impl Into<OsString>>,
    ) -> Self {
        let arguments = arguments.into_iter().map(Into::into).collect();
        Self { path, arguments, environment: Vec::new() }
    }

    /// Adds a variable.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: impl Into<OsString>) -> Self {
        self.environment.push((name, value.into()));
        self
    }

    /// Starts the program.
    #[expect(clippy::disallowed_methods, reason = "this function starts all programs")]
    pub fn start(self) -> io::Result<Child> {
        if let Some(process) = current() {
            return process.start(self);
        }
        let mut command = Command::new(self.path);
        command.args(self.arguments).env_clear().env("LC_ALL", "C").envs(self.environment);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.current_dir("/").kill_on_drop(true).spawn()?;
        let pipes = (child.id(), child.stdin.take(), child.stdout.take(), child.stderr.take());
        let (Some(id), Some(stdin), Some(stdout), Some(stderr)) = pipes else {
            return Err(io::ErrorKind::BrokenPipe.into());
        };
        let (stdin, stdout, stderr) = (Box::new(stdin), Box::new(stdout), Box::new(stderr));
        Ok(Child { id, stdin, stdout, stderr, end: Box::pin(async move { child.wait().await }) })
    }

    /// Runs the program with this input, and returns all of its output.
    pub async fn output(self, input: &[u8]) -> io::Result<Output> {
        let Child { id: _, mut stdin, stdout, stderr, end } = self.start()?;
        let write = async move {
            // An error here means that the program has ended: its exit status and its messages say why.
            let _ = stdin.write_all(input).await;
            Ok(())
        };
        let ((), stdout, stderr, status) = tokio::try_join!(write, all(stdout), all(stderr), end)?;
        Ok(Output { status, stdout, stderr })
    }
}

async fn all(mut pipe: Reader) -> io::Result<Vec<u8>> {
    let mut data = Vec::new();
    pipe.read_to_end(&mut data).await.map(|_| data)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_program_gets_its_input_and_only_its_own_variables() {
        let script = "/bin/cat; echo $HOME$ONE >&2; exit 3";
        let program = Program::new("/bin/sh", ["-c", script]).with("ONE", "1");
        let input = vec![b'x'; 1 << 20];
        let Output { status, stdout, stderr } = program.output(&input).await.unwrap();
        assert_eq!((status.code(), stdout == input, &stderr[..]), (Some(3), true, &b"1\n"[..]));
    }
}
