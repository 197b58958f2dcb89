//! The conditions for the steps of `trilith cluster replace-node` and `replace-ceph-keys`.

use std::collections::BTreeSet;

use trilith_config::cluster_file::Config;
use trilith_config::secrets::ceph_key::{KeyType, KeyTypes};
use trilith_node::ceph::pools::Pools;
use trilith_node::services::Services;
use trilith_node::services::owned::zookeeper::UNIT;
use trilith_node::zookeeper::ZooKeeper;
use trilith_types::names::NodeId;
use trilith_types::status::{NodeStatus, State};
use trilith_types::subject::Subject as _;

use super::Alive;
use super::survival::has_quorums;

/// Why the secrets of the nodes in `lost` cannot be replaced now; `None`: they can.
pub fn obstacle(config: &Config, lost: &BTreeSet<NodeId>, alive: &Alive<'_>) -> Option<String> {
    if config.spare_coordinators(lost).is_none() {
        return Some(
            "the other coordinators have no majority: run `trilith cluster survive` first".into(),
        );
    }
    let others = config.nodes.values().filter(|it| !lost.contains(&it.id));
    let away: Vec<_> =
        others.filter(|it| !alive.contains_key(&it.id)).map(|it| it.name.as_str()).collect();
    (!away.is_empty()).then(|| {
        format!(
            "no answer from {}, and a node that misses the new secrets cannot return: start it, or name it in \
             `trilith cluster replace-node` if its server is lost",
            away.join(", ")
        )
    })
}

/// The newest types of keys that Ceph and the agents of these nodes accept.
///
/// # Errors
/// The reason why it is not known now.
pub fn key_type(alive: &Alive<'_>) -> Result<KeyTypes, &'static str> {
    if alive.values().map(|it| &it.version).collect::<BTreeSet<_>>().len() > 1 {
        return Err("the nodes run different releases: complete `trilith upgrade` first");
    }
    let ceph = alive.values().find_map(|it| it.values(Pools::NAME)?.ceph.as_ref());
    let ceph = ceph.ok_or("no node reports the state of Ceph: see `trilith status`")?;
    let newest = |knows| if knows { KeyType::Aes256k } else { KeyType::Aes };
    Ok(KeyTypes { daemons: newest(ceph.daemons_know_aes256k), clients: newest(ceph.knows_aes256k) })
}

/// The beginning of the problem of a node that a reboot would return to its previous bundle.
pub const UNSTORED: &str = "cannot store the bundle, encrypted, for the next boot";

/// The remaining work of a node with a new bundle; `None`: it is ready for the next one. The lost node causes problems in
/// most subjects, so only those count that would make the next step unsafe.
pub fn unready(status: &NodeStatus, is_coordinator: bool) -> Option<&'static str> {
    if status.bundle.problems.iter().any(|it| it.reason.starts_with(UNSTORED)) {
        return Some(UNSTORED);
    }
    let restarts = match status.subjects.get(Services::NAME).map(|it| &it.state) {
        Some(State::Converged) => false,
        Some(State::Degraded { problems }) => problems.iter().any(|it| it.object == UNIT.as_str()),
        Some(State::Running | State::Waiting { .. } | State::Retry { .. }) | None => {
            return Some("its services change");
        }
    };
    let lock = status.subjects.get(ZooKeeper::NAME).and_then(|it| it.details.restart_lock);
    if restarts || lock.is_some_and(|lock| lock.asks.is_some()) {
        return Some("ZooKeeper restarts");
    }
    (is_coordinator && !has_quorums(status)).then_some("ZooKeeper or Ceph has no quorum")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vms::decision::tests::id;
    use trilith_config::cluster_file::load;
    use trilith_types::problem::problem;
    use trilith_types::status::SubjectStatus;

    #[test]
    fn all_other_nodes_must_answer_and_have_a_majority() {
        let config = load(include_str!("../../../../../tests/clusters/valid/lab.yaml")).unwrap();
        let status = NodeStatus::new("1".into());
        let why = |lost: &[u16], alive: &[u16]| {
            let alive = alive.iter().map(|it| (id(*it), &status)).collect();
            obstacle(&config, &lost.iter().map(|it| id(*it)).collect(), &alive)
        };
        assert_eq!(why(&[3, 4], &[1, 2]), None);
        assert!(why(&[3], &[1, 2]).unwrap().starts_with("no answer from n4,"));
        assert!(why(&[2, 3], &[1, 4]).unwrap().contains("cluster survive"));
    }

    #[test]
    fn the_type_of_new_keys_needs_one_release_and_an_answer_of_ceph() {
        let [old, new] = ["1", "2"].map(|version| NodeStatus::new(version.into()));
        assert!(
            key_type(&[(id(1), &old), (id(2), &new)].into())
                .unwrap_err()
                .contains("different releases")
        );
        assert!(key_type(&[(id(1), &new)].into()).unwrap_err().contains("state of Ceph"));
    }

    #[test]
    fn a_failed_osd_does_not_delay_the_next_step_but_zookeeper_does() {
        let with = |unit: &str| {
            let mut status = NodeStatus::new("1".into());
            let state = State::Degraded { problems: vec![problem(unit, "waits".into())] };
            let services = SubjectStatus { state, ..SubjectStatus::waiting("", 0) };
            status.subjects.insert(Services::NAME.into(), services);
            status
        };
        assert_eq!(unready(&with("ceph-osd@1.service"), false), None);
        assert_eq!(
            unready(&with("ceph-osd@1.service"), true),
            Some("ZooKeeper or Ceph has no quorum")
        );
        assert_eq!(unready(&with("zookeeper.service"), true), Some("ZooKeeper restarts"));
        let mut unstored = with("ceph-osd@1.service");
        unstored.bundle.problems.push(problem("bundle.cred", format!("{UNSTORED}: no answer")));
        assert_eq!(unready(&unstored, false), Some(UNSTORED));
    }
}
