//! Starts programs: `trilith-rbd`, which changes volumes in Ceph, `trilith-rados`, which asks its monitors, and
//! `qemu-img`, which reads the formats of images.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use axum::body::Bytes;
use serde_json::{Deserializer, Value};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{self, Child, ChildStdin};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use trilith_core::cluster::vms::storage::{Command, GroupCommand, PROGRAM};
use trilith_core::node::ceph::pools::answer::Reply;

/// The Ceph client name that these programs use.
pub(crate) const USER: &str = "libvirt";
/// QEMU's program for images.
const QEMU_IMG: &str = "/usr/bin/qemu-img";
/// The program that asks the monitors.
const RADOS: &str = "/usr/lib/trilith/trilith-rados";
/// Time limit of a question to the monitors.
const MONITORS: Duration = Duration::from_secs(10);
/// The longest time without progress of commands for volumes. Without a quorum of monitors, librados would wait for ever.
const LIMIT: Duration = Duration::from_mins(2);
/// The same for uploads. `qemu-img` reports only each percent of a conversion, and nothing during a check, so its
/// reads count as progress too.
const UPLOAD: Duration = Duration::from_hours(1);
/// The bytes that a program without output must read within its time limit. An idle connection to Ceph receives fewer.
const LEAST: u64 = 4 << 20;
/// Maximum length of an error message, in bytes.
const LONGEST: u64 = 4096;

/// Limits the programs that list snapshots. Every role can start them, and each has dozens of threads.
static LISTS: Semaphore = Semaphore::const_new(6);
/// The same for questions to the monitors.
static QUESTIONS: Semaphore = Semaphore::const_new(4);

/// Why a program did not do its work.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProgramError {
    #[error("cannot start {program}: {source}")]
    Start { program: &'static str, source: io::Error },
    #[error("cannot exchange data with {program}: {source}")]
    Talk { program: &'static str, source: io::Error },
    #[error("{program} failed: {said}")]
    Failed { program: &'static str, said: String, code: Option<i32> },
    #[error("Ceph does not answer within {} s", .0.as_secs())]
    Late(Duration),
    #[error("too many other requests are waiting for Ceph: try again later")]
    Busy,
    #[error("cannot parse the answer of Ceph: {0}")]
    Form(#[from] serde_json::Error),
    #[error("Ceph refuses: {0}")]
    Refused(String),
}

/// A running program. It is killed when this value is dropped.
struct Running {
    program: &'static str,
    child: Child,
    errors: JoinHandle<String>,
}

impl Running {
    /// Starts a program with an empty environment. Its output is read only if `output` says so.
    #[expect(clippy::disallowed_methods, reason = "this function starts all programs of the crate")]
    fn start(
        program: &'static str,
        arguments: &[&str],
        output: Stdio,
    ) -> Result<Self, ProgramError> {
        let mut command = process::Command::new(program);
        command.args(arguments).env_clear().env("LC_ALL", "C").current_dir("/");
        command.stdin(Stdio::piped()).stdout(output).stderr(Stdio::piped()).kill_on_drop(true);
        let mut child =
            command.spawn().map_err(|source| ProgramError::Start { program, source })?;
        let errors = child.stderr.take();
        let errors = tokio::spawn(async move {
            let Some(errors) = errors else { return String::new() };
            let (mut said, mut errors) = (Vec::new(), errors.take(LONGEST));
            // An incomplete message is better than none.
            let _ = errors.read_to_end(&mut said).await;
            // The program must not wait because nobody reads the rest.
            let _ = tokio::io::copy(&mut errors.into_inner(), &mut tokio::io::sink()).await;
            String::from_utf8_lossy(&said).trim().to_owned()
        });
        Ok(Self { program, child, errors })
    }

    /// Waits for the end of the program.
    async fn end(mut self) -> Result<(), ProgramError> {
        let program = self.program;
        let status = self.child.wait().await;
        let status = status.map_err(|source| ProgramError::Talk { program, source })?;
        if status.success() {
            return Ok(());
        }
        let said = self.errors.await.unwrap_or_default();
        let said = if said.is_empty() { status.to_string() } else { said };
        Err(ProgramError::Failed { program, said, code: status.code() })
    }
}

/// Carries out commands for volumes, several at the same time, and returns their answers.
///
/// # Errors
/// One of them is refused, or the program fails. The others may have been carried out.
pub(crate) async fn volumes(commands: &[Command]) -> Result<Vec<Value>, ProgramError> {
    let lists =
        commands.iter().all(|it| matches!(it, Command::Group { command: GroupCommand::List, .. }));
    let _turn = if lists { Some(turn(&LISTS, LIMIT).await?) } else { None };
    let mut running = Running::start(PROGRAM, &[USER], Stdio::piped())?;
    let (input, output) = (running.child.stdin.take(), running.child.stdout.take());
    let answers = match (input, output) {
        (Some(input), Some(output)) => tokio::try_join!(send(commands, input), receive(output))?.1,
        _ => Vec::new(),
    };
    running.end().await?;
    if answers.len() < commands.len() {
        let said = "it has ended before it had carried out all commands".to_owned();
        return Err(ProgramError::Failed { program: PROGRAM, said, code: None });
    }
    answers.into_iter().map(answer).collect()
}

/// Waits until another program may start.
async fn turn(programs: &Semaphore, limit: Duration) -> Result<SemaphorePermit<'_>, ProgramError> {
    timeout(limit, programs.acquire()).await.ok().and_then(Result::ok).ok_or(ProgramError::Busy)
}

fn answer(reply: Reply) -> Result<Value, ProgramError> {
    match reply {
        Reply::Answer(answer) => Ok(answer),
        Reply::Refusal(reason) => Err(ProgramError::Refused(reason)),
    }
}

/// Sends a command in JSON to the monitors, and returns their answer.
pub(crate) async fn monitors(command: &str) -> Result<Value, ProgramError> {
    let _turn = turn(&QUESTIONS, MONITORS).await?;
    let text = timeout(MONITORS, output(RADOS, &[USER, command])).await;
    answer(serde_json::from_str(&text.map_err(|_| ProgramError::Late(MONITORS))??)?)
}

/// Writes the commands, and closes the input of the program.
async fn send(commands: &[Command], mut input: ChildStdin) -> Result<(), ProgramError> {
    for command in commands {
        let mut line = serde_json::to_vec(command)?;
        line.push(b'\n');
        // A program that has ended gives no more answers, and its error message has the reason.
        if input.write_all(&line).await.is_err() {
            break;
        }
    }
    Ok(())
}

/// Reads the answers until the program ends. During long commands, it writes spaces as long as they make progress.
async fn receive(output: impl AsyncRead + Unpin) -> Result<Vec<Reply>, ProgramError> {
    let text = read_all(PROGRAM, output, LIMIT, || 0).await?;
    let replies: Result<Vec<Reply>, _> = Deserializer::from_slice(&text).into_iter().collect();
    Ok(replies?)
}

/// Reads the whole output of a program, which may pause for at most `limit`, unless its count of `received` bytes grows.
async fn read_all(
    program: &'static str,
    mut output: impl AsyncRead + Unpin,
    limit: Duration,
    received: impl Fn() -> u64,
) -> Result<Vec<u8>, ProgramError> {
    let (mut text, mut before) = (Vec::new(), 0);
    loop {
        let read = timeout(limit, output.read_buf(&mut text)).await;
        let now = received();
        match read {
            Ok(Ok(0)) => return Ok(text),
            Ok(Err(source)) => return Err(ProgramError::Talk { program, source }),
            Err(_) if now < before + LEAST => return Err(ProgramError::Late(limit)),
            _ => before = now,
        }
    }
}

/// The bytes that a process has read from files and sockets.
fn bytes_read(process: u32) -> Option<u64> {
    let counters = std::fs::read_to_string(format!("/proc/{process}/io")).ok()?;
    counters.lines().find_map(|line| line.strip_prefix("rchar: "))?.parse().ok()
}

/// Writes the content of a volume.
pub(crate) struct Import {
    running: Running,
    input: ChildStdin,
    /// Whether the program has not taken some bytes in time.
    is_late: bool,
}

impl Import {
    /// Creates a volume of this size, or begins to overwrite it.
    pub(crate) fn start(volume: &str, size: u64) -> Result<Self, ProgramError> {
        Self::with(&[USER, "import", volume, &size.to_string()])
    }

    /// Begins to apply an export of Ceph, which leads from the snapshot `base` or from no data to another snapshot.
    pub(crate) fn patch(
        volume: &str,
        snapshot: &str,
        base: Option<&str>,
    ) -> Result<Self, ProgramError> {
        Self::with(&[&[USER, "patch", volume, snapshot], base.as_slice()].concat())
    }

    fn with(arguments: &[&str]) -> Result<Self, ProgramError> {
        let mut running = Running::start(PROGRAM, arguments, Stdio::null())?;
        let Some(input) = running.child.stdin.take() else {
            let source = io::ErrorKind::BrokenPipe.into();
            return Err(ProgramError::Talk { program: PROGRAM, source });
        };
        Ok(Self { running, input, is_late: false })
    }

    /// Writes the next bytes. After an error, [`Self::end`] returns the reason.
    pub(crate) async fn write(&mut self, data: &Bytes) -> io::Result<()> {
        let written = timeout(UPLOAD, self.input.write_all(data)).await;
        self.is_late |= written.is_err();
        written?
    }

    /// Waits until all bytes are stored.
    pub(crate) async fn end(self) -> Result<(), ProgramError> {
        let Self { running, input, is_late } = self;
        if is_late {
            // The program would take the end of its input for the end of the file.
            return Err(ProgramError::Late(UPLOAD));
        }
        drop(input);
        timeout(UPLOAD, running.end()).await.map_err(|_| ProgramError::Late(UPLOAD))?
    }
}

/// Reads the content of a volume.
pub(crate) struct Export {
    running: Running,
}

impl Export {
    /// The most bytes in one piece.
    const PIECE: usize = 64 << 10;

    /// Begins to read a volume.
    pub(crate) fn start(volume: &str) -> Result<Self, ProgramError> {
        Ok(Self { running: Running::start(PROGRAM, &[USER, "export", volume], Stdio::piped())? })
    }

    /// Reads the next bytes; `None` at the end.
    pub(crate) async fn next(mut self) -> Result<Option<(Bytes, Self)>, ProgramError> {
        let mut piece = Vec::with_capacity(Self::PIECE);
        if let Some(output) = &mut self.running.child.stdout {
            let read = timeout(LIMIT, output.read_buf(&mut piece)).await;
            let read = read.map_err(|_| ProgramError::Late(LIMIT))?;
            read.map_err(|source| ProgramError::Talk { program: PROGRAM, source })?;
        }
        if piece.is_empty() {
            return self.running.end().await.map(|()| None);
        }
        Ok(Some((piece.into(), self)))
    }
}

/// Runs `qemu-img` and returns its output.
pub(crate) async fn qemu_img(arguments: &[&str]) -> Result<String, ProgramError> {
    let mut arguments = arguments.to_vec();
    if arguments.first() == Some(&"convert") {
        // Prints the progress.
        arguments.insert(1, "-p");
    }
    output(QEMU_IMG, &arguments).await
}

/// Runs a program without input, and returns its output.
async fn output(program: &'static str, arguments: &[&str]) -> Result<String, ProgramError> {
    let mut running = Running::start(program, arguments, Stdio::piped())?;
    drop(running.child.stdin.take());
    let process = running.child.id();
    let received = move || process.and_then(bytes_read).unwrap_or_default();
    let text = match running.child.stdout.take() {
        Some(output) => read_all(program, output, UPLOAD, received).await?,
        None => Vec::new(),
    };
    running.end().await?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn work_slowly(mut output: tokio::io::DuplexStream) {
        for text in [" ", " ", " ", "{\"answer\":1}\n", " "] {
            tokio::time::sleep(LIMIT / 2).await;
            output.write_all(text.as_bytes()).await.unwrap();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_time_without_progress_is_limited() {
        let (program, output) = tokio::io::duplex(64);
        tokio::spawn(work_slowly(program));
        assert_eq!(receive(output).await.unwrap(), [Reply::Answer(1.into())]);
        let (_silent, output) = tokio::io::duplex(64);
        assert!(matches!(receive(output).await, Err(ProgramError::Late(_))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_program_without_output_continues_while_it_reads() {
        use futures_util::FutureExt as _;
        for (per_second, ends) in [(1 << 20, true), (100, false)] {
            let ((program, output), begin) = (tokio::io::duplex(64), tokio::time::Instant::now());
            tokio::spawn(tokio::time::sleep(UPLOAD * 5).map(|()| drop(program)));
            let received = || begin.elapsed().as_secs() * per_second;
            assert_eq!(read_all(QEMU_IMG, output, UPLOAD, received).await.is_ok(), ends);
        }
        assert!(bytes_read(std::process::id()).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn an_import_ends_if_its_program_is_stuck() {
        for (length, fits) in [(0, true), (4 << 20, false)] {
            let mut running = Running::start("/bin/sleep", &["60"], Stdio::null()).unwrap();
            let input = running.child.stdin.take().unwrap();
            let mut import = Import { running, input, is_late: false };
            assert_eq!(import.write(&Bytes::from(vec![0_u8; length])).await.is_ok(), fits);
            assert!(matches!(import.end().await, Err(ProgramError::Late(_))));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn no_further_program_starts_while_others_list_snapshots() {
        let _others = LISTS.acquire_many(6).await.unwrap();
        let list = Command::Group { name: "vm-1".into(), command: GroupCommand::List };
        assert!(matches!(volumes(&[list]).await, Err(ProgramError::Busy)));
    }
}
