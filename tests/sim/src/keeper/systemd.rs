//! The keeper's unit, with the times in its file: the pauses before restarts, the watchdog, and the orderly stop.

use std::future::pending;
use std::time::Duration;

use anyhow::Result;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use trilith_keeper::Sink;
use trilith_types::names::NodeId;

use super::{Simulated, UNIT, server};
use crate::world::process::Process;
use crate::world::{State, world};

const FILE: &str =
    include_str!("../../../../overlays/rootfs/usr/lib/systemd/system/trilith-keeper.service");

/// The unit in one boot.
#[derive(Default)]
struct Service {
    starts: State<u32>,
    /// Whether it must stop. Only a running keeper has receivers.
    must_stop: watch::Sender<bool>,
}

fn value(key: &str) -> &'static str {
    FILE.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('=')).unwrap_or_default()
}

/// A time in the unit's file; zero: it is missing.
pub(super) fn setting(key: &str) -> Duration {
    let millis = |(unit, factor): (&str, u64)| {
        Some(value(key).strip_suffix(unit)?.parse::<u64>().ok()? * factor)
    };
    let units = [("ms", 1), ("s", 1000), ("min", 60_000)];
    Duration::from_millis(units.into_iter().find_map(millis).unwrap_or_default())
}

/// The pause before a restart, after so many earlier ones in this boot. It grows exponentially up to its limit.
pub(super) fn pause(earlier: u32) -> Duration {
    let (first, last) = (setting("RestartSec"), setting("RestartMaxDelaySec"));
    let Ok(steps @ 1..) = value("RestartSteps").parse::<u32>() else { return first };
    let share = f64::from(earlier.min(steps)) / f64::from(steps);
    first.mul_f64(last.div_duration_f64(first).powf(share))
}

/// Runs the real keeper, unless its unit is stopped.
pub(super) async fn run() -> Result<()> {
    let service = server().model::<Service>();
    let starts = service.starts.with(|starts| std::mem::replace(starts, *starts + 1));
    // The server has waited for the first pause already.
    sleep(pause(starts.saturating_sub(1)).saturating_sub(pause(0))).await;
    if *service.must_stop.borrow() {
        return pending().await;
    }
    let _running = service.must_stop.subscribe();
    trilith_keeper::run::<Simulated>().await
}

/// Waits for SIGTERM.
pub(super) async fn termination() {
    let mut must_stop = server().model::<Service>().must_stop.subscribe();
    drop(must_stop.wait_for(|it| *it).await);
}

/// Stops the keeper of a node for the rest of the boot, as at a shutdown, and waits until it has ended.
pub async fn stop(node: NodeId) {
    let server = world().server(node);
    let service = server.model::<Service>();
    service.must_stop.send_replace(true);
    // systemd sends SIGCONT after SIGTERM.
    if let Some(process) = server.process(UNIT) {
        process.resume();
    }
    service.must_stop.closed().await;
}

/// Kills the calling process when its signs of life stop.
pub(super) fn watchdog() -> Sink<&'static str> {
    let (process, (limit, mut signs)) =
        (Process::current(), watch::channel(setting("WatchdogSec")));
    tokio::spawn(async move {
        loop {
            let limit = *signs.borrow_and_update();
            match timeout(limit, signs.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return,
                Err(_) => break,
            }
        }
        world().note(format_args!("the watchdog kills {process}"));
        process.kill();
    });
    Box::new(move |message: &str| {
        for line in message.lines() {
            match line.split_once('=').map(|(key, value)| (key, value.parse::<u64>())) {
                Some(("WATCHDOG_USEC", Ok(new))) => {
                    limit.send_replace(Duration::from_micros(new));
                }
                Some(("WATCHDOG", Ok(1))) => limit.send_modify(|_| {}),
                _ => {}
            }
        }
    })
}
