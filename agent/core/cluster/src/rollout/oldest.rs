//! The oldest release that can run beside this one in a rollout.
//!
//! The version of an image is chosen by its operator, and does not show the release of Trilith in it. The newest record
//! format that a node knows does ([`Configuration::format`](crate::apply::Configuration::format)): release 0.3
//! reports 13, release 0.2 reports none, and release 0.1 does not know the request.
//!
//! A node that is off cannot be asked. Its format is in its stored report about its VMs, which release 0.3 shows only
//! through the list [`About::can`](crate::vms::api::About::can): see [`check_unasked`].

use std::collections::BTreeMap;

use trilith_types::names::{NodeId, NodeName};
use trilith_types::version::Version;

use super::{Member, View};
use crate::records::format::THIRTEENTH;

/// The name of the oldest supported release.
const RELEASE: &str = "0.3";
/// The newest record format that [`RELEASE`] knows.
const FORMAT: u16 = THIRTEENTH;
/// The capability that the API of [`RELEASE`] lists only while no stored report of a node is from an older release.
const CAPABILITY: &str = "copies";

/// Nodes run a release from which there is no direct upgrade.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the release on {} is older than Trilith {RELEASE}: first upgrade all nodes to {RELEASE}, with the `trilith` of that release",
    .nodes.iter().map(NodeName::as_str).collect::<Vec<_>>().join(", ")
)]
pub struct TooOld {
    /// These nodes.
    pub nodes: Vec<NodeName>,
}

/// One of the nodes that cannot be asked has last run a release from which there is no direct upgrade.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "a node that does not answer ({}) has last run a release that is older than Trilith {RELEASE}: with the `trilith` of {RELEASE}, \
     first upgrade it, or remove it from the cluster",
    .nodes.iter().map(NodeName::as_str).collect::<Vec<_>>().join(" or ")
)]
pub struct AbsentAndTooOld {
    /// The nodes that cannot be asked.
    pub nodes: Vec<NodeName>,
}

/// Refuses the nodes whose newest record format shows that they are too old.
pub fn check_nodes<'a>(
    formats: impl IntoIterator<Item = (&'a NodeName, u16)>,
) -> Result<(), TooOld> {
    let old = formats.into_iter().filter(|(_, format)| *format < FORMAT);
    let nodes: Vec<NodeName> = old.map(|(name, _)| name.clone()).collect();
    if nodes.is_empty() { Ok(()) } else { Err(TooOld { nodes }) }
}

/// The versions that nodes run or ran last, each with its nodes that answer. One of them can give the format for all.
pub fn nodes_to_ask(view: &View) -> BTreeMap<&Version, Vec<NodeId>> {
    let mut versions: BTreeMap<&Version, Vec<NodeId>> = BTreeMap::new();
    for (id, member) in &view.nodes {
        let Some(report) = &member.report else { continue };
        let nodes = versions.entry(&report.running).or_default();
        if member.silent.is_none() {
            nodes.push(*id);
        }
    }
    versions
}

/// Checks that no node is too old. `formats` has the newest record format of each version, and 0 if it reports none.
///
/// Nodes that are silent, or that the rollout leaves out, count as well if `formats` has their version: they would
/// later run beside the new release.
///
/// # Errors
/// A node runs a version that `formats` shows to be older than the oldest supported release.
pub fn check(view: &View, formats: &BTreeMap<Version, u16>) -> Result<(), TooOld> {
    check_nodes(view.nodes.values().filter_map(|member| {
        let format = formats.get(&member.report.as_ref()?.running)?;
        Some((&member.name, *format))
    }))
}

/// Whether a node with this format runs a newer release, whose rollout has checked all nodes.
pub fn has_checked_all(format: u16) -> bool {
    format > FORMAT
}

/// The nodes whose version is unknown, or not in `formats` because no node with that version has
/// answered. There are none once a node [has checked all](has_checked_all).
pub fn unasked(view: &View, formats: &BTreeMap<Version, u16>) -> Vec<NodeName> {
    if formats.values().copied().any(has_checked_all) {
        return Vec::new();
    }
    let is_unasked = |member: &&Member| {
        member.report.as_ref().is_none_or(|report| !formats.contains_key(&report.running))
    };
    view.nodes.values().filter(is_unasked).map(|member| member.name.clone()).collect()
}

/// Checks the [`unasked`] nodes by the capabilities that the API lists.
///
/// # Errors
/// A stored report is from an older release. The API does not tell whose it is, so the error names all of `nodes`.
pub fn check_unasked(nodes: Vec<NodeName>, capabilities: &[String]) -> Result<(), AbsentAndTooOld> {
    let are_new_enough = nodes.is_empty() || capabilities.iter().any(|it| it == CAPABILITY);
    if are_new_enough { Ok(()) } else { Err(AbsentAndTooOld { nodes }) }
}

#[cfg(test)]
mod tests {
    use trilith_types::yaml;

    use super::*;
    use crate::apply::Configuration;
    use crate::records::format::NEWEST;

    fn view() -> View {
        let text = "nodes:
  1: {name: n1, word: {running: '2', proven: true, boot: b}}
  2: {name: n2, word: {running: '1', proven: true, boot: b}}
  3: {name: n3, word: {running: '1', proven: true, boot: b}, silent: {why: gone, seconds: 9}}
  4: {name: n4}
";
        yaml::from_str(text).unwrap()
    }

    /// Checks a cluster whose version 1 knows this format.
    fn check_with(format: u16) -> Result<(), TooOld> {
        check(&view(), &[(Version::number(1), format), (Version::number(2), NEWEST)].into())
    }

    #[test]
    fn nodes_of_release_0_2_are_refused_with_the_release_to_go_through() {
        let answer = r#"{"node": 2, "edition": "1", "cluster_file": "", "secrets": ""}"#;
        let answer: Configuration = serde_json::from_str(answer).unwrap();
        assert_eq!(
            check_with(answer.format).unwrap_err().to_string(),
            "the release on n2, n3 is older than Trilith 0.3: first upgrade all nodes to 0.3, \
             with the `trilith` of that release"
        );
    }

    #[test]
    fn release_0_3_is_the_oldest_that_is_accepted() {
        assert!(check_with(12).is_err());
        assert_eq!(check_with(13), Ok(()));
        assert_eq!(check_with(NEWEST), Ok(()));
    }

    #[test]
    fn old_node_that_is_off_and_alone_with_its_version_is_refused_by_its_stored_report() {
        let mut view = view();
        view.nodes.retain(|_, member| member.name.as_str() != "n2");
        let formats = BTreeMap::from([(Version::number(2), THIRTEENTH)]);
        assert_eq!(check(&view, &formats), Ok(()));

        // The lists of release 0.3 with a stored report in format 8, and without one.
        let beside_old = ["vms", "trash", "volumes"].map(str::to_owned);
        let all_new = ["vms", "trash", "volumes", "timeouts", "copies"].map(str::to_owned);
        let nodes = unasked(&view, &formats);
        let refusal = check_unasked(nodes.clone(), &beside_old).unwrap_err().to_string();
        assert!(refusal.starts_with("a node that does not answer (n3 or n4) has"), "{refusal}");
        assert_eq!(check_unasked(nodes, &all_new), Ok(()));
    }

    #[test]
    fn nodes_that_are_off_do_not_delay_later_upgrades() {
        let formats = BTreeMap::from([(Version::number(2), NEWEST)]);
        assert_eq!(unasked(&view(), &formats), Vec::<NodeName>::new());
    }

    #[test]
    fn only_nodes_that_answer_are_asked_for_the_format_of_their_version() {
        let view = view();
        let asked: Vec<Vec<NodeId>> = nodes_to_ask(&view).into_values().collect();
        let expected = [2_u16, 1].map(|id| vec![NodeId::try_from(id).unwrap()]);
        assert_eq!(asked, expected);
    }
}
