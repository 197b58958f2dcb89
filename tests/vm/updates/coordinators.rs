//! Tests a cluster as its own source of releases: `trilith upgrade` sends a release to three real agents, and the real updater
//! gets it from them. Only the controller, which records the rollout, is replaced.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::thread;

use anyhow::{Context as _, Result, ensure};
use trilith_lifecycle::update::source::TIMESTAMP;
use trilith_node::render::rollout::settings::SOCKET;
use trilith_tests::command::attempt;
use trilith_tests::network::Neighbour;

use super::peers::{Lan, nic, requesting};
use super::world::{STAGED, World};
use crate::releases::done;

/// Answers like the controller of a cluster without a rollout, for the node with this folder.
fn controller(folder: &Path) -> Result<()> {
    let socket = folder.join(SOCKET.trim_start_matches('/'));
    fs::create_dir_all(socket.parent().context("no folder")?)?;
    let listener = UnixListener::bind(socket)?;
    let answer = |mut stream: std::os::unix::net::UnixStream| -> Result<()> {
        let mut lines = BufReader::new(stream.try_clone()?).lines().map_while(Result::ok);
        let body = if lines.next().is_some_and(|it| it.starts_with("GET")) {
            r#"{"nodes": {"1": {"name": "hv1"}}}"#
        } else {
            r#"{"number": 1, "version": "1.0-2", "state": "running", "who": "alice", "at": 0}"#
        };
        write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len())?;
        lines.for_each(drop);
        Ok(())
    };
    thread::spawn(move || listener.incoming().flatten().map(answer).for_each(drop));
    Ok(())
}

#[test]
fn the_updater_gets_a_release_and_its_newest_signatures_from_the_coordinators() -> Result<()> {
    let (lan, world) = (Lan::new()?, World::new()?);
    let (cluster, trust, releases) = (&lan.0, world.trust()?, world.operator.at("releases"));
    cluster.edit(|file| {
        file["update"]["source"] = "cluster".into();
        file["update"]["trust"] = trust.into();
    })?;
    let _first = requesting(&lan, &world)?;
    controller(world.folder.path())?;
    let homes = [Neighbour::new()?, Neighbour::new()?];
    let agent = |id: u16| {
        lan.agent(id, &world.at(&format!("hv{id}")), homes[usize::from(id) - 2].command())
    };
    homes.iter().zip(2..).try_for_each(|(home, id)| home.take(&nic(id)?))?;
    let (_second, third) = (agent(2)?, agent(3)?);
    let upgrade = |succeeds: bool, expected: &str| {
        let mut command = cluster.upgrade(&["latest", "--detach", "--releases"])?;
        let (success, text) = attempt(command.arg(&releases))?;
        ensure!(success == succeeds && text.contains(expected), "expected {expected:?}: {text}");
        Ok(())
    };
    cluster.make_operator(&[])?;
    upgrade(false, "this certificate is read-only")?;
    cluster.make_operator(&["--admin"])?;
    upgrade(true, "sending the release to hv3")?;

    // The third coordinator misses the new signatures, and the first one loses its files.
    drop(third);
    let (old, mut refresh) =
        (fs::read(releases.join(TIMESTAMP))?, world.operator.trilith(&["release", "refresh"])?);
    done(refresh.arg(&releases).arg("--identity").arg(world.operator.at("identity")))?;
    upgrade(true, "left out: node hv3")?;
    let _third = agent(3)?;
    fs::remove_dir_all(world.at("state/releases"))?;
    let new = fs::read(releases.join(TIMESTAMP))?;

    world.request("cluster", "")?;
    world.update(&["--trust-clock"])?.wait(STAGED)?;
    world.is_staged()?;
    let version = |text: &[u8]| {
        Ok::<_, anyhow::Error>(
            serde_json::from_slice::<serde_json::Value>(text)?["signed"]["version"].clone(),
        )
    };
    let seen = version(&fs::read(world.at("var").join(TIMESTAMP))?)?;
    ensure!(seen == version(&new)? && seen != version(&old)?, "the node has version {seen}");

    // Without the right old release, the deltas are of no use.
    world.reset()?;
    world.damage_running_root()?;
    let state = world.update(&["--trust-clock"])?.wait(STAGED)?;
    ensure!(state.fetched > world.operator.manifest("1.0-2")?.root.whole.size, "{}", state.fetched);
    world.is_staged()
}
