//! A process of `trilith-rbd` that carries out [`Jobs`]. It starts with the first job, and ends with the last.

use std::future::pending;
use std::time::Duration;
use std::{io, mem};

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use trilith_cluster::vms::storage::PROGRAM;
use trilith_cluster::vms::storage::jobs::{Jobs, STALLED};
use trilith_host::program::{Child, Program, Reader};
use trilith_host::task::JoinSet;
use trilith_protocol::volumes::jobs::{Answers, Message, Request};

use crate::ceph::CephError;

/// The Ceph client that can change volumes.
const USER: &str = "libvirt";
/// The time limit for the connection to the monitors.
const CONNECT: Duration = Duration::from_mins(1);
/// The length of the program's last message that is kept, in bytes.
const SAID: usize = 1000;

/// News about a job.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// It has ended.
    Done(Answers),
    /// It has no result yet, for this reason. It continues, or can start again after a pause.
    Delayed(String),
    /// It has not begun, because this node has no connection to Ceph.
    Unreachable(String),
}

/// The jobs with their process, which ends with this value.
pub(super) struct Worker<T> {
    pub(super) jobs: Jobs<T>,
    /// The time without [`Self::confirm`] after which the process ends, whatever the caller waits for.
    pub(super) lease: Option<Duration>,
    /// The program and its arguments.
    command: (&'static str, [&'static str; 2]),
    process: Option<Process>,
    news: Vec<(T, Outcome)>,
    clock: Instant,
}

/// A message of the process, or the reason of its end.
type Event = Result<Message, CephError>;

struct Process {
    requests: UnboundedSender<Request>,
    events: UnboundedReceiver<Event>,
    /// Its start, until it has reached the monitors.
    connects: Option<Instant>,
    confirmations: watch::Sender<()>,
    _task: JoinSet<()>,
}

impl<T: Clone> Worker<T> {
    /// A worker for this number of jobs at the same time.
    pub(super) fn new(slots: usize) -> Self {
        let (jobs, command) = (Jobs::new(slots), (PROGRAM, [USER, "jobs"]));
        Self { jobs, lease: None, command, process: None, news: Vec::new(), clock: Instant::now() }
    }

    /// Whether a job can start now.
    pub(super) fn admits(&self, key: &str) -> bool {
        self.jobs.admits(key, self.clock.elapsed())
    }

    /// Starts a job, which may be interrupted after `patience` without progress.
    pub(super) fn start(&mut self, job: T, request: Request, patience: Duration) {
        self.jobs.start(request.key.clone(), job, patience, self.clock.elapsed());
        let process = self.process.get_or_insert_with(|| Process::start(self.command, self.lease));
        // If the process has ended, its last event interrupts this job too.
        let _ = process.requests.send(request);
    }

    /// Renews the lease of the process.
    pub(super) fn confirm(&self) {
        if let Some(process) = &self.process {
            process.confirmations.send_replace(());
        }
    }

    /// Reports a job that cannot start.
    pub(super) fn refuse(&mut self, job: T, reason: String) {
        self.news.push((job, Outcome::Done(Err(reason))));
    }

    /// Waits until another job has ended. Cancel-safe.
    pub(super) async fn finished(&mut self) {
        let known = self.news.len();
        while self.news.len() == known {
            let Some(process) = &mut self.process else { return pending().await };
            let Some(event) = process.events.recv().await else { return pending().await };
            self.note(event);
        }
    }

    /// Returns the news since the last call, and applies the time limits. To be called every few seconds.
    pub(super) fn news(&mut self) -> Vec<(T, Outcome)> {
        while let Some(event) = self.process.as_mut().and_then(|it| it.events.try_recv().ok()) {
            self.note(event);
        }
        let now = self.clock.elapsed();
        match self.connects() {
            Some(since) if since.elapsed() >= CONNECT => self.note(Err(CephError::Late(CONNECT))),
            Some(_) => {}
            None => {
                let stalled = self.jobs.stalled(now).into_iter();
                self.news.extend(stalled.map(|job| (job, Outcome::Delayed(STALLED.into()))));
                if self.jobs.is_over(now) {
                    self.interrupt();
                }
            }
        }
        mem::take(&mut self.news)
    }

    /// Ends the process, and returns its jobs.
    pub(super) fn interrupt(&mut self) -> Vec<T> {
        self.process = None;
        self.jobs.interrupt(self.clock.elapsed())
    }

    fn connects(&self) -> Option<Instant> {
        self.process.as_ref()?.connects
    }

    fn note(&mut self, event: Event) {
        match event {
            Ok(message) => {
                if let Some(process) = &mut self.process {
                    process.connects = None;
                }
                let ended = self.jobs.note(message, self.clock.elapsed());
                self.news.extend(ended.map(|(job, answers)| (job, Outcome::Done(answers))));
            }
            Err(error) => {
                let outcome =
                    if self.connects().is_some() { Outcome::Unreachable } else { Outcome::Delayed };
                let jobs = self.interrupt().into_iter();
                self.news.extend(jobs.map(|job| (job, outcome(error.to_string()))));
            }
        }
    }
}

impl Process {
    fn start(
        (path, arguments): (&'static str, [&'static str; 2]),
        lease: Option<Duration>,
    ) -> Self {
        let (confirmations, confirmed) = watch::channel(());
        let ((requests, input), (output, events)) = (unbounded_channel(), unbounded_channel());
        let mut task = JoinSet::new();
        task.spawn(async move {
            let unstarted = |source| CephError::Start { program: path, source };
            // Cancelling the talk kills the process.
            let error = tokio::select! {
                said = talk(Program::new(path, arguments), input, &output) => said.map_or_else(unstarted, CephError::Failed),
                () = expired(lease, confirmed) => CephError::Unconfirmed,
            };
            // The receiver ends together with this task.
            let _ = output.send(Err(error));
        });
        Self { requests, events, connects: Some(Instant::now()), confirmations, _task: task }
    }
}

/// Waits until there was no confirmation for the length of the lease.
async fn expired(lease: Option<Duration>, mut confirmed: watch::Receiver<()>) {
    let Some(lease) = lease else { return pending().await };
    while matches!(timeout(lease, confirmed.changed()).await, Ok(Ok(()))) {}
}

/// Passes requests and messages on. If the program ends by itself, this returns the reason.
async fn talk(
    program: Program,
    mut requests: UnboundedReceiver<Request>,
    events: &UnboundedSender<Event>,
) -> io::Result<String> {
    let Child { id: _, stdin: mut input, stdout: output, stderr: errors, end } = program.start()?;
    let write = async {
        while let Some(request) = requests.recv().await {
            let line = serde_json::to_string(&request)? + "\n";
            // An error here means that the program has ended: its exit status and its messages say why.
            let _ = input.write_all(line.as_bytes()).await;
        }
        pending().await
    };
    let read = async {
        let mut lines = BufReader::new(output).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            let _ = events.send(serde_json::from_str(&line).map_err(CephError::Form));
        }
    };
    let end = async {
        let ((), said, status) = tokio::join!(read, last_line(errors), end);
        Ok(format!("{said} ({})", status?))
    };
    tokio::select! {
        ended = write => ended,
        ended = end => ended,
    }
}

async fn last_line(errors: Reader) -> String {
    let (mut lines, mut last) = (BufReader::new(errors).split(b'\n'), b"it has ended".to_vec());
    while let Ok(Some(line)) = lines.next_segment().await {
        last = line;
    }
    last.truncate(SAID);
    String::from_utf8_lossy_owned(last)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    /// The first news of the jobs `a` and `b`, which have no patience, from a script in place of the program.
    async fn news(script: &'static str) -> Vec<(char, Outcome)> {
        let mut worker = Worker { command: ("/bin/sh", ["-c", script]), ..Worker::new(2) };
        for key in ['a', 'b'] {
            worker.start(key, Request { key: key.into(), commands: Vec::new() }, Duration::ZERO);
        }
        worker.finished().await;
        let news = worker.news();
        assert!(worker.process.is_none());
        news
    }

    #[tokio::test]
    async fn a_stuck_job_costs_neither_other_answers_nor_the_lock() {
        let script =
            r#"echo '"connected"'; read a; read b; echo '{"done":["b",{"Ok":[0]}]}'; read c"#;
        let expected =
            [('b', Outcome::Done(Ok(vec![0.into()]))), ('a', Outcome::Delayed(STALLED.into()))];
        assert_eq!(news(script).await, expected);
    }

    #[tokio::test]
    async fn a_process_ends_with_its_lease() {
        let (command, lease) =
            (("/bin/sh", ["-c", "read a; read b"]), Some(Duration::from_millis(50)));
        let mut worker = Worker { lease, command, ..Worker::new(2) };
        worker.start('a', Request { key: "a".into(), commands: Vec::new() }, CONNECT);
        timeout(CONNECT, worker.finished()).await.unwrap();
        assert_eq!(
            worker.news(),
            [('a', Outcome::Unreachable(CephError::Unconfirmed.to_string()))]
        );
    }

    #[tokio::test]
    async fn ceph_is_unreachable_only_if_the_program_has_not_connected() {
        let early = news("echo no monitors >&2; exit 69").await;
        assert_matches!(&early[1].1, Outcome::Unreachable(why) if why.contains("no monitors"));
        let late = news(r#"echo '"connected"'; exit 1"#).await;
        assert_matches!(late[1].1, Outcome::Delayed(_));
    }
}
