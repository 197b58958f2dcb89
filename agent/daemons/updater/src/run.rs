//! The main loop: observe → plan → apply → observe again, as [`trilith_lifecycle::update`] decides.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use nix::unistd;
use trilith_disks::block::{self, Devices, News};
use trilith_lifecycle::release::Manifest;
use trilith_lifecycle::update::{
    FOLDER, Observed, Offer, Place, REQUEST, Request, Step, System, Update,
};
use trilith_types::backoff::Backoff;
use trilith_types::problem::Problem;
use trilith_types::status::update::{State, Trial};
use trilith_types::subject::{Plan, Subject as _};
use trilith_types::yaml;

use crate::Options;
use crate::look::Machine;
use crate::memory;
use crate::metadata::Releases;
use crate::peers::Peers;
use crate::source::Source;
use crate::tell::ProgressReporter;
use crate::work::Work;

/// The pause after a refused request, before it is planned again.
const AGAIN: Duration = Duration::from_mins(1);

/// Carries out requests. Returns only after an error.
pub(crate) fn run(options: &Options) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("cannot start the runtime")?.block_on(follow(options))
}

/// The request, with the state that belongs to it rather than to the disk.
pub(crate) struct Session {
    pub(crate) request: Request,
    pub(crate) source: Source,
    pub(crate) peers: Peers,
    pub(crate) releases: Releases,
    pub(crate) offer: Option<Offer>,
    /// The manifest of the running release, if the source has it. It only makes downloads smaller and faster.
    pub(crate) base: Option<Manifest>,
    pub(crate) remembered: bool,
}

async fn follow(options: &Options) -> Result<()> {
    fs::create_dir_all(memory::FOLDER)
        .with_context(|| format!("cannot make {}", memory::FOLDER))?;
    let news = News::listen(&Devices::here())?.and(Path::new(FOLDER))?;
    let (machine, teller) = (Machine::new(options.esp.clone()), ProgressReporter::new()?);
    let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_mins(1));
    let mut session = None;
    loop {
        // The future is large (TLS and the metadata), so it is on the heap.
        let passing = Box::pin(pass(options, &machine, &teller, &mut session));
        match passing.await {
            // systemd ends this program during the shutdown.
            Ok(Outcome::Rebooting) => unistd::pause(),
            Ok(Outcome::GoneOn) => backoff.reset(),
            Ok(Outcome::Settled) => {
                backoff.reset();
                news.wait()?;
            }
            Ok(Outcome::Refused(problems)) => {
                teller.say(|state| {
                    (state.refused, state.doing, state.fetching) = (problems, None, None);
                })?;
                // By the next pass, the source may offer the release, or the boot may have passed its health check.
                if let Some(session) = session.as_mut() {
                    session.offer = None;
                }
                news.wait_until(Instant::now() + AGAIN)?;
            }
            Err(error) => {
                let pause = backoff.next_pause();
                let words = format!("not updated yet: {error:#}; again in {} s", pause.as_secs());
                let has_request = !matches!(text(), Ok(None));
                teller.say(|state| state.fail(words, has_request))?;
                // The source may offer something else by the next pass.
                if let Some(session) = session.as_mut() {
                    session.offer = None;
                }
                wait(&news, pause)?;
            }
        }
    }
}

/// Waits for a time, or until the request changes. Other events are ignored, because most come from the steps that just
/// failed.
fn wait(news: &News, pause: Duration) -> Result<()> {
    let (end, before) = (Instant::now() + pause, text()?);
    while news.wait_until(end)? {
        if text()? != before {
            break;
        }
    }
    Ok(())
}

/// The result of a pass.
enum Outcome {
    /// All steps are done, and the machine reboots.
    Rebooting,
    /// All steps are done, and the new state needs another pass.
    GoneOn,
    /// There is nothing left to do.
    Settled,
    /// Nothing can be done in the present state.
    Refused(Vec<Problem>),
}

async fn pass(
    options: &Options,
    machine: &Machine,
    teller: &ProgressReporter,
    session: &mut Option<Session>,
) -> Result<Outcome> {
    follow_request(session, read_request()?)?;
    block::settle()?;
    let mut observed = machine.observe()?;
    tell(teller, &observed, session.as_ref())?;
    let Some(session) = session.as_mut() else { return settled(teller) };
    observed.offer = session.offer.clone();
    observed.remembered = session.remembered;
    let Plan { steps, problems } = Update::plan(&Some(session.request.clone()), &observed);
    if !problems.is_empty() {
        return Ok(Outcome::Refused(problems));
    }
    for step in &steps {
        // An activated release is booted even if the request has changed: the next reboot would start it anyway.
        if *step != Step::Reboot && read_request()?.as_ref() != Some(&session.request) {
            return Ok(Outcome::GoneOn);
        }
        let mut work = Work { options, machine, teller, observed: &observed, session };
        work.apply(step).await.with_context(|| step.to_string())?;
    }
    match steps.last() {
        Some(Step::Reboot) => Ok(Outcome::Rebooting),
        Some(_) => Ok(Outcome::GoneOn),
        None => settled(teller),
    }
}

fn settled(teller: &ProgressReporter) -> Result<Outcome> {
    teller.say(|state| {
        (state.doing, state.progress, state.fetching) = (None, None, None);
        (state.failed, state.refused) = (None, Vec::new());
    })?;
    Ok(Outcome::Settled)
}

/// Takes over the present request. The source's metadata are kept while the request means the same release, so that a
/// staged release can be activated even if the source no longer answers.
fn follow_request(session: &mut Option<Session>, request: Option<Request>) -> Result<()> {
    match (session.as_mut(), request) {
        (Some(session), Some(request)) if session.request == request => {}
        (Some(session), Some(request)) if session.request.means_the_same_as(&request) => {
            (session.request, session.remembered) = (request, false);
        }
        (_, request) => *session = request.map(Session::new).transpose()?,
    }
    Ok(())
}

/// Reports the observed state, before any step.
fn tell(teller: &ProgressReporter, observed: &Observed, session: Option<&Session>) -> Result<()> {
    let disk = observed.disk.as_ref();
    let running = disk
        .zip(observed.running.as_ref())
        .and_then(|(disk, root)| disk.layout.version(disk.layout.slot_running(root)?));
    let systems = || disk.iter().flat_map(|disk| &disk.esp.systems);
    let version = |file: &str| trilith_lifecycle::boot::Name::of(file)?.version();
    let staged = systems().find(|it| it.place == Place::Staged);
    // The boot loader ignores a file that is not a system, whatever its name.
    let tried = |it: &&System| it.place == Place::Boot && it.on_trial() && it.root.is_some();
    let trial = systems().find(tried);
    let trial = trial.and_then(|it| Some((version(&it.file)?, it.tries()?)));
    teller.say(|state: &mut State| {
        state.running = running;
        state.staged = staged.and_then(|it| version(&it.file));
        state.trial =
            trial.map(|(version, tries)| Trial { version, left: tries.left, done: tries.done });
        state.requested = session.map(|it| it.request.version.clone());
        (state.fetched, state.from_peers) = session.map_or((0, 0), Session::given);
    })
}

/// Reads the request, if there is one.
fn read_request() -> Result<Option<Request>> {
    let text = text()?;
    let request = text.map(|text| yaml::from_str(&text));
    request.transpose().context("cannot parse the request")
}

fn text() -> Result<Option<String>> {
    let path = Path::new(FOLDER).join(REQUEST);
    match fs::read_to_string(&path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
    }
}

impl Session {
    fn new(request: Request) -> Result<Self> {
        let source = Source::new(&request.source)?;
        let releases = Releases::default();
        let peers = Peers::new();
        Ok(Self { request, source, peers, releases, offer: None, base: None, remembered: false })
    }

    /// Returns how many bytes came from the source, and how many from other nodes.
    pub(crate) fn given(&self) -> (u64, u64) {
        (self.source.fetched(), self.peers.fetched())
    }

    /// Fails if the request has changed.
    pub(crate) fn still_requested(request: &Request) -> Result<()> {
        if read_request()?.as_ref() != Some(request) {
            bail!("the request has changed");
        }
        Ok(())
    }
}
