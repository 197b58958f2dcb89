//! Observes the age of this node's release, the last check for Debian's fixes, and the published releases.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use reqwest::redirect::Policy;
use reqwest::{RequestBuilder, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tracing::info;
use trilith_lifecycle::update::{fixes, source};
use trilith_types::names::{Channel, Source};
use trilith_types::utc;
use trilith_types::version::Version;

use crate::client::{Refused, SLOW, json, outside};
use crate::files::{self, RELEASE};
use crate::lead::ROUND;
use crate::monitor::{Monitor, every};

/// The release of this node, and the time at which it first ran here.
#[derive(Serialize, Deserialize)]
pub(crate) struct Running {
    release: String,
    since: u64,
}

/// The state of a source of releases.
#[derive(Debug, PartialEq, Eq)]
struct Published {
    /// The first expiry of a signature.
    end: u64,
    /// The newest release in the cluster's channel.
    newest: Option<Version>,
}

/// Keeps the age of the release and the last check in the vitals. An image has no date, because its build is reproducible.
pub(crate) async fn follow_own(monitor: &Monitor) {
    let (mut timer, mut stored) = (every(3 * ROUND), files::load::<Running>(RELEASE));
    let mut release = None;
    loop {
        timer.tick().await;
        if release.is_none() {
            release = monitor.status().await.ok().map(|it| it.version);
        }
        let time = trilith_clock::time();
        let is_known = |it: &Running| Some(&it.release) == release.as_ref() && it.since <= time.now;
        if time.confirmed == time.now
            && !stored.as_ref().is_some_and(is_known)
            && let Some(release) = &release
        {
            files::store(
                RELEASE,
                stored.insert(Running { release: release.clone(), since: time.now }),
            )
            .await;
        }
        let age = stored
            .as_ref()
            .filter(|it| is_known(it))
            .map(|it| time.confirmed.saturating_sub(it.since));
        monitor.state().vitals.release_age = age;
        if let Ok(check) = json(monitor.agent(fixes::PATH)).await {
            monitor.state().vitals.fixes = check;
        }
    }
}

/// Reads the published releases once an hour, on the leader.
pub(crate) async fn follow_published(monitor: &Monitor) {
    let (mut timer, mut next) = (every(ROUND), Instant::now());
    loop {
        timer.tick().await;
        if !monitor.standing().leads || Instant::now() < next {
            continue;
        }
        next = Instant::now() + Duration::from_hours(1);
        match published(monitor).await {
            Ok(found) => {
                let copied = &mut monitor.state().copied;
                copied.ledger.signatures_end = found.as_ref().map(|it| it.end);
                copied.observed.newest_release = found.and_then(|it| it.newest);
            }
            Err(error) => info!("cannot read the published releases: {:.200}", error.to_string()),
        }
    }
}

/// `None`: the source is a folder, which may be a stick that is not plugged in, or the cluster has no release yet.
async fn published(monitor: &Monitor) -> Result<Option<Published>> {
    let channel = monitor.settings.channel.clone().unwrap_or_else(Channel::stable);
    Ok(Some(match &monitor.settings.releases {
        None | Some(Source::Folder(_)) => return Ok(None),
        Some(Source::Url(url)) => {
            let (client, url) = (outside(Policy::default())?, url.as_str().trim_end_matches('/'));
            let all = metadata(|name| client.get(format!("{url}/metadata/{name}"))).await?;
            Published { end: expiry(&all)?, newest: newest(&all[2], &channel) }
        }
        Some(Source::Cluster) => {
            let request = |name: &str| monitor.agent(&format!("{}/metadata/{name}", source::PATH));
            let [.., targets, root] = match metadata(|name| request(name).timeout(SLOW)).await {
                Err(error)
                    if matches!(error.downcast_ref(), Some(Refused(StatusCode::NOT_FOUND, _))) =>
                {
                    return Ok(None);
                }
                all => all?,
            };
            // Each upgrade brings new signatures, except for the root.
            Published { end: expiry(&[root])?, newest: newest(&targets, &channel) }
        }
    }))
}

/// Reads timestamp, snapshot, targets and root of TUF. The signatures are not checked, because only reminders depend on them.
async fn metadata(request: impl Fn(&str) -> RequestBuilder) -> Result<[Value; 4]> {
    let read = async |name: String| json::<Value>(request(&name)).await;
    let named = |parent: &Value, name: &str| {
        format!("{}.{name}", parent["signed"]["meta"][name]["version"].as_u64().unwrap_or(1))
    };
    let timestamp = read("timestamp.json".into()).await?;
    let snapshot = read(named(&timestamp, "snapshot.json")).await?;
    let targets = read(named(&snapshot, "targets.json")).await?;
    let mut root = Value::Null;
    for version in 1..100 {
        let Ok(newer) = read(format!("{version}.root.json")).await else { break };
        root = newer;
    }
    Ok([timestamp, snapshot, targets, root])
}

/// The first expiry in these metadata.
fn expiry(metadata: &[Value]) -> Result<u64> {
    let end = |it: &Value| utc::parse(it["signed"]["expires"].as_str()?);
    Ok(metadata.iter().filter_map(end).min().context("the metadata have no expiry")?.as_secs())
}

/// The newest release in a channel. One without a list of channels is in `stable`.
fn newest(targets: &Value, channel: &Channel) -> Option<Version> {
    let is_in = |target: &Value| match target["custom"]["channels"].as_array() {
        Some(names) => names.iter().any(|it| it.as_str() == Some(channel.as_str())),
        None => *channel == Channel::stable(),
    };
    let all = targets["signed"]["targets"].as_object()?.iter().filter(|(_, it)| is_in(it));
    all.filter_map(|(name, _)| Version::of_label(name.strip_suffix(".yaml")?)).max()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_newest_release_is_that_of_the_clusters_channel() {
        let targets = json!({"signed": {"targets": {
            "trilith_1.9-1.yaml": {},
            "trilith_1.10-1.yaml": {"custom": {"channels": ["stable", "testing"]}},
            "trilith_2.0-1.yaml": {"custom": {"channels": ["testing"]}},
            "trilith_3.0-1.root.zst": {},
        }}});
        let of = |name: &str| {
            newest(&targets, &name.to_owned().try_into().unwrap()).map(|it| it.to_string())
        };
        assert_eq!(
            ["stable", "testing", "other"].map(of),
            [Some("1.10-1".into()), Some("2.0-1".into()), None]
        );
    }
}
