//! Starts programs: `trilith-rbd`, which changes volumes in Ceph, `trilith-rados`, which asks its monitors, and
//! `qemu-img`, which reads the formats of images.

use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use axum::body::Bytes;
use serde_json::{Deserializer, Value};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use trilith_cluster::vms::storage::PROGRAM;
use trilith_host::program::{Child, Program, Reader, Writer};
use trilith_host::task::spawn;
use trilith_host::{Boxed, fs};
use trilith_node::ceph::pools::answer::Reply;
use trilith_protocol::volumes::Command;
use trilith_protocol::volumes::groups::GroupCommand;
use trilith_types::vms::volumes;

use crate::permits::Permits;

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

/// Limits the programs that list snapshots or uploads. Every role can start them, and each has dozens of threads.
static LISTS: Permits = Permits(6);
/// The same for questions to the monitors.
static QUESTIONS: Permits = Permits(4);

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
    id: u32,
    end: Boxed<io::Result<ExitStatus>>,
    errors: JoinHandle<String>,
}

impl Running {
    /// Starts a program with an empty environment, and returns it with its input and its output.
    fn start(
        program: &'static str,
        arguments: &[&str],
    ) -> Result<(Self, Writer, Reader), ProgramError> {
        let child = Program::new(program, arguments.iter().copied()).start();
        let Child { id, stdin, stdout, stderr, end } =
            child.map_err(|source| ProgramError::Start { program, source })?;
        let errors = spawn(async move {
            let (mut said, mut errors) = (Vec::new(), stderr.take(LONGEST));
            // An incomplete message is better than none.
            let _ = errors.read_to_end(&mut said).await;
            discard(errors.into_inner()).await;
            String::from_utf8_lossy(&said).trim().to_owned()
        });
        Ok((Self { program, id, end, errors }, stdin, stdout))
    }

    /// Waits for the end of the program.
    async fn end(self) -> Result<(), ProgramError> {
        let program = self.program;
        let status = self.end.await;
        let status = status.map_err(|source| ProgramError::Talk { program, source })?;
        if status.success() {
            return Ok(());
        }
        let said = self.errors.await.unwrap_or_default();
        let said = if said.is_empty() { status.to_string() } else { said };
        Err(ProgramError::Failed { program, said, code: status.code() })
    }
}

/// Reads an output to its end: a program must not wait because nobody reads it.
async fn discard(mut output: Reader) {
    let _ = tokio::io::copy(&mut output, &mut tokio::io::sink()).await;
}

/// Carries out commands for volumes, several at the same time, and returns their answers.
///
/// # Errors
/// One of them is refused, or the program fails. The others may have been carried out.
pub(crate) async fn volumes(commands: &[Command]) -> Result<Vec<Value>, ProgramError> {
    let lists = commands.iter().all(|it| {
        matches!(it, Command::Group { command: GroupCommand::List, .. })
            || matches!(it, Command::List { prefix } if prefix == volumes::UPLOAD)
    });
    let _turn = if lists { Some(turn(&LISTS, LIMIT).await?) } else { None };
    let (running, input, output) = Running::start(PROGRAM, &[USER])?;
    let ((), answers) = tokio::try_join!(send(commands, input), receive(output))?;
    running.end().await?;
    if answers.len() < commands.len() {
        let said = "it has ended before it had carried out all commands".to_owned();
        return Err(ProgramError::Failed { program: PROGRAM, said, code: None });
    }
    answers.into_iter().map(answer).collect()
}

/// Waits until another program may start.
async fn turn(
    programs: &'static Permits,
    limit: Duration,
) -> Result<OwnedSemaphorePermit, ProgramError> {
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

/// Like [`monitors`], for several commands over one connection.
pub(crate) async fn replies(commands: &[Value]) -> Result<Vec<Reply>, ProgramError> {
    let _turn = turn(&QUESTIONS, MONITORS).await?;
    let commands: Vec<String> = commands.iter().map(Value::to_string).collect();
    let arguments: Vec<&str> =
        [USER].into_iter().chain(commands.iter().map(String::as_str)).collect();
    let text = timeout(MONITORS, output(RADOS, &arguments)).await;
    let text = text.map_err(|_| ProgramError::Late(MONITORS))??;
    text.lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
}

/// Writes the commands, and closes the input of the program.
async fn send(commands: &[Command], mut input: Writer) -> Result<(), ProgramError> {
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
    let counters = fs::read_to_string(format!("/proc/{process}/io")).ok()?;
    counters.lines().find_map(|line| line.strip_prefix("rchar: "))?.parse().ok()
}

/// The position up to which a volume has the upload with this key; `None`: it has no part of it.
pub(crate) async fn position(volume: &str, key: &str) -> Result<Option<u64>, ProgramError> {
    let text = timeout(LIMIT, output(PROGRAM, &[USER, "position", volume, key])).await;
    Ok(text.map_err(|_| ProgramError::Late(LIMIT))??.trim().parse().ok())
}

/// Writes the content of a volume.
pub(crate) struct Import {
    running: Running,
    input: Writer,
    /// Whether the program has not taken some bytes in time.
    is_late: bool,
}

impl Import {
    /// Creates a volume of this size, or begins to overwrite it.
    pub(crate) fn start(volume: &str, size: u64) -> Result<Self, ProgramError> {
        Self::with(&[USER, "import", volume, &size.to_string()])
    }

    /// Begins to write the extents of the upload with this key to a volume that exists.
    pub(crate) fn receive(volume: &str, key: &str) -> Result<Self, ProgramError> {
        Self::with(&[USER, "receive", volume, key])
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
        let (running, input, output) = Running::start(PROGRAM, arguments)?;
        spawn(discard(output));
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
    output: Reader,
}

impl Export {
    /// The most bytes in one piece.
    const PIECE: usize = 64 << 10;

    /// Begins to read a volume: as extents, or byte for byte.
    pub(crate) fn start(volume: &str, is_sparse: bool) -> Result<Self, ProgramError> {
        let task = if is_sparse { "send" } else { "export" };
        let (running, _, output) = Running::start(PROGRAM, &[USER, task, volume])?;
        Ok(Self { running, output })
    }

    /// Reads the next bytes; `None` at the end.
    pub(crate) async fn next(mut self) -> Result<Option<(Bytes, Self)>, ProgramError> {
        let mut piece = Vec::with_capacity(Self::PIECE);
        let read = timeout(LIMIT, self.output.read_buf(&mut piece)).await;
        let read = read.map_err(|_| ProgramError::Late(LIMIT))?;
        read.map_err(|source| ProgramError::Talk { program: PROGRAM, source })?;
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
    let (running, _, output) = Running::start(program, arguments)?;
    let process = running.id;
    let received = move || bytes_read(process).unwrap_or_default();
    let text = read_all(program, output, UPLOAD, received).await?;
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
            let (running, input, _) = Running::start("/bin/sleep", &["60"]).unwrap();
            let mut import = Import { running, input, is_late: false };
            assert_eq!(import.write(&Bytes::from(vec![0_u8; length])).await.is_ok(), fits);
            assert!(matches!(import.end().await, Err(ProgramError::Late(_))));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn no_further_program_starts_while_others_list_snapshots() {
        let _others = futures_util::future::join_all([&LISTS; 6].map(Permits::acquire)).await;
        let list = Command::Group { name: "vm-1".into(), command: GroupCommand::List };
        assert!(matches!(volumes(&[list]).await, Err(ProgramError::Busy)));
    }
}
