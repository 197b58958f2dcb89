//! Upgrades a node from one release to another, and measures the cost.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use trilith_lifecycle::release::Manifest;
use trilith_types::version::Version;

use crate::machine::REACTION;
use crate::node::Node;
use crate::operator::Operator;
use crate::server::Server;
use crate::upgrade::{self, Absence, Ended, Request};

/// A node that gets its releases from a web server of the test.
#[derive(Debug)]
pub struct Trip<'a> {
    /// The node.
    pub node: Node<'a>,
    /// The operator who publishes the releases.
    pub operator: &'a Operator,
    /// The web server.
    pub server: &'a Server,
    /// Measures how long the node is unreachable.
    pub absence: Absence,
}

/// The cost of staging a release.
#[derive(Debug, Clone, Copy)]
pub struct Staged {
    /// Downloaded bytes.
    pub fetched: u64,
    /// The full size of the release in bytes: root, hash tree and UKI, compressed.
    pub whole: u64,
    /// The time from the request until the release was staged.
    pub took: Duration,
    /// The updater's peak memory in bytes.
    pub memory: u64,
}

impl Trip<'_> {
    /// An upgrade request with this operator's releases as its source.
    pub fn request<'v>(&self, version: &'v Version) -> Result<Request<'v>> {
        let (source, trust) = (self.server.url(), self.operator.trust()?);
        Ok(Request { version, source, trust, activate: false, back: false, trial: 900 })
    }

    /// Stages a release that is not in a slot of the node, and checks that the node still boots the running release.
    pub fn stage(&self, request: &Request<'_>) -> Result<Staged> {
        let running: Version = upgrade::running(&self.node)?.parse()?;
        self.server.take_sent();
        let start = Instant::now();
        upgrade::request(&self.node, request)?;
        upgrade::wait_staged(&self.node, request.version)?;
        let took = start.elapsed();
        let fetched = self.server.take_sent();
        let memory = memory(&self.node)?;
        let after = upgrade::look(&self.node)?;
        ensure!(
            after.rests_on(&running),
            "staging {} has changed what boots: {after}",
            request.version
        );
        let whole = whole(&self.operator.manifest(request.version)?);
        Ok(Staged { fetched, whole, took, memory })
    }

    /// Activates a release that is staged or still in the other slot, and waits until the node runs it for good.
    /// Returns how long the node was unreachable.
    pub fn activate(&mut self, request: &Request<'_>) -> Result<(Ended, Duration)> {
        self.absence.take_longest();
        self.node.machine().qmp().forget_events();
        upgrade::request(&self.node, &Request { activate: true, ..request.clone() })?;
        self.node.machine().wait_reset(upgrade::STAGING)?;
        let ended = upgrade::wait_rest(&self.node, [request.version, request.version])?;
        Ok((ended, self.away()?))
    }

    /// Reboots the node like an administrator, and returns how long it was unreachable.
    pub fn reboot(&mut self) -> Result<Duration> {
        self.absence.take_longest();
        self.node.restart()?;
        self.away()
    }

    /// How long the node was unreachable. The node must be back.
    fn away(&self) -> Result<Duration> {
        let console = self.node.console();
        console.until("it is seen again", REACTION, || {
            let longest = self.absence.longest();
            ensure!(longest > Duration::from_secs(2), "it was away for {longest:?}");
            Ok(longest)
        })
    }
}

/// The peak memory of the updater process itself. Its unit's counter is higher, because it includes the page cache.
fn memory(node: &Node<'_>) -> Result<u64> {
    let unit = "systemctl show --property=MainPID --value trilith-update.service";
    let said = node.ssh(&format!("grep VmHWM: /proc/$({unit})/status"))?;
    let kibibytes = said.split_whitespace().nth(1).and_then(|number| number.parse::<u64>().ok());
    let kibibytes = kibibytes.with_context(|| format!("no peak: {said:?}"))?;
    Ok(kibibytes << 10)
}

/// The bytes that a node without any earlier release would download.
pub fn whole(manifest: &Manifest) -> u64 {
    [&manifest.uki, &manifest.root, &manifest.verity].iter().map(|part| part.whole.size).sum()
}

impl fmt::Display for Staged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { fetched, whole, took, memory } = self;
        let tenths =
            |bytes: &u64| format!("{}.{} MiB", bytes >> 20, ((bytes % (1 << 20)) * 10) >> 20);
        write!(
            f,
            "{} fetched of {} ({} per mille), staged in {} s, at most {} of memory",
            tenths(fetched),
            tenths(whole),
            fetched * 1000 / (*whole).max(1),
            took.as_secs(),
            tenths(memory)
        )
    }
}
