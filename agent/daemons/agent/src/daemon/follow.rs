//! Follows the node bundle: reads it again after each change and sends every subject its desired state. The last valid
//! bundle stays in force until a newer one is found.

mod change; // a new bundle from an operator, which is tried before it is kept
mod pending; // bundles that the coordinators store for absent nodes

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::sleep;
use tracing::{info, warn};
use trilith_cluster::apply::Configuration;
use trilith_cluster::apply::replacement::UNSTORED;
use trilith_config::edition::{Edition, fingerprint};
use trilith_config::enrollment::Enrollment;
use trilith_config::secrets::Secret;
use trilith_config::secrets::certificate::{Certificate, warning};
use trilith_node::reach::Target;
use trilith_node::{network, services};
use trilith_protocol::configuration::TakenBack;
use trilith_types::names::NodeId;
use trilith_types::problem::Problem;
use trilith_types::status::{BundleStatus, NodeIdentity};

use super::Forward;
use super::installation::Installation;
use super::onlooker::Announcer;
use super::updates::Updates;
use crate::bundle::{self, Findings, Found, Reading};
use crate::configuration::Changes;
use crate::error::chain;
use crate::report::console::Console;
use crate::report::manager::Manager;
use crate::report::{Report, unix_now};
use crate::system::bundle::Places;
use crate::system::files::{self, Watch};
use crate::system::memory::{Kept, Memory};
use crate::wake;
use change::OnTrial;

/// Time until the agent tries again to store a bundle that it could not store, if nothing else triggers that before.
const KEEP_AGAIN: Duration = Duration::from_mins(1);

/// Time until the agent tries again to read a stored bundle. No event announces that a slow TPM or systemd-creds answers
/// again, and the node has no network until then.
const READ_AGAIN: Duration = Duration::from_secs(15);

/// Interval between checks of the certificate's remaining time: no event announces that only 60 days are left.
const CLOCK: Duration = Duration::from_hours(1);

/// The sources of node bundles.
pub(super) struct Sources {
    /// The places where an operator or a boot medium can provide a bundle.
    pub(super) places: Places,
    /// The agent's state folder, with the last valid bundle.
    pub(super) memory: Memory,
    /// The requests of operators.
    pub(super) changes: Changes,
}

/// Reads the bundle and sends every subject its desired state.
pub(super) struct Follower {
    sources: Sources,
    files: Watch,
    hangup: Signal,
    forwards: Vec<Forward>,
    report: Report,
    /// The bundle in force.
    current: Option<InForce>,
    /// The bundle before, while the one in force is on trial.
    on_trial: Option<OnTrial>,
    /// The last bundle that was taken back.
    taken_back: Option<TakenBack>,
    /// The newest pending bundle of this node, until it is tried.
    pending: Option<(Edition, Secret)>,
    /// The problems of the bundle that was found last.
    problems: Vec<Problem>,
    /// Why the bundle in force is not stored for the next boot.
    unkept: Option<Problem>,
    /// The record of the bundle in force, until that is stored for the next boot.
    unrecorded: Option<Record>,
    /// The last logged warning about the certificate's end.
    warned: Option<Problem>,
    onlooker: Announcer,
    installation: Installation,
    updates: Updates,
}

/// The facts about a bundle by which a machine refuses older bundles and those of other clusters.
struct Record {
    /// The new enrollment, if the bundle brings one.
    joins: Option<Enrollment>,
    edition: Edition,
}

/// The bundle in force.
struct InForce {
    identity: NodeIdentity,
    source: PathBuf,
    text: Secret,
    edition: Edition,
    /// The same for operators.
    configuration: Configuration,
    /// The machines that the node must reach after a change of its network.
    reach: Vec<Target>,
    /// The desired network.
    network: network::Desired,
    /// The services that the network depends on.
    routing: services::Desired,
    /// The nodes of the cluster.
    nodes: BTreeSet<NodeId>,
    /// How the bundle is stored, encrypted, in the agent's state folder.
    kept: Kept,
    /// The end of the node's certificate, in seconds since 1970-01-01 UTC.
    ends: Option<u64>,
    /// Whether the bundle names a disk for `/var`.
    keeps_var: bool,
}

impl Follower {
    /// Starts to watch the sources before the first read, so that no change is missed.
    pub(super) async fn new(
        sources: Sources,
        forwards: Vec<Forward>,
        report: Report,
        console: Console,
    ) -> anyhow::Result<Self> {
        let mut watched = sources.places.watched();
        watched.push(sources.memory.accepted_path().to_owned());
        let files = Watch::new(watched)?;
        let hangup = signal(SignalKind::hangup()).context("cannot listen for SIGHUP")?;
        let onlooker = Announcer::new(console);
        let (current, problems, unkept, warned) = (None, Vec::new(), None, None);
        let mut follower = Self {
            sources,
            files,
            hangup,
            forwards,
            report,
            current,
            on_trial: None,
            taken_back: None,
            pending: None,
            problems,
            unkept,
            unrecorded: None,
            warned,
            onlooker,
            installation: Installation::default(),
            updates: Updates::default(),
        };
        follower.updates.listen()?;
        follower.report.set_update(Updates::state());
        follower.read().await;
        Ok(follower)
    }

    /// Follows the bundle until the agent stops.
    pub(super) async fn run(mut self, manager: Manager) -> anyhow::Result<()> {
        loop {
            let unknown = self.current.is_none();
            if unknown {
                self.onlooker.show();
                self.report.set_sighting(&self.onlooker.shown);
            }
            self.keep().await;
            self.remove_pending();
            self.try_pending().await;
            // Cancel-safe: `Watch::changed`, `Installation::changed`, `Updates::changed` and `Signal::recv` are
            // documented as cancel-safe. `Announcer::news` only waits, and a change stays pending until the next look.
            // `mpsc::Receiver::recv` is cancel-safe as well, and `wake::at` waits for an absolute time.
            let trial_ends = self.on_trial.as_ref().map(|it| it.ends);
            let next_check = self.on_trial.as_ref().and_then(|it| it.next_check);
            let is_unread = unknown && self.sources.memory.bundle_path().exists();
            tokio::select! {
                Some(change) = self.sources.changes.requests.recv() => self.change(change).await,
                () = wake::at(trial_ends) => self.take_back().await,
                () = wake::at(next_check) => self.check().await,
                // Other sources wait until the trial has ended.
                changed = self.files.changed(), if trial_ends.is_none() => {
                    changed?;
                    self.read().await;
                }
                _ = self.hangup.recv() => {
                    let _reloading = manager.reloading();
                    self.read().await;
                }
                // A NIC that appears late may identify the machine.
                () = self.onlooker.news(), if unknown => self.read().await,
                () = sleep(READ_AGAIN), if is_unread => self.read().await,
                () = self.installation.changed() => {
                    self.report.set_installation(Some(Installation::text()));
                }
                () = self.updates.changed() => self.report.set_update(Updates::state()),
                () = sleep(KEEP_AGAIN), if self.unkept.is_some() => {}
                () = sleep(CLOCK) => self.tell(),
            }
        }
    }

    /// Searches all sources. A bundle in force is never replaced by an older one.
    async fn read(&mut self) {
        let in_force = self.current.as_ref().map(|current| current.edition);
        let machine = self.onlooker.look().await;
        let Sources { places, memory, changes: _ } = &self.sources;
        let Findings { reading, told } = bundle::search(places, memory, &machine, in_force).await;
        match reading {
            Reading::Good(found) => {
                self.onlooker.introduce(&found, &told);
                self.adopt(*found);
            }
            Reading::Bad { problems } => self.complain(problems),
            Reading::Nothing => self.miss(),
        }
        self.onlooker.told = told;
    }

    /// Puts a bundle into force for good.
    fn adopt(&mut self, mut found: Found) {
        let forgotten = self.remember(Record { joins: found.joins.take(), edition: found.edition });
        found.problems.extend(forgotten);
        self.put_in_force(found);
    }

    /// Records a bundle, and returns the problem if that fails. On an enrolled machine, [`Follower::keep`] does this
    /// after it has stored the bundle: before that, the next boot would refuse the only bundle that it has.
    fn remember(&mut self, record: Record) -> Option<Problem> {
        if self.stores_bundles() && self.sources.memory.belonging_path().exists() {
            self.unrecorded = Some(record);
            return None;
        }
        self.unrecorded = None;
        self.record(&record)
    }

    /// Stores the enrollment and the edition of a bundle. Returns the problem if that fails.
    fn record(&self, Record { joins, edition }: &Record) -> Option<Problem> {
        let forgotten = joins.as_ref().and_then(|joins| self.join(joins));
        forgotten.or_else(|| self.took(*edition))
    }

    /// Whether bundles are stored for the next boot. A state folder in memory does not survive a reboot, and
    /// systemd-creds refuses to encrypt for it.
    fn stores_bundles(&self) -> bool {
        !self.sources.places.is_only() && !bundle::in_memory()
    }

    /// Puts a bundle into force until the agent stops.
    fn put_in_force(&mut self, found: Found) {
        let Found { source, text, edition, configuration, assignment, joins: _, problems } = found;
        self.report.set_redactor(Arc::clone(&assignment.redactor));
        warn_of(&problems);
        let identity = assignment.identity.clone();
        info!(node = identity.id, source = %source.display(), "node bundle read");
        let before = self.current.as_ref().filter(|before| before.text == text);
        let kept = if source == self.sources.memory.bundle_path() {
            self.sources.memory.kept()
        } else {
            before.map_or(Kept::No, |before| before.kept)
        };
        let certificate = Certificate::read(&assignment.peers.identity.certificate).ok();
        let ends = certificate.and_then(|it| u64::try_from(it.not_after).ok());
        let keeps_var = assignment.keeps_var;
        let (reach, network) = (assignment.reach.clone(), assignment.network.clone());
        let nodes = assignment.peers.circle.ids();
        self.current = Some(InForce {
            identity,
            source,
            text,
            edition,
            configuration,
            reach,
            network,
            routing: assignment.routing.clone(),
            nodes,
            kept,
            ends,
            keeps_var,
        });
        self.problems = problems;
        self.record_boot_order(assignment.network_boot_first);
        if Installation::is_due(&assignment) {
            self.install();
        } else {
            self.withdraw();
            self.forwards.iter().for_each(|forward| forward(&assignment));
        }
        self.tell();
    }

    /// Stores `network_boot_first` for the next boot.
    fn record_boot_order(&mut self, network_first: bool) {
        if let Err(error) = self.sources.memory.set_network_first(network_first) {
            let reason = chain(&error).to_string();
            let problem = Problem { object: "network_boot_first".into(), reason };
            warn_of(std::slice::from_ref(&problem));
            self.problems.push(problem);
        }
    }

    /// Requests the installation on the system disk. No subject receives a desired state meanwhile.
    fn install(&mut self) {
        let Some(current) = &self.current else { return };
        if let Err(error) = self.installation.request(&current.text) {
            let reason = format!("cannot request the installation: {}", chain(&error));
            let problem = Problem { object: "installation".into(), reason };
            warn_of(std::slice::from_ref(&problem));
            self.problems.push(problem);
        }
        self.report.set_installation(Some(Installation::text()));
    }

    /// Ends the installation that an earlier bundle has requested, if any.
    fn withdraw(&mut self) {
        if let Err(error) = self.installation.withdraw() {
            let reason = format!("cannot withdraw the request: {}", chain(&error));
            let problem = Problem { object: "installation".into(), reason };
            warn_of(std::slice::from_ref(&problem));
            self.problems.push(problem);
        }
        self.report.set_installation(None);
    }

    /// Stores the cluster and node this machine is enrolled as. Returns the problem if that fails.
    fn join(&self, joins: &Enrollment) -> Option<Problem> {
        let text = joins.text().map_err(|error| chain(&error).to_string());
        let memory = &self.sources.memory;
        let joined =
            text.and_then(|text| memory.join(&text).map_err(|error| chain(&error).to_string()));
        let object = memory.belonging_path().display().to_string();
        joined.err().map(|reason| Problem { object, reason })
    }

    /// Stores the edition of the bundle in force. Returns the problem if that fails.
    fn took(&self, edition: Edition) -> Option<Problem> {
        let failed = self.sources.memory.took(edition).err()?;
        let reason = format!("cannot store the bundle's edition: {}", chain(&failed));
        Some(Problem { object: "node bundle".into(), reason })
    }

    /// Handles a missing file of the bundle in force. It is a problem only if the agent has stored no copy.
    fn miss(&mut self) {
        let Some(current) = &mut self.current else { return self.complain(Vec::new()) };
        if current.kept != Kept::No {
            self.sources.memory.bundle_path().clone_into(&mut current.source);
            return self.complain(Vec::new());
        }
        let object = current.source.display().to_string();
        let reason = "the file is gone; its bundle stays in force until the agent stops".into();
        self.complain(vec![Problem { object, reason }]);
    }

    /// Stores the bundle in force for the next boot, and then records it.
    async fn keep(&mut self) {
        // A bundle on trial must not survive a restart.
        if self.on_trial.is_some() || !self.stores_bundles() {
            return;
        }
        let unkept = self.encrypt().await;
        let stored = self.current.as_ref().filter(|it| it.kept != Kept::No).map(|it| it.edition);
        let record = self.unrecorded.take_if(|record| stored == Some(record.edition));
        let forgotten = record.as_ref().and_then(|record| self.record(record));
        if forgotten.is_some() {
            self.unrecorded = record;
        }
        let unkept = unkept.or(forgotten);
        if unkept != self.unkept {
            warn_of(unkept.as_slice());
            self.unkept = unkept;
            self.tell();
        }
    }

    /// Writes the bundle in force, encrypted, to the state folder. Then deletes its unencrypted file if that is on the
    /// disk. Returns the problem if that fails.
    async fn encrypt(&mut self) -> Option<Problem> {
        let Sources { places, memory, changes: _ } = &self.sources;
        let current = self.current.as_mut()?;
        let mut failed = None;
        if current.kept != Kept::Lasting {
            match memory.keep(current.text.reveal()).await {
                Ok(()) => current.kept = Kept::Lasting,
                Err(error) => failed = Some(chain(&error).to_string()),
            }
        }
        if current.kept == Kept::Lasting && places.is_plain_on_disk(&current.source) {
            let removed = files::remove(&current.source);
            failed = removed.err().map(|error| chain(&error).to_string());
        }
        let object = memory.bundle_path().display().to_string();
        let what = match current.kept {
            Kept::Bound => {
                "the stored bundle becomes unreadable when firmware or Secure Boot keys change"
            }
            Kept::No | Kept::Lasting => UNSTORED,
        };
        failed.map(|why| Problem { object, reason: format!("{what}: {why}") })
    }

    /// Logs and reports problems. The bundle in force stays.
    fn complain(&mut self, problems: Vec<Problem>) {
        // Without a bundle, the search is repeated.
        if self.current.is_some() || problems != self.problems {
            warn_of(&problems);
        }
        self.problems = problems;
        self.tell();
    }

    fn tell(&mut self) {
        let certificate_ends = self.current.as_ref().and_then(|current| current.ends);
        let warnings = certificate_ends.and_then(|ends| warning(ends, unix_now()));
        if self.warned != warnings {
            warn_of(warnings.as_slice());
            self.warned.clone_from(&warnings);
        }
        let keeps_var = self.current.as_ref().is_some_and(|current| current.keeps_var);
        let kept = bundle::kept().and_then(|kept| kept.with_reason(keeps_var).problem());
        let warnings = warnings.into_iter().chain(kept).collect();
        let identity = self.current.as_ref().map(|current| current.identity.clone());
        let source = self.current.as_ref().map(|current| current.source.display().to_string());
        let problems = self.problems.iter().chain(&self.unkept).cloned().collect();
        let edition = self.current.as_ref().map(|current| current.edition.to_string());
        let cluster_file =
            self.current.as_ref().map(|it| fingerprint(&it.configuration.cluster_file));
        let on_trial = self.on_trial.is_some();
        let bundle = BundleStatus {
            source,
            problems,
            warnings,
            certificate_ends,
            edition,
            cluster_file,
            on_trial,
            recovery: self.current.as_ref().map(|it| it.configuration.recovery_code()),
        };
        self.report.set_bundle(identity, bundle);
        self.sources.changes.in_force.send_replace(self.configuration());
    }
}

fn warn_of(problems: &[Problem]) {
    for problem in problems {
        warn!(object = %problem.object, "node bundle: {problem}");
    }
}
