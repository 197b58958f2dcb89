//! Parses the monitors' answers to the commands of [`super::questions`].

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{APPLICATION, Capabilities, Cluster, Desired, Pool, Replaced, Share, health};
use crate::ceph::keys::ciphers::Ciphers;
use crate::ceph::osds::osd_uuid::of_one_disk;
use crate::ceph::space::RESERVE_KEY;

/// Result of one command. `trilith-rados` prints one as a line of JSON for each command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reply {
    /// The answer; null if there is none.
    Answer(Value),
    /// The monitors refused the command, with their reason.
    Refusal(String),
}

/// Error of a reply.
#[derive(Debug, thiserror::Error)]
pub enum ReplyError {
    /// The reply does not have the expected form.
    #[error("cannot parse the answer to `{0}`")]
    Form(&'static str, #[source] serde_json::Error),
    /// The monitors refused a command.
    #[error("the monitors refused `{0}`: {1}")]
    Refused(&'static str, String),
    /// There are fewer replies than commands.
    #[error("no answer to `{0}`")]
    Missing(&'static str),
}

/// The fields of `status` that are used.
#[derive(Deserialize)]
struct Status {
    #[serde(default)]
    quorum_names: Vec<String>,
    monmap: Monitors,
    osdmap: Osds,
    pgmap: Groups,
    mgrmap: Managers,
}

/// The answer to `health detail`.
#[derive(Deserialize)]
struct Health {
    status: String,
    #[serde(default)]
    checks: BTreeMap<String, Check>,
}

#[derive(Deserialize)]
struct Check {
    severity: String,
    summary: Line,
    #[serde(default)]
    detail: Vec<Line>,
    #[serde(default)]
    muted: bool,
}

#[derive(Deserialize)]
struct Line {
    message: String,
}

#[derive(Deserialize)]
struct Monitors {
    num_mons: u64,
}

#[derive(Deserialize)]
struct Osds {
    #[serde(rename = "num_osds")]
    all: u64,
    #[serde(rename = "num_up_osds")]
    up: u64,
    #[serde(rename = "num_in_osds")]
    data: u64,
}

#[derive(Deserialize)]
struct Groups {
    #[serde(default)]
    pgs_by_state: Vec<InState>,
    #[serde(default)]
    bytes_used: u64,
    #[serde(default)]
    bytes_total: u64,
}

#[derive(Deserialize)]
struct InState {
    state_name: String,
    count: u64,
}

#[derive(Deserialize)]
struct Managers {
    available: bool,
    num_standbys: u64,
}

/// The fields of `osd dump` that are used.
#[derive(Deserialize)]
pub(in crate::ceph) struct Map {
    pub(in crate::ceph) osds: Vec<Osd>,
    pools: Vec<Settings>,
    /// The name of the oldest version that an OSD may have. An upgrade changes it last.
    require_osd_release: Option<String>,
}

/// An OSD in `osd dump`. Its states are 0 or 1.
#[derive(Deserialize)]
pub(in crate::ceph) struct Osd {
    #[serde(rename = "osd")]
    pub(in crate::ceph) number: u64,
    pub(in crate::ceph) uuid: String,
    pub(in crate::ceph) up: u8,
    #[serde(rename = "in")]
    pub(in crate::ceph) data: u8,
}

/// A pool in `osd dump`.
#[derive(Deserialize)]
struct Settings {
    pool_name: String,
    size: u8,
    min_size: u8,
    /// The ID of its CRUSH rule.
    crush_rule: u64,
    /// Flags, separated by commas.
    #[serde(default)]
    flags_names: String,
    #[serde(default)]
    application_metadata: BTreeMap<String, Value>,
}

/// The fields of `osd crush rule dump` that are used.
#[derive(Deserialize)]
struct Rule {
    rule_id: u64,
    rule_name: String,
}

/// The fields of `mon dump` that are used.
#[derive(Deserialize)]
struct MonitorMap {
    mons: Vec<Monitor>,
    /// The ranks of the monitors in the quorum.
    #[serde(default)]
    quorum: Vec<u64>,
    #[serde(flatten)]
    ciphers: Ciphers,
}

#[derive(Deserialize)]
struct Monitor {
    rank: u64,
    name: String,
}

/// The fields of `auth get` that are used. The client's key, which is also in the answer, is not read.
#[derive(Deserialize)]
struct Client {
    caps: Capabilities,
}

/// The commands that read the state of the cluster, in this order.
pub fn questions(desired: &Desired) -> Vec<Value> {
    let cluster = ["status", "osd crush rule dump", "osd crush class ls", "osd dump", "mon dump"];
    let cluster = cluster.map(|prefix| json!({"prefix": prefix, "format": "json"})).into_iter();
    let ask = |client| json!({"prefix": "auth get", "entity": client, "format": "json"});
    let health = json!({"prefix": "health", "detail": "detail", "format": "json"});
    cluster.chain([health]).chain(desired.clients.keys().map(ask)).collect()
}

/// Reads the replies.
pub fn cluster(desired: &Desired, replies: Vec<Reply>) -> Result<Cluster, ReplyError> {
    let mut replies = replies.into_iter();
    let status: Status = answer("status", replies.next())?;
    let rules: Vec<Rule> = answer("osd crush rule dump", replies.next())?;
    let classes: BTreeSet<String> = answer("osd crush class ls", replies.next())?;
    let map: Map = answer("osd dump", replies.next())?;
    let MonitorMap { mons, quorum, ciphers } = answer("mon dump", replies.next())?;
    let health: Health = answer("health", replies.next())?;
    let rules: BTreeMap<u64, String> =
        rules.into_iter().map(|rule| (rule.rule_id, rule.rule_name)).collect();
    let pools: BTreeMap<_, _> =
        map.pools.into_iter().map(|pool| (pool.pool_name.clone(), pool.read(&rules))).collect();
    let mut clients = BTreeMap::new();
    for client in desired.clients.keys() {
        match replies.next() {
            // The client does not exist.
            Some(Reply::Refusal(_)) => {}
            reply => {
                let found: Vec<Client> = answer("auth get", reply)?;
                clients.extend(found.into_iter().map(|it| (client.clone(), it.caps)));
            }
        }
    }
    Ok(Cluster {
        health: health.status,
        checks: health.checks.into_iter().map(|(name, check)| (name, check.read())).collect(),
        pools,
        rules: rules.into_values().collect(),
        classes,
        clients,
        replaced: replaced(&map.osds),
        knows_aes256k: ciphers.accepts_new()
            && map.require_osd_release.is_some_and(|it| it != "reef"),
        monitor_map: mons.into_iter().map(|it| (it.name, quorum.contains(&it.rank))).collect(),
        ..status.into()
    })
}

impl Check {
    fn read(self) -> health::Check {
        health::Check {
            summary: self.summary.message,
            details: self.detail.into_iter().map(|line| line.message).collect(),
            is_error: self.severity == "HEALTH_ERR",
            is_muted: self.muted,
            age: 0,
        }
    }
}

impl Settings {
    fn read(self, rules: &BTreeMap<u64, String>) -> Pool {
        let Self { size, min_size, crush_rule, flags_names, application_metadata, .. } = self;
        Pool {
            size,
            min_size,
            rule: rules.get(&crush_rule).cloned().unwrap_or_default(),
            declines_reserve: application_metadata
                .get(APPLICATION)
                .is_some_and(|it| it[RESERVE_KEY] == "false"),
            applications: application_metadata.into_keys().collect(),
            bulk: flags_names.split(',').any(|flag| flag == "bulk"),
            overwrites: flags_names.split(',').any(|flag| flag == "ec_overwrites"),
        }
    }
}

/// The OSDs that are down and whose disk carries a newer OSD that is up. Whether Ceph still needs their data is queried
/// later.
fn replaced(osds: &[Osd]) -> BTreeMap<u64, Replaced> {
    let gone = |osd: &&Osd| {
        let instead = |other: &Osd| other.up == 1 && of_one_disk(&osd.uuid, &other.uuid);
        osd.up == 0 && osds.iter().any(instead)
    };
    let state = |osd: &Osd| if osd.data == 1 { Replaced::In } else { Replaced::Missed };
    osds.iter().filter(gone).map(|osd| (osd.number, state(osd))).collect()
}

pub(in crate::ceph) fn answer<T>(
    question: &'static str,
    reply: Option<Reply>,
) -> Result<T, ReplyError>
where
    T: for<'de> Deserialize<'de>,
{
    match reply {
        Some(Reply::Answer(value)) => {
            serde_json::from_value(value).map_err(|source| ReplyError::Form(question, source))
        }
        Some(Reply::Refusal(reason)) => Err(ReplyError::Refused(question, reason)),
        None => Err(ReplyError::Missing(question)),
    }
}

impl From<Status> for Cluster {
    fn from(status: Status) -> Self {
        let Status { quorum_names, monmap, osdmap, pgmap, mgrmap } = status;
        let active = u64::from(mgrmap.available);
        let groups = pgmap.pgs_by_state.into_iter();
        Self {
            monitors: Share {
                of: u64::try_from(quorum_names.len()).unwrap_or(u64::MAX),
                all: monmap.num_mons,
            },
            managers: Share { of: active, all: active + mgrmap.num_standbys },
            osds: Share { of: osdmap.up, all: osdmap.all },
            osds_in: osdmap.data,
            space: Share { of: pgmap.bytes_used, all: pgmap.bytes_total },
            placement: groups.map(|group| (group.state_name, group.count)).collect(),
            ..Self::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use serde_json::json;

    use super::*;

    fn desired() -> Desired {
        let may = [("mon".to_owned(), "allow r".to_owned())].into();
        Desired { clients: [("client.trilith".to_owned(), may)].into(), ..Desired::default() }
    }

    /// Answers of Ceph 18.2.7, shortened.
    fn replies() -> Vec<Reply> {
        let health = json!({"status": "HEALTH_WARN", "checks": {"OSD_DOWN": {
            "severity": "HEALTH_WARN", "summary": {"message": "1 osds down", "count": 1},
            "detail": [{"message": "osd.0 (root=default,host=n1) is down"}], "muted": false}}});
        let status = json!({
            "quorum_names": ["n1", "n2"], "monmap": {"epoch": 1, "num_mons": 3},
            "osdmap": {"epoch": 9, "num_osds": 4, "num_up_osds": 3, "num_in_osds": 4},
            "pgmap": {"pgs_by_state": [{"state_name": "active+clean", "count": 33}], "num_pgs": 33,
                "bytes_used": 300, "bytes_total": 1000},
            "mgrmap": {"available": true, "num_standbys": 1},
        });
        let pool = json!({
            "pool": 2, "pool_name": "machines", "flags_names": "hashpspool,bulk", "size": 3, "min_size": 2,
            "crush_rule": 1, "application_metadata": {"rbd": {}}});
        let disk = "90204252-85a7-8f98-8de3-0642dcdf89";
        let osd = |osd: u64, uuid: String, up: u8, data: u8| json!({"osd": osd, "uuid": uuid, "up": up, "in": data});
        let map = json!({"epoch": 9, "osds": [
            osd(0, format!("{disk}00"), 0, 1), osd(1, format!("{disk}01"), 0, 0), osd(2, format!("{disk}02"), 1, 1),
            osd(3, "6e598f47-0aaf-8318-85d5-2db5c7fb1300".into(), 0, 0),
        ], "pools": [pool]});
        let rules = json!([{"rule_id": 1, "rule_name": "by-host", "steps": []}]);
        let monitor = |rank: u64| json!({"rank": rank, "name": format!("n{}", rank + 1)});
        let monitors =
            json!({"epoch": 1, "mons": [monitor(0), monitor(1), monitor(2)], "quorum": [0, 1]});
        let client =
            json!([{"entity": "client.trilith", "key": "AQ==", "caps": {"mon": "allow *"}}]);
        [status, rules, json!(["ssd"]), map, monitors, health, client].map(Reply::Answer).into()
    }

    #[test]
    fn the_cluster_state_is_parsed_from_the_replies() {
        let found = cluster(&desired(), replies()).unwrap();
        assert_eq!(
            (found.monitors, found.osds),
            (Share { of: 2, all: 3 }, Share { of: 3, all: 4 })
        );
        assert_eq!(found.managers, Share { of: 1, all: 2 });
        let monitors = [("n1", true), ("n2", true), ("n3", false)];
        assert_eq!(
            found.monitor_map,
            monitors.map(|(name, is_in)| (name.to_owned(), is_in)).into()
        );
        assert_eq!(found.space, Share { of: 300, all: 1000 });
        assert_eq!(found.replaced, [(0, Replaced::In), (1, Replaced::Missed)].into());
        assert_eq!(found.checks["OSD_DOWN"].summary, "1 osds down");
        let rule = "by-host".to_owned();
        let applications = ["rbd".to_owned()].into();
        let pool = Pool {
            size: 3,
            min_size: 2,
            rule,
            applications,
            bulk: true,
            overwrites: false,
            declines_reserve: false,
        };
        assert_eq!(found.pools, [("machines".into(), pool)].into());
        assert_eq!(
            (found.rules, found.classes),
            (["by-host".into()].into(), ["ssd".into()].into())
        );
        assert_eq!(found.clients["client.trilith"]["mon"], "allow *");
    }

    #[test]
    fn a_refusal_means_a_missing_client_but_fails_any_other_command() {
        let mut replies = replies();
        replies[3] = Reply::Answer(json!({"osds": [], "pools": []}));
        replies[6] = Reply::Refusal("failed to find client.trilith in keyring".into());
        let found = cluster(&desired(), replies.clone()).unwrap();
        assert!(found.pools.is_empty() && found.clients.is_empty());
        replies[0] = Reply::Refusal("no".into());
        let error = cluster(&desired(), replies).unwrap_err();
        assert_eq!(error.to_string(), "the monitors refused `status`: no");
        assert_matches!(cluster(&desired(), Vec::new()), Err(ReplyError::Missing("status")));
    }

    #[test]
    fn a_reply_is_one_line_of_json() {
        let line = serde_json::to_string(&Reply::Refusal("no".into())).unwrap();
        assert_eq!(line, r#"{"refusal":"no"}"#);
    }
}
