//! Sends a release to the coordinators of a cluster that is its own source of releases, and recovers a lost folder from them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use hyper::StatusCode;
use trilith_cluster::rollout::{RequestState, View};
use trilith_lifecycle::update::source::{Listing, Missing, PATH, PIECE, TIMESTAMP};
use trilith_types::names::{NodeId, Source};
use trilith_types::version::Version;

use super::way::Way;
use crate::exit;
use crate::progress::Progress;
use crate::release::listing::listing;
use crate::release::publisher::Publisher;
use crate::remote::node::agent::{Agent, Refusal};

/// A release and its signatures. All attempts offer the same listing, because an agent verifies its files for each new one.
pub(super) struct Upload<'a> {
    releases: &'a Path,
    version: &'a Version,
    /// `None` if the cluster has another source.
    listing: Option<Listing>,
}

impl<'a> Upload<'a> {
    pub(super) fn new(
        way: &Way<'_>,
        view: &View,
        releases: &'a Path,
        version: &'a Version,
    ) -> Result<Self> {
        let update = way.cluster.config.settings.update.as_ref();
        let update = update.filter(|it| it.source == Source::Cluster);
        let reports = view.nodes.values().filter_map(|it| it.report.as_ref());
        let running: Vec<&Version> = reports.map(|it| &it.running).collect();
        let listing =
            update.map(|it| listing(releases, &it.trust, version, &running)).transpose()?;
        Ok(Self { releases, version, listing })
    }

    /// Sends what the coordinators lack.
    pub(super) fn send(&self, way: &Way<'_>) -> Result<()> {
        let Some(listing) = &self.listing else { return Ok(()) };
        let progress = Progress::start();
        let sent =
            way.tell_all(|node, agent| send(way, agent, (self.releases, listing), &progress, node));
        sent.with_context(|| format!("cannot send {} to the cluster", self.version))
    }
}

/// Fills an empty folder of releases with the newest metadata and descriptions that a coordinator has.
pub(super) fn recover(
    way: &Way<'_>,
    view: &View,
    without: &BTreeSet<NodeId>,
    publisher: &mut Publisher<'_>,
) -> Result<()> {
    if !publisher.releases().is_empty() {
        exit::note(
            "--recover does nothing, because the folder has releases: if it is outdated, move it away",
        );
        return Ok(());
    }
    ensure_no_rollout(view)?;
    let needed = way.cluster.config.coordinator_nodes().filter(|it| !without.contains(&it.id));
    let mut unread: Vec<&str> = needed.map(|it| it.name.as_str()).collect();
    let told = way.tell_all(|node, agent| {
        // Before the first upgrade, there is nothing to recover.
        if fetch(agent, TIMESTAMP)?.is_some() {
            publisher.recover(|path| fetch(agent, path))?;
        }
        unread.retain(|it| *it != node);
        Ok(())
    });
    told.context(
        "cannot recover the folder of releases from the coordinators (see docs/reference/upgrades.md)",
    )?;
    if !unread.is_empty() {
        let risk = format!("the copy on {} was not read, and may be newer", unread.join(", "));
        // With --address, the operator has chosen one coordinator.
        ensure!(way.address.is_some(), "{risk}: repeat the command, or add --without NODE");
        exit::note(&risk);
    }
    publisher.refresh()
}

/// Refuses a recovery during a rollout, which could not be resumed from a folder without images.
pub(super) fn ensure_no_rollout(view: &View) -> Result<()> {
    ensure!(
        view.request
            .as_ref()
            .is_none_or(|it| it.state == RequestState::Aborted || view.is_over(it)),
        "a rollout is unfinished: let it end or abort it before --recover"
    );
    Ok(())
}

/// Downloads a file from a coordinator. Returns `None` if the coordinator does not have it.
fn fetch(agent: &mut Agent, path: &str) -> Result<Option<Vec<u8>>> {
    let is_missing = |refusal: &Refusal| refusal.code == StatusCode::NOT_FOUND;
    match agent.get(&format!("{PATH}/{path}")) {
        Err(error) if error.downcast_ref::<Refusal>().is_some_and(is_missing) => Ok(None),
        answer => answer.map(|it| Some(it.to_vec())),
    }
}

fn send(
    way: &Way<'_>,
    agent: &mut Agent,
    (folder, listing): (&Path, &Listing),
    progress: &Progress,
    node: &str,
) -> Result<()> {
    let offer = |agent: &mut Agent| -> Result<Missing> {
        Ok(serde_json::from_slice(&agent.say(PATH, listing)?)?)
    };
    let missing = offer(agent)?;
    let files: BTreeMap<_, _> =
        listing.files.iter().map(|(path, it)| (&it.sha256, (path, it.size))).collect();
    let open: Vec<_> =
        missing.iter().filter_map(|(it, from)| Some((it, *from, *files.get(it)?))).collect();
    let total = open.iter().map(|(_, from, (_, size))| size.saturating_sub(*from)).sum();
    if total > PIECE {
        exit::note(&format!("sending the release to {node}"));
    }
    let mut bytes = (total > PIECE).then(|| progress.bytes("sent", total));
    for (digest, mut offset, (path, size)) in open {
        let path = folder.join(path);
        let unreadable = || format!("cannot read {}", path.display());
        let file = fs::File::open(&path).with_context(unreadable)?;
        loop {
            let mut piece = vec![0; usize::try_from(PIECE.min(size.saturating_sub(offset)))?];
            file.read_exact_at(&mut piece, offset).with_context(unreadable)?;
            let (target, length) = (format!("{PATH}/{digest}/{offset}"), piece.len());
            agent.post(&target, "application/octet-stream", piece)?;
            way.advance();
            if let Some(bytes) = &mut bytes {
                bytes.add(length);
            }
            offset += length as u64;
            if offset >= size {
                break;
            }
        }
    }
    ensure!(
        missing.is_empty() || offer(agent)?.is_empty(),
        "another upload has removed files: repeat the command"
    );
    Ok(())
}
