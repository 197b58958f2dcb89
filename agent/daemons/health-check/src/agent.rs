//! Reads the agent's status, and the state of the physical links from the kernel.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use http_body_util::Empty;
use hyper::Request;
use hyper::body::Bytes;
use hyper::header::HOST;
use tokio::net::UnixStream;
use trilith_lifecycle::health_check::{Link, Now};
use trilith_types::status::{NodeStatus, State};

/// The agent's socket, unless an option names another one.
pub(crate) const SOCKET: &str = "/run/trilith/agent.sock";
/// The time limit for the agent's answer: a slower agent counts as hanging.
const PATIENCE: Duration = Duration::from_secs(10);

/// How often the agent is asked again while it changes the network or the services.
const REPEATS: u32 = 30;

/// The kernel's folder of network links.
const LINKS: &str = "/sys/class/net";

/// Reads everything that the health check evaluates.
pub(crate) async fn look(socket: &Path, booted: &Path) -> Now {
    let (status, silent) = match status(socket).await {
        Ok(status) => (Some(status), None),
        Err(error) => (None, Some(format!("{error:#}"))),
    };
    Now { status, silent, links: links(Path::new(LINKS)), booted: booted.exists() }
}

/// Repeats `look` while the agent changes the network or the services. Meanwhile the status has at most their
/// earlier problems.
pub(crate) async fn at_rest(pause: Duration, mut look: impl AsyncFnMut() -> Now) -> Now {
    let is_busy = |status: &NodeStatus| {
        let mut subjects = ["network", "services"].iter().filter_map(|it| status.subjects.get(*it));
        subjects.any(|it| {
            it.state == State::Running || it.faults().is_some_and(|faults| faults.is_provisional)
        })
    };
    for _ in 0..REPEATS {
        let now = look().await;
        if !now.status.as_ref().is_some_and(is_busy) {
            return now;
        }
        tokio::time::sleep(pause).await;
    }
    look().await
}

/// The agent's status.
///
/// # Errors
/// The agent does not run, hangs, or sends something else.
pub(crate) async fn status(socket: &Path) -> Result<NodeStatus> {
    let stream = UnixStream::connect(socket).await;
    let stream = stream.with_context(|| format!("cannot connect to {}", socket.display()))?;
    let request = Request::get("/status").header(HOST, "trilith").body(Empty::<Bytes>::new())?;
    let answer = trilith_http::ask(stream, request, PATIENCE).await?;
    serde_json::from_slice(&answer).context("cannot parse its status")
}

/// Returns the physical links; none if the folder cannot be read.
pub(crate) fn links(folder: &Path) -> BTreeMap<String, Link> {
    let Ok(entries) = fs::read_dir(folder) else { return BTreeMap::new() };
    let physical = |path: &Path| path.join("device").exists();
    let paths = entries.filter_map(Result::ok).map(|entry| entry.path());
    let link = |path: std::path::PathBuf| {
        let name = path.file_name()?.to_str()?.to_owned();
        Some((name, carrier(&path)))
    };
    paths.filter(|path| physical(path)).filter_map(link).collect()
}

/// Reads the carrier state of a link. Reading fails for a link that is down.
fn carrier(link: &Path) -> Link {
    match fs::read_to_string(link.join("carrier")).as_deref().map(str::trim) {
        Ok("1") => Link::Carrier,
        Ok("0") => Link::NoCarrier,
        _ => Link::Down,
    }
}

#[cfg(test)]
mod tests {
    use trilith_types::status::{Faults, SubjectStatus};

    use super::*;

    #[test]
    fn a_busy_agent_is_asked_again_but_not_for_ever() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let subject = |state, is_provisional| SubjectStatus {
            state,
            last_faults: Some(Faults { is_provisional, ..Faults::default() }),
            ..SubjectStatus::waiting("", 0)
        };
        let retry = State::Retry { error: "refused".into(), at: 0 };
        let resting = subject(retry.clone(), false);
        let looks = |working: &SubjectStatus, busy: u32| {
            let mut count = 0;
            runtime.block_on(at_rest(Duration::ZERO, async || {
                count += 1;
                let services = [&resting, working][usize::from(count <= busy)];
                let mut status = NodeStatus::new("1".into());
                status.subjects.insert("services".into(), services.clone());
                Now { status: Some(status), silent: None, links: BTreeMap::new(), booted: true }
            }));
            count
        };
        for working in [subject(State::Running, false), subject(retry, true)] {
            assert_eq!([0, 2, u32::MAX].map(|busy| looks(&working, busy)), [1, 3, REPEATS + 1]);
        }
    }

    #[test]
    fn only_physical_links_are_listed() {
        let folder = tempfile::tempdir().unwrap();
        for (name, device, carrier) in [
            ("eth0", true, Some("1\n")),
            ("eth1", true, Some("0\n")),
            ("eth2", true, None),
            ("lo", false, Some("1\n")),
        ] {
            let link = folder.path().join(name);
            fs::create_dir_all(if device { link.join("device") } else { link.clone() }).unwrap();
            if let Some(text) = carrier {
                fs::write(link.join("carrier"), text).unwrap();
            }
        }
        let expected = [
            ("eth0".to_owned(), Link::Carrier),
            ("eth1".to_owned(), Link::NoCarrier),
            ("eth2".to_owned(), Link::Down),
        ];
        assert_eq!(links(folder.path()), BTreeMap::from(expected));
        assert!(links(&folder.path().join("none")).is_empty());
    }
}
