//! Calls libvirt in a separate thread, one call at a time; another thread runs libvirt's event loop.
//!
//! A call blocks while the daemon does not answer. libvirt gives up a stopped daemon after three unanswered
//! keep-alives, but never one that has not accepted the connection yet. So callers wait no longer than [`LIMIT`]. The
//! thread continues to wait and accepts no other call until then; the end of the late call is an event.
//! [`Worker::detach`] leaves the thread to that call.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::{Instant, timeout};
use tracing::{info, warn};
use trilith_libvirt::{News, Session, turn_events};
use virt::connect::Connect;
use virt::error::{Error, ErrorNumber};

/// Timeout of a call. The daemon examines QEMU when it starts, and answers only afterwards.
const LIMIT: Duration = Duration::from_secs(10);

/// Seconds between two keep-alives on a silent connection, and how many may stay unanswered.
const KEEP_ALIVE: (i32, u32) = (5, 3);

/// A failed call of libvirt.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    #[error("no answer for {0} s")]
    Late(u64),
    #[error("{}", .0.message())]
    Refused(#[from] Error),
    #[error("cannot start a thread for libvirt")]
    Thread(#[source] io::Error),
    #[error("cannot run libvirt's event loop: {0}")]
    Deaf(String),
    #[error("the thread that calls libvirt has ended")]
    Ended,
}

type Call = Box<dyn FnOnce(&mut Line) + Send>;

/// The threads, started at the first call.
pub(in crate::system) struct Worker {
    uri: String,
    /// Timeout of a call.
    pub(in crate::system) limit: Duration,
    /// Whether events about VMs are logged, which one worker does for all.
    pub(in crate::system) logs: bool,
    calls: Option<mpsc::Sender<Call>>,
    news: Arc<Notify>,
    /// The last call: its start, and a channel that closes at its end.
    last: Option<(Instant, oneshot::Receiver<()>)>,
}

/// A call that continues without its [`Worker`].
pub(in crate::system) struct Detached(oneshot::Receiver<()>);

impl Detached {
    pub(in crate::system) fn lasts(&mut self) -> bool {
        self.0.try_recv() == Err(TryRecvError::Empty)
    }
}

/// The connection, owned by the thread.
struct Line {
    uri: String,
    logs: bool,
    standing: Option<Standing>,
    news: Arc<Notify>,
}

/// An established connection.
struct Standing {
    session: Session,
    /// Whether libvirt has reported the end of the connection.
    ended: Arc<AtomicBool>,
}

impl Worker {
    pub(in crate::system) fn new(uri: String) -> Self {
        Self { uri, limit: LIMIT, logs: true, calls: None, news: Arc::default(), last: None }
    }

    /// Notified when a VM changes, the connection ends, or a late call has ended.
    pub(in crate::system) fn news(&self) -> &Arc<Notify> {
        &self.news
    }

    /// Checks that no late call is still waiting for its answer. Such a call would keep the next one from starting.
    pub(in crate::system) fn is_free(&mut self) -> Result<(), CallError> {
        if let Some((since, over)) = &mut self.last
            && over.try_recv() == Err(TryRecvError::Empty)
        {
            return Err(CallError::Late(since.elapsed().as_secs()));
        }
        Ok(())
    }

    /// Gives up the thread and its connection, which end with the last call. The next call gets new ones.
    pub(in crate::system) fn detach(&mut self) -> Option<Detached> {
        self.calls = None;
        self.last.take().map(|(_, over)| Detached(over))
    }

    /// Calls libvirt. Cancel-safe: the thread completes a dropped call, as it does after a timeout.
    pub(in crate::system) async fn call<T: Send + 'static>(
        &mut self,
        call: impl FnOnce(&Connect) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, CallError> {
        self.is_free()?;
        let calls = self.calls()?;
        let (answer, answered) = oneshot::channel();
        // The other end is dropped at the end of the call, even after a panic.
        let (ends, over) = oneshot::channel();
        self.last = Some((Instant::now(), over));
        let work = move |line: &mut Line| {
            let result = line.connected().and_then(call);
            drop(ends);
            if answer.send(result).is_err() {
                line.news.notify_one();
            }
        };
        // A send error is ignored: if the thread has ended, `answered` reports it.
        let _sent = calls.send(Box::new(work));
        match timeout(self.limit, answered).await {
            Ok(Ok(result)) => Ok(result?),
            Ok(Err(_)) => {
                self.calls = None;
                Err(CallError::Ended)
            }
            Err(_) => Err(CallError::Late(self.limit.as_secs())),
        }
    }

    /// The channel to the thread, which is started if necessary.
    fn calls(&mut self) -> Result<mpsc::Sender<Call>, CallError> {
        turn_events().map_err(CallError::Deaf)?;
        if let Some(calls) = &self.calls {
            return Ok(calls.clone());
        }
        let (calls, taken) = mpsc::channel::<Call>();
        let (uri, news) = (self.uri.clone(), Arc::clone(&self.news));
        let mut line = Line { uri, logs: self.logs, standing: None, news };
        let work = move || taken.into_iter().for_each(|call| call(&mut line));
        let thread = thread::Builder::new().name("libvirt".into());
        thread.spawn(work).map_err(CallError::Thread)?;
        Ok(self.calls.insert(calls).clone())
    }
}

impl Line {
    /// The connection, opened again if the last one has ended.
    fn connected(&mut self) -> Result<&Connect, Error> {
        let stands = |standing: &Standing| !standing.ended.load(Ordering::Acquire);
        let standing = match self.standing.take().filter(stands) {
            Some(standing) => standing,
            None => self.open()?,
        };
        Ok(self.standing.insert(standing).session.connect())
    }

    fn open(&self) -> Result<Standing, Error> {
        let ended = Arc::new(AtomicBool::new(false));
        let (news, end, logs) = (Arc::clone(&self.news), Arc::clone(&ended), self.logs);
        let listener = move |heard| {
            match heard {
                News::Machine { name, what } if logs => {
                    info!(machine = name, "VM {name} {what}");
                }
                News::Machine { .. } | News::Secret => {}
                News::Closed(why) => {
                    warn!("the connection to libvirt has ended: {why}");
                    end.store(true, Ordering::Release);
                }
            }
            news.notify_one();
        };
        let session = Session::open(&self.uri, Box::new(listener))?;
        match session.connect().set_keep_alive(KEEP_ALIVE.0, KEEP_ALIVE.1) {
            // A driver without a remote end, such as the test driver, does not support keep-alives.
            Err(error) if error.code() != ErrorNumber::NoSupport => Err(error),
            Ok(_) | Err(_) => Ok(Standing { session, ended }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With libvirt's test driver.
    #[tokio::test]
    async fn a_detached_call_delays_no_other_and_its_end_is_an_event() {
        let mut worker = Worker::new("test:///default".into());
        worker.limit = Duration::from_millis(50);
        let (release, released) = mpsc::channel::<Result<(), Error>>();
        let late = worker.call(move |_| released.recv().unwrap()).await;
        assert!(matches!(late, Err(CallError::Late(_))) && worker.is_free().is_err());
        let mut call = worker.detach().unwrap();
        worker.limit = LIMIT;
        worker.call(Connect::get_lib_version).await.unwrap();
        assert!(call.lasts());
        release.send(Ok(())).unwrap();
        while call.lasts() {
            timeout(LIMIT, worker.news().notified()).await.unwrap();
        }
    }
}
