//! The updater, between its request and its state file. [`Update::plan`] decides its steps.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use tokio::time::{sleep, timeout};
use trilith_host::fs;
use trilith_lifecycle::update::{
    FOLDER, Observed, Offer, Place, REQUEST, Request, STATE, Step, Update,
};
use trilith_types::backoff::Backoff;
use trilith_types::problem::Problem;
use trilith_types::status::update::{State, Trial};
use trilith_types::subject::{Plan, Subject as _};
use trilith_types::yaml;

use super::{disk, health_check, system};
use crate::world::server::Server;
use crate::world::world;

/// The pause after a refused request, before it is planned again.
const AGAIN: Duration = Duration::from_mins(1);

/// The result of a pass.
enum Outcome {
    Rebooting,
    GoneOn,
    Settled,
    Refused(Vec<Problem>),
}

struct Updater {
    server: Arc<Server>,
    /// The content of the state file.
    said: State,
    /// The file of the request, at the beginning of this pass.
    text: Option<Vec<u8>>,
    request: Option<Request>,
    offer: Option<Offer>,
    /// Whether the health check has the record for this request.
    remembered: bool,
}

/// The main function. Like `trilith-update.path`, it waits for the first request of a boot.
pub(super) async fn run() -> Result<()> {
    let (server, said) = (system::begin(), State::default());
    let mut it =
        Updater { server, said, text: None, request: None, offer: None, remembered: false };
    if !fs::exists(STATE) {
        it.changed().await;
    }
    let mut backoff = Backoff::new(Duration::from_secs(1), AGAIN);
    loop {
        let pause = match it.pass().await {
            Ok(Outcome::Rebooting) => return std::future::pending().await,
            Ok(Outcome::GoneOn) => {
                backoff.reset();
                continue;
            }
            Ok(Outcome::Settled) => {
                backoff.reset();
                it.say(|now| (now.doing, now.failed, now.refused) = (None, None, Vec::new()))?;
                it.changed().await;
                continue;
            }
            Ok(Outcome::Refused(problems)) => {
                it.say(|now| (now.refused, now.doing) = (problems, None))?;
                AGAIN
            }
            Err(error) => {
                let words = format!("not updated yet: {error:#}");
                it.say(|now| (now.failed, now.doing) = (Some(words), None))?;
                backoff.next_pause()
            }
        };
        it.offer = None;
        _ = timeout(pause, it.changed()).await;
    }
}

impl Updater {
    fn read(&self) -> Option<Vec<u8>> {
        self.server.read(Path::new(FOLDER).join(REQUEST))
    }

    /// Waits until the request differs from that of this pass.
    async fn changed(&self) {
        let mut files = self.server.watch_file(Path::new(FOLDER).join(REQUEST));
        while self.read() == self.text && files.changed().await.is_ok() {}
    }

    fn say(&mut self, change: impl FnOnce(&mut State)) -> Result<()> {
        let before = self.said.clone();
        change(&mut self.said);
        if self.said != before {
            fs::replace(STATE, yaml::to_string(&self.said)?)?;
        }
        Ok(())
    }

    async fn pass(&mut self) -> Result<Outcome> {
        self.follow_request()?;
        // The request is confirmed only after the disk has been read.
        sleep(world().millis(50..=1500)).await;
        let observed = self.observe()?;
        let Plan { steps, problems } = Update::plan(&self.request, &observed);
        if !problems.is_empty() {
            return Ok(Outcome::Refused(problems));
        }
        for step in &steps {
            // An activated release is booted even if the request has changed.
            if *step != Step::Reboot && self.read() != self.text {
                return Ok(Outcome::GoneOn);
            }
            let doing = Some(step.to_string());
            self.say(|now| (now.doing, now.failed, now.refused) = (doing, None, Vec::new()))?;
            self.apply(step).await.with_context(|| step.to_string())?;
        }
        Ok(match steps.last() {
            Some(Step::Reboot) => Outcome::Rebooting,
            Some(_) => Outcome::GoneOn,
            None => Outcome::Settled,
        })
    }

    fn follow_request(&mut self) -> Result<()> {
        self.text = self.read();
        let request: Option<Request> = self.text.as_deref().map(yaml::from_slice).transpose()?;
        let both = self.request.as_ref().zip(request.as_ref());
        if !both.is_some_and(|(old, new)| old.means_the_same_as(new)) {
            self.offer = None;
        }
        self.remembered &= self.request == request;
        self.request = request;
        Ok(())
    }

    /// Reads the disk, and reports it.
    fn observe(&mut self) -> Result<Observed> {
        let (seen, running, staged, trial) = disk::with(self.server.id, |disk| {
            let staged = disk.ukis.iter().find(|it| it.place == Place::Staged);
            let trial = disk.ukis.iter().find_map(|it| {
                let tries = it.tries.filter(|tries| tries.left > 0)?;
                Some(Trial { version: it.version.clone(), left: tries.left, done: tries.done })
            });
            (disk.observe(), disk.running.clone(), staged.map(|it| it.version.clone()), trial)
        });
        let observed = Observed {
            disk: Some(seen?),
            running: Some(disk::manifest(&running)?.root_hash),
            offer: self.offer.clone(),
            failed: health_check::failed()?,
            remembered: self.remembered,
            proven: health_check::is_proven(),
            ..Observed::default()
        };
        let requested = self.request.as_ref().map(|it| it.version.clone());
        self.say(|now| {
            (now.running, now.staged, now.trial) = (Some(running), staged, trial);
            now.requested = requested;
        })?;
        Ok(observed)
    }

    async fn apply(&mut self, step: &Step) -> Result<()> {
        let request = self.request.clone().context("there is no request")?;
        let node = self.server.id;
        if matches!(step, Step::Fetch { .. }) {
            if timeout(world().millis(3000..=60_000), self.changed()).await.is_ok() {
                bail!("the request has changed");
            }
        } else {
            sleep(world().millis(20..=1500)).await;
        }
        if matches!(step, Step::Look | Step::Fetch { .. } | Step::Stage(_)) {
            ensure!(system::has_upstream(node), "the source does not answer");
        }
        match step {
            Step::Look => {
                let next = Some(disk::manifest(&request.version)?);
                let running = disk::manifest(&super::release(node))?.data();
                self.offer = Some(Offer { next, running, sources_date: None, loader: None });
            }
            Step::Remember(version) => {
                health_check::remember(version.clone(), request.trial).await?;
                self.remembered = true;
            }
            Step::Reboot => super::reboot(node),
            _ => disk::with(node, |disk| disk.apply(step, &request.version))?,
        }
        Ok(())
    }
}
