//! Runs the rollout of a rehearsal: starts it with the operator's command, follows it until its end, and starts nodes
//! that are off.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, ChildStdout, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use serde_json::json;
use trilith_config::cluster_file::NetworkName;
use trilith_types::version::Version;

use super::Order;
use super::report::Restart;
use super::screen::Screen;
use super::timeline::{HEADING, Timeline, WIDTH, cut};
use crate::absence::Absence;
use crate::clients::watchers::Watchers;
use crate::clients::writers::Writers;
use crate::firmware::{Firmware, upgrade};
use crate::lab::{Lab, now};
use crate::quorums::{coordinators, servers};

/// The interval for checking whether a node is off or the next second can be shown.
const PACE: Duration = Duration::from_millis(200);
/// The delay in seconds before a second is shown. By then all clients have reported it.
const LATE: u64 = 3;
/// The number of lines after which the heading is repeated.
const PAGE: u64 = 40;

/// A running rollout.
pub(super) struct Rollout<'a> {
    lab: &'a Lab,
    clients: (&'a Writers, &'a Watchers),
    timeline: Timeline,
    /// Events, by second.
    events: BTreeMap<u64, Vec<String>>,
    /// The node that executes a step, and the step.
    acts: Option<String>,
    /// The second in which the rollout began, and the first one that is not shown yet.
    begin: u64,
    next: u64,
    absences: Vec<(String, Absence)>,
    restarted: Vec<String>,
}

/// An event during the rollout.
enum Event {
    /// A node was off and was started with this release.
    Starts(String, Version),
    /// A line of `trilith upgrade`.
    Says(String),
    /// A node cannot be started.
    Fails(anyhow::Error),
}

impl<'a> Rollout<'a> {
    /// Starts the rollout with the operator's own command.
    pub(super) fn begin(
        lab: &'a Lab,
        order: &Order,
        clients: (&'a Writers, &'a Watchers),
    ) -> Result<Self> {
        let absences =
            lab.inside(|| lab.names().into_iter().map(|name| watch(lab, name)).collect())?;
        let begin = now()?.as_secs();
        let all = coordinators(lab)?;
        let witnesses = all.len() - servers(lab, &all).len();
        let timeline = Timeline::new(all.len(), begin).with_witnesses(witnesses);
        let mut rollout = Self {
            lab,
            clients,
            timeline,
            events: BTreeMap::new(),
            acts: None,
            begin,
            next: begin,
            absences,
            restarted: Vec::new(),
        };
        let said = upgrade(lab, &[order.to.version.as_str(), "--detach"])?;
        rollout.event(begin, said.trim_end());
        Ok(rollout)
    }

    /// Follows the rollout until its end. Returns the reason if it did not complete.
    pub(super) fn follow(
        &mut self,
        screen: &mut Screen<'_>,
        limit: Duration,
    ) -> Result<Option<String>> {
        let (sender, events) = channel();
        let (lab, over) = (self.lab, AtomicBool::new(false));
        let mut follower = Follower::start(lab, sender.clone())?;
        thread::scope(|scope| {
            scope.spawn(|| start_nodes(lab, &over, &sender));
            let ended = self.watch(screen, (&events, &mut follower), limit);
            over.store(true, Ordering::Relaxed);
            ended
        })
    }

    fn watch(
        &mut self,
        screen: &mut Screen<'_>,
        (events, follower): (&Receiver<Event>, &mut Follower),
        limit: Duration,
    ) -> Result<Option<String>> {
        let begin = Instant::now();
        let mut ended: Option<(u64, Option<String>)> = None;
        loop {
            let failed = self.take(events)?.map(Some);
            let now = now()?.as_secs();
            if ended.is_none() {
                let over = follower.ended()?.map(|how| self.why(how));
                let late = begin.elapsed() > limit;
                let late = late.then(|| Some(format!("not complete after {} s", limit.as_secs())));
                ended = failed.or(over).or(late).map(|why| (now, why));
            }
            self.show(screen, now)?;
            if let Some((at, why)) = &ended
                && self.next > *at
            {
                return Ok(why.clone());
            }
        }
    }

    /// Waits a moment for an event, and adds the clients' new observations. Returns the reason if the rollout cannot
    /// continue.
    fn take(&mut self, events: &Receiver<Event>) -> Result<Option<String>> {
        let event = events.recv_timeout(PACE);
        let (now, mut failed) = (now()?.as_secs(), None);
        match event {
            Ok(Event::Starts(name, version)) => {
                self.event(now, &format!("{name} was off and starts with {version}"));
                self.acts = Some(format!("{name} starts"));
                self.restarted.push(name);
            }
            Ok(Event::Says(line)) => {
                self.acts = acts(self.acts.take(), &line);
                self.event(now, &line);
            }
            Ok(Event::Fails(error)) => {
                failed = Some(format!("cannot start a node: {error:#}"));
            }
            Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {}
        }
        if let Some(who) = &self.acts {
            self.timeline.acts(now, who);
        }
        let (writers, watchers) = self.clients;
        writers.seconds()?.into_iter().for_each(|(writer, tick)| self.timeline.tick(writer, tick));
        watchers.looks()?.into_iter().for_each(|look| self.timeline.look(look));
        Ok(failed)
    }

    fn event(&mut self, second: u64, what: &str) {
        self.events.entry(second).or_default().extend(what.lines().map(str::to_owned));
    }

    /// Shows the seconds that all clients have reported.
    fn show(&mut self, screen: &mut Screen<'_>, now: u64) -> Result<()> {
        while self.next + LATE <= now {
            let second = self.next;
            if (second - self.begin).is_multiple_of(PAGE) {
                screen.line(HEADING)?;
            }
            let (number, seen) = self.timeline.at(second);
            for what in self.events.remove(&second).unwrap_or_default() {
                screen.line(&cut(&format!("     | {what}"), WIDTH))?;
                screen.record(&json!({ "event": { "number": number, "what": what } }))?;
            }
            screen.line(&self.timeline.line(second))?;
            screen.record(&json!({ "second": { "number": number, "seen": seen } }))?;
            self.next += 1;
        }
        Ok(())
    }

    /// The reason why a rollout has stopped, from the output of `trilith upgrade`; `None` if it is complete.
    fn why(&self, ended: Ended) -> Option<String> {
        match ended {
            Ended::Over => return None,
            Ended::Lost(said) => return Some(format!("cannot follow the rollout: {said}")),
            Ended::Stopped => {}
        }
        let shown = upgrade(self.lab, &["--detach"]).unwrap_or_else(|error| format!("{error:#}"));
        let tells = |line: &&str| {
            ["halted", "trouble", "does not report"].iter().any(|it| line.contains(it))
        };
        let lines: Vec<&str> = shown.lines().filter(tells).collect();
        let why =
            if lines.is_empty() { shown.trim().replace('\n', "; ") } else { lines.join("; ") };
        Some(format!("the rollout has stopped: {why}"))
    }

    /// The first second after the rollout, all observations, and the restarted nodes.
    pub(super) fn end(self) -> (u64, Timeline, Vec<Restart>) {
        let mut restarts: Vec<Restart> = Vec::new();
        for node in self.restarted {
            if let Some(again) = restarts.iter_mut().find(|it| it.node == node) {
                again.times += 1;
                continue;
            }
            let own = self.absences.iter().find(|(name, _)| *name == node);
            let away = own.map_or(Duration::ZERO, |(_, it)| it.longest().max(it.current()));
            restarts.push(Restart { node, away: away.as_secs_f64(), times: 1 });
        }
        (self.next, self.timeline, restarts)
    }
}

/// The node that executes a step after this output line of `trilith upgrade`. It stays the same until that node rests
/// or waits.
fn acts(before: Option<String>, line: &str) -> Option<String> {
    let Some((name, what)) = line.split_once(": runs ") else { return before };
    let next = what.split_once(", ").map_or(what, |(_, next)| next);
    let idle = ["rests", "waits: ", "halted: "].iter().any(|it| next.starts_with(it));
    // Staging is not shown, because all nodes do it at the same time.
    let staging = next.starts_with("stage ");
    let own = before.as_ref().is_some_and(|who| who.split([' ', ':']).next() == Some(name));
    match (idle || staging, own) {
        (true, true) => None,
        (true, false) => before,
        (false, _) => Some(format!("{name}: {next}")),
    }
}

/// Measures how long a node is unreachable on the upstream network, from the network of the calling thread.
fn watch(lab: &Lab, name: &str) -> Result<(String, Absence)> {
    let node = lab.node(name)?;
    let upstream = node.config()?.network(NetworkName::Upstream).context("no upstream")?;
    let address = upstream.addresses.first().context("no address on upstream")?.address.addr();
    Ok((name.to_owned(), Absence::watch(address)?))
}

/// Starts nodes that are off, in place of firmware and boot loader, until the rollout is over.
fn start_nodes(lab: &Lab, over: &AtomicBool, events: &Sender<Event>) {
    let mut firmware = Firmware::new(lab);
    while !over.load(Ordering::Relaxed) {
        let told = match firmware.start() {
            Ok(started) => started.into_iter().map(|(name, it)| Event::Starts(name, it)).collect(),
            Err(error) => vec![Event::Fails(error)],
        };
        let failed = told.iter().any(|event| matches!(event, Event::Fails(_)));
        if told.into_iter().any(|event| events.send(event).is_err()) || failed {
            return;
        }
        // Polled, because control groups send no event that this could wait for.
        thread::sleep(PACE);
    }
}

/// The exit of the command that follows the rollout.
enum Ended {
    /// The rollout is complete.
    Over,
    /// The rollout has stopped.
    Stopped,
    /// The state is unknown, for this reason.
    Lost(String),
}

/// The operator's own command that shows the progress of the rollout and ends with it.
struct Follower {
    child: Child,
}

impl Follower {
    fn start(lab: &Lab, events: Sender<Event>) -> Result<Self> {
        let mut child = lab.inside(|| {
            let mut command = lab.cluster().upgrade(&[])?;
            command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
            command.spawn().context("cannot start trilith upgrade")
        })?;
        let stdout = child.stdout.take().context("no output of trilith upgrade")?;
        thread::spawn(move || listen(stdout, &events));
        Ok(Self { child })
    }

    /// The exit of the command; `None` while it runs.
    fn ended(&mut self) -> Result<Option<Ended>> {
        let Some(status) = self.child.try_wait()? else { return Ok(None) };
        let mut said = String::new();
        if let Some(mut stderr) = self.child.stderr.take() {
            stderr.read_to_string(&mut said)?;
        }
        Ok(Some(match (status.success(), said.trim()) {
            (true, _) => Ended::Over,
            (false, "") => Ended::Stopped,
            (false, said) => Ended::Lost(said.to_owned()),
        }))
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let _ended = self.child.kill().and_then(|()| self.child.wait());
    }
}

fn listen(stdout: ChildStdout, events: &Sender<Event>) {
    for line in BufReader::new(stdout).lines().map_while(Result::ok) {
        if events.send(Event::Says(line)).is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_acts_from_its_step_until_it_rests() {
        let step = |before: Option<&str>, line| acts(before.map(str::to_owned), line);
        let begins = step(None, "n4: runs 1.0-1, set noout for n4").unwrap();
        assert_eq!(begins, "n4: set noout for n4");
        assert_eq!(
            step(Some(&begins), "n2: runs 1.0-1, waits: order: node 4 comes first").unwrap(),
            begins
        );
        assert_eq!(
            step(Some("n4 starts"), "rollout: the upgrade to 1.0-2 is running").unwrap(),
            "n4 starts"
        );
        assert_eq!(step(Some("n4 starts"), "n4: runs 1.0-2, rests"), None);
        assert_eq!(step(Some(&begins), "n4: runs 1.0-1, rests"), None);
        assert_eq!(step(None, "n1: runs 1.0-1, stage 1.0-2 (40 %)"), None);
        assert_eq!(step(None, "n1: does not report: its session is over"), None);
    }
}
