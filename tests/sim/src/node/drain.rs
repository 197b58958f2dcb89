//! `trilith-drain`, at its files and sockets. The program calls libvirt from threads, so this is a model of its loop, with
//! the decisions of [`trilith_protocol::drain`].

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result};
use hyper::Request as HttpRequest;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep, timeout};
use trilith_host::{fs, net};
use trilith_node::render::rollout::settings::SOCKET;
use trilith_protocol::drain::convergence::{Convergence, Sample};
use trilith_protocol::drain::relay::{Migration, Outcome, PATH};
use trilith_protocol::drain::{
    Move, Next, ORDERS, Orders, REQUEST, Request, STATE, Seen, State, next,
};
use trilith_types::backoff::Backoff;
use trilith_types::names::{NodeId, VmId};
use trilith_types::yaml;

use super::libvirt::{Answer, Domain, Libvirt, Run};
use crate::world::process::Process;
use crate::world::world;

pub(super) mod relay; // live migration by a coordinator
pub(super) mod shutdown; // the VMs of a node that shuts down

/// The time between two looks at the request, and at a migration.
const PERIOD: Duration = Duration::from_secs(1);

/// The unit, with `trilith-drain.path`.
pub(super) async fn serve() -> Result<()> {
    let process = Process::current();
    let mut files = process.server.watch_file(REQUEST);
    loop {
        if fs::exists(REQUEST) {
            sleep(world().millis(10..=200)).await;
            run().await?;
        } else {
            files.changed().await?;
        }
    }
}

/// Runs until the request is removed.
async fn run() -> Result<()> {
    let mut drain = Drain::new()?;
    let mut backoff = Backoff::new(PERIOD, Duration::from_secs(15));
    while let Some(request) = read::<Request>(REQUEST)? {
        let mut events = drain.libvirt.watch();
        match drain.pass(&request).await {
            Ok(Pace::AtOnce) => backoff.reset(),
            Ok(Pace::Calm) => {
                backoff.reset();
                _ = timeout(PERIOD, events.changed()).await;
            }
            Err(why) => {
                let pause = backoff.next_pause();
                let words = format!("{why}; again in {} s", pause.as_secs());
                drain.say(drain.state.with_activity(&request, Some(words)));
                sleep(pause).await;
            }
        }
    }
    drain.rest();
    Ok(())
}

/// The beginning of the next pass.
enum Pace {
    AtOnce,
    Calm,
}

/// The reason to abort a migration.
enum Verdict {
    Refused(String),
    Cancelled,
}

/// The course of one migration.
struct Pilot<'a> {
    request: &'a Request,
    it: &'a Move,
    vm: VmId,
    begin: Instant,
    course: Convergence,
    verdict: Option<Verdict>,
}

impl<'a> Pilot<'a> {
    fn new(request: &'a Request, it: &'a Move) -> Answer<Self> {
        let vm = VmId::try_from(it.vm.clone()).map_err(|error| error.to_string())?;
        let (begin, course) = (Instant::now(), Convergence::default());
        Ok(Self { request, it, vm, begin, course, verdict: None })
    }
}

struct Drain {
    libvirt: Libvirt,
    state: State,
}

impl Drain {
    fn new() -> Result<Self> {
        let libvirt = Libvirt::of(Process::current().server.id);
        Ok(Self { libvirt, state: read(STATE)?.unwrap_or_default() })
    }

    fn say(&mut self, state: State) {
        if state != self.state {
            // A write fails only after the end of the process.
            drop(fs::replace(STATE, yaml::to_string(&state).unwrap_or_default()));
            self.state = state;
        }
    }

    fn rest(&mut self) {
        self.say(State { doing: None, ..self.state.clone() });
    }

    /// Looks up the VMs, and migrates one at most. An error means that the result is unknown.
    async fn pass(&mut self, request: &Request) -> Answer<Pace> {
        let all = self.libvirt.list().await?;
        let all: BTreeMap<_, _> = all.iter().map(|(vm, it)| (vm.to_string(), seen(it))).collect();
        match next(request, &self.state, &all) {
            Next::Rest => self.say(self.state.with_activity(request, None)),
            Next::Wait(it) => self.adopt(Pilot::new(request, it)?).await,
            Next::Go(it) => return self.go(Pilot::new(request, it)?).await,
        }
        Ok(Pace::Calm)
    }

    /// Follows a migration that this process has not started.
    async fn adopt(&mut self, mut pilot: Pilot<'_>) {
        while self.steer(&mut pilot).await.is_some() {
            sleep(PERIOD).await;
        }
        if let Some(Verdict::Refused(why)) = &pilot.verdict
            && !self.is_away(&pilot.vm).await
        {
            self.say(self.state.with_failure(pilot.request, pilot.it, why));
        }
    }

    async fn go(&mut self, mut pilot: Pilot<'_>) -> Answer<Pace> {
        let (request, it, vm) = (pilot.request, pilot.it, pilot.vm.clone());
        self.say(self.state.with_progress(request, it, 0, 0));
        if !read::<Request>(REQUEST).ok().flatten().is_some_and(|now| now.moves.contains(it)) {
            return Ok(Pace::AtOnce);
        }
        let migration = Migration { vm: vm.clone(), to: it.to.clone(), steady: it.steady };
        let daemon = Process::current().server.process("libvirt");
        let outcome = tokio::select! {
            outcome = migrate(migration) => outcome,
            never = self.follow(&mut pilot) => match never {},
        };
        if outcome == Outcome::Moved || self.is_away(&vm).await {
            return Ok(Pace::AtOnce);
        }
        let is_connected = daemon.is_some_and(|daemon| daemon.is_running());
        match (pilot.verdict, outcome) {
            (Some(Verdict::Cancelled), _) => {}
            (None, Outcome::Failed(why)) if !is_connected => return Err(why),
            (Some(Verdict::Refused(why)), _) | (None, Outcome::Failed(why)) => {
                self.say(self.state.with_failure(request, it, &why));
            }
            (None, interrupted) => {
                drop(self.libvirt.call(|libvirt| libvirt.abort(vm)).await);
                return Err(format!("the move has no result: {interrupted:?}"));
            }
        }
        Ok(Pace::Calm)
    }

    async fn follow(&mut self, pilot: &mut Pilot<'_>) -> ! {
        loop {
            sleep(PERIOD).await;
            self.steer(pilot).await;
        }
    }

    /// Reports the progress of a migration, or aborts it. `None`: the VM has no job.
    async fn steer(&mut self, pilot: &mut Pilot<'_>) -> Option<()> {
        let domain = self.libvirt.list().await.ok()?.remove(&pilot.vm)?;
        let (sent, total) = (domain.job?.sent, domain.hardware.memory);
        let sample = Sample { sent, remaining: total - sent, ..Sample::default() };
        if let Err(why) = pilot.course.advance(pilot.begin.elapsed().as_secs(), sample) {
            pilot.verdict.get_or_insert(Verdict::Refused(why.to_string()));
        }
        let orders = read::<Orders>(ORDERS).ok().flatten();
        if orders.is_some_and(|orders| orders.cancels(pilot.it)) && domain.run != Run::Migrating {
            pilot.verdict = Some(Verdict::Cancelled);
        }
        if pilot.verdict.is_some() {
            drop(self.libvirt.call(|libvirt| libvirt.abort(pilot.vm.clone())).await);
        }
        self.say(self.state.with_progress(pilot.request, pilot.it, sent * 100 / total, sent));
        Some(())
    }

    async fn is_away(&self, vm: &VmId) -> bool {
        self.libvirt.list().await.is_ok_and(|all| !all.get(vm).is_some_and(Domain::has_qemu))
    }
}

fn seen(domain: &Domain) -> Seen {
    if !domain.has_qemu() {
        Seen::Away
    } else if domain.job.is_some() || domain.is_stranded() {
        Seen::Busy
    } else {
        Seen::Here
    }
}

/// Has the controller migrate a VM of this node.
async fn migrate(it: Migration) -> Outcome {
    let outcome = post(PATH, &it).await;
    outcome.unwrap_or_else(|error| Outcome::Interrupted(format!("the controller: {error:#}")))
}

/// Sends a request for a migration to the controller of this node.
async fn post(path: &str, it: &Migration) -> Result<Outcome> {
    let request = HttpRequest::post(path).header("content-type", "application/json");
    ask(request.header("host", "trilith").body(serde_json::to_string(it)?)?, Duration::MAX).await
}

async fn ask<T: DeserializeOwned>(request: HttpRequest<String>, limit: Duration) -> Result<T> {
    let stream = net::connect_unix(SOCKET).await?;
    Ok(serde_json::from_slice(&trilith_http::ask(stream, request, limit).await?)?)
}

fn node(name: &str) -> Option<NodeId> {
    world().servers.values().find(|server| server.name.as_str() == name).map(|server| server.id)
}

/// Reads a file in YAML; `None` if there is none.
fn read<T: DeserializeOwned>(path: &str) -> Result<Option<T>> {
    let parsed = fs::read(path).ok().map(|data| yaml::from_slice(&data)).transpose();
    parsed.with_context(|| format!("cannot parse {path}"))
}
