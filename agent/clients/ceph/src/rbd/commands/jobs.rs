//! Carries out jobs from the input, each in a thread of its own, and answers each at its end.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use trilith_protocol::volumes::Command;
use trilith_protocol::volumes::jobs::{Answers, Message, Request};

use super::order::Order;
use super::{carry_out, removes, with_progress};
use crate::pool::Pool;

/// The running jobs.
#[derive(Default)]
struct Running {
    /// The pool with the meter of each job, by its key.
    pools: Mutex<BTreeMap<String, Arc<Pool>>>,
    order: Order,
    /// The number of jobs that remove volumes.
    removals: AtomicUsize,
}

/// Carries out jobs until the input ends. The caller limits their number.
///
/// # Errors
/// The input cannot be read or parsed.
pub(crate) fn serve(pool: &Pool) -> io::Result<()> {
    let running = Running::default();
    send(&Message::Connected);
    with_progress(|| running.show(), || start_all(pool, &running))
}

fn start_all(pool: &Pool, running: &Running) -> io::Result<()> {
    thread::scope(|scope| {
        for line in io::stdin().lines() {
            let request: Request = serde_json::from_str(&line?)?;
            let key = request.key.clone();
            let job = move || running.run(pool, request);
            if let Err(error) = thread::Builder::new().spawn_scoped(scope, job) {
                send(&Message::Done(key, Err(format!("cannot start a thread: {error}"))));
            }
        }
        Ok(())
    })
}

impl Running {
    fn pools(&self) -> MutexGuard<'_, BTreeMap<String, Arc<Pool>>> {
        self.pools.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn show(&self) {
        for (key, pool) in self.pools().iter().filter(|(_, pool)| pool.meter.has_moved()) {
            send(&Message::Progress(key.clone(), pool.meter.percent()));
        }
    }

    fn run(&self, pool: &Pool, Request { key, commands }: Request) {
        let pool = Arc::new(pool.with_new_meter());
        self.pools().insert(key.clone(), Arc::clone(&pool));
        let answers = self.answers(&pool, &commands);
        self.pools().remove(&key);
        send(&Message::Done(key, answers));
    }

    fn answers(&self, pool: &Pool, commands: &[Command]) -> Answers {
        let is_removal = commands.iter().any(removes);
        self.removals.fetch_add(is_removal.into(), Ordering::SeqCst);
        let answer = |command| {
            let _turn = self.order.wait(command);
            carry_out(pool, command).inspect(|_| pool.meter.step())
        };
        let answers = commands.iter().map(answer).collect();
        // Only the last of concurrent removals finds the parents closed.
        if is_removal && self.removals.fetch_sub(1, Ordering::SeqCst) == 1 {
            let removed = pool.remove_unused_parents();
            removed.map_err(|error| format!("cannot list Ceph's trash: {error}"))?;
        }
        answers
    }
}

fn send(message: &Message) {
    // Plain values can always be serialised. If the caller is gone, the input ends as well.
    let _ = writeln!(io::stdout(), "{}", serde_json::to_string(message).unwrap_or_default());
}
