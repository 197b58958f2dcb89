//! Sends a release to the coordinators of a cluster that is its own source of releases, and recovers a lost folder from them.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use hyper::StatusCode;
use trilith_core::cluster::rollout::View;
use trilith_core::lifecycle::update::source::{Listing, Missing, PATH, PIECE};
use trilith_core::types::names::Source;
use trilith_core::types::version::Version;

use super::way::Way;
use crate::exit;
use crate::progress::Progress;
use crate::release::listing::listing;
use crate::release::publisher::Publisher;
use crate::remote::node::agent::{Agent, Refusal};

/// Sends what the coordinators lack of a release and its signatures. Does nothing if the cluster has another source.
pub(super) fn upload(way: &Way<'_>, view: &View, releases: &Path, version: &Version) -> Result<()> {
    let update = way.cluster.config.settings.update.as_ref();
    let Some(update) = update.filter(|it| it.source == Source::Cluster) else { return Ok(()) };
    let reports = view.nodes.values().filter_map(|it| it.report.as_ref());
    let running: Vec<&Version> = reports.map(|it| &it.running).collect();
    let listing = listing(releases, &update.trust, version, &running)?;
    let progress = Progress::start();
    let sent = way.tell_all(|node, agent| send(way, agent, (releases, &listing), &progress, node));
    sent.with_context(|| format!("cannot send {version} to the cluster"))
}

/// Fills an empty folder of releases with the newest metadata and descriptions that a coordinator has.
pub(super) fn recover(way: &Way<'_>, publisher: &mut Publisher<'_>) -> Result<()> {
    if !publisher.releases().is_empty() {
        exit::note(
            "--recover does nothing, because the folder has releases: if it is outdated, move it away",
        );
        return Ok(());
    }
    way.tell_all(|_, agent| publisher.recover(|path| fetch(agent, path))).context(
        "cannot recover the folder of releases from the coordinators (see docs/upgrade.md)",
    )?;
    publisher.refresh()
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
