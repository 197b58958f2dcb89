//! The plan as text and in JSON: changed keys, new warnings, the changes of the nodes, and losses.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use anyhow::Result;
use serde::Serialize;
use serde_json::{Value, json};
use trilith_cluster::apply::Stage;
use trilith_cluster::apply::losses::{self, Loss};
use trilith_config::cluster_file::changes::{self, ChangedKey, File};
use trilith_types::names::NodeId;

use super::Change;
use super::install::NewServers;
use crate::cluster::{Cluster, Unlocked};
use crate::terminal::agree;

/// The consequence of a change of keys from a copy of the folder that has missed a change.
pub(super) const OUTDATED: &str = "the nodes were last changed from another copy of this folder, and this one may bring back replaced keys: \
                        fetch the newest files first, as with `git pull`";

/// The meaning of a change for the whole cluster.
#[derive(Debug, Default, Serialize)]
pub(super) struct Review {
    keys: BTreeSet<ChangedKey>,
    warnings: BTreeSet<String>,
    losses: BTreeSet<Loss>,
}

impl Review {
    /// Compares the cluster file with each file that a node has. The newest one alone would hide a change that has come
    /// with the medium of a new server.
    pub(super) fn of(
        cluster: &Cluster,
        change: Option<&Change<'_>>,
        new: &NewServers,
        unlocked: &Unlocked<'_>,
    ) -> Self {
        let nodes = change.iter().flat_map(|change| change.present.values());
        let files: BTreeMap<&str, _> =
            nodes.map(|node| (node.configuration.cluster_file.as_str(), &*node.config)).collect();
        let mut review = Self::default();
        for (text, config) in files.into_iter().filter(|(text, _)| *text != cluster.text) {
            review
                .add(File { text, config }, File { text: &cluster.text, config: &cluster.config });
        }
        let installed = cluster.config.nodes.values().filter(|node| new.has(node.id));
        review.losses.extend(losses::of_installation(installed));
        if let Some(change) = change {
            review.remember(change, unlocked);
        }
        review
    }

    /// Adds the losses that only the memory of the secrets file shows.
    fn remember(&mut self, change: &Change<'_>, unlocked: &Unlocked<'_>) {
        let mut add = |key: &str, consequence: String| {
            self.losses.insert(Loss { key: key.into(), consequence });
        };
        if change.may_restore_keys(unlocked) {
            add("secrets.age", OUTDATED.into());
        }
        let removed = unlocked.removed_nodes();
        for node in change.after.nodes.values().filter(|node| removed.contains(&node.id)) {
            let consequence = format!(
                "a removed node had the ID {}, and its server has the same addresses and keys until it is erased: give a new \
                 server an unused ID",
                node.id
            );
            add(&format!("nodes[{}].id", node.name), consequence);
        }
    }

    fn add(&mut self, before: File<'_>, after: File<'_>) {
        self.keys.extend(changes::keys(before, after));
        let warnings = changes::new_warnings(before.text, after.text);
        self.warnings.extend(warnings.iter().map(|it| format!("{}: {}", it.path, it.reason)));
        self.losses.extend(losses::between(before.config, after.config));
    }

    /// The changed keys and the new warnings as text.
    pub(super) fn text(&self) -> String {
        section("changed keys", &self.keys) + &section("new warnings", &self.warnings)
    }

    /// The losses as text.
    pub(super) fn losses(&self) -> String {
        section("needs a confirmation", &self.losses)
    }

    /// Asks if there are losses, which the plan has shown.
    pub(super) fn confirm(&self, yes: bool) -> Result<()> {
        if self.losses.is_empty() {
            return Ok(());
        }
        let mut keys: Vec<&str> = self.losses.iter().map(|loss| loss.key.as_str()).collect();
        keys.dedup();
        agree(yes, &format!("Data or protection will be lost through {}.", keys.join(", ")))
    }

    /// The whole plan.
    pub(super) fn json(&self, change: Option<&Change<'_>>, new: &NewServers) -> Value {
        let mut plan = json!({
            "keys": self.keys, "warnings": self.warnings, "losses": self.losses,
            "new_servers": new.names(), "coordinators": [], "stages": [], "away": {}, "refusals": [],
        });
        let Some(change) = change else { return plan };
        let stage = |stage: &Stage| {
            let lines = |id| Some((change.name(id), change.differences.get(&id)?.lines()));
            let nodes: BTreeMap<_, _> = stage.nodes.iter().copied().filter_map(lines).collect();
            json!({"why": stage.why, "nodes": nodes})
        };
        let away = change.away.iter().map(|(id, why)| (change.name(*id), why));
        plan["coordinators"] = json!(change.described);
        plan["stages"] = change.stages.iter().map(stage).collect();
        plan["away"] = json!(away.collect::<BTreeMap<_, _>>());
        plan["refusals"] = json!(change.refusals);
        plan
    }
}

impl Change<'_> {
    /// Whether it changes the secrets of a node, or admits an SSH key there, although another copy of the folder has made that
    /// node's bundle.
    pub(super) fn may_restore_keys(&self, unlocked: &Unlocked<'_>) -> bool {
        self.present.iter().any(|(id, node)| {
            let admits = self.after.ssh_keys.iter().any(|key| !node.config.ssh_keys.contains(key));
            let changes = admits || self.differences.get(id).is_some_and(|it| it.secrets);
            changes && unlocked.is_from_another_copy(&node.configuration.edition)
        })
    }

    /// The changes of the nodes as text.
    pub(super) fn text(&self) -> String {
        let mut text = self.described.join("\n   ");
        text.extend((!text.is_empty()).then_some('\n'));
        // Stages with the same changes are described once.
        let mut stages =
            self.stages.iter().map(|stage| (stage, self.changes(&stage.nodes))).peekable();
        while let Some((stage, changes)) = stages.next() {
            let mut names = self.names(&stage.nodes);
            while let Some((next, _)) = stages.next_if(|(_, it)| *it == changes) {
                names = format!("{names}, then {}", self.names(&next.nodes));
            }
            let _infallible = write!(text, "{names} ({}):\n{changes}", stage.why);
        }
        for (id, why) in &self.away {
            let _infallible = writeln!(text, "{} does not answer: {why}", self.name(*id));
        }
        for refusal in &self.refusals {
            let _infallible = writeln!(text, "refused: {refusal}");
        }
        if self.stages.is_empty() && self.refusals.is_empty() {
            text.push_str(if self.away.is_empty() {
                "all nodes have this configuration\n"
            } else {
                "all nodes that answer have this configuration\n"
            });
        }
        text
    }

    /// The changes of these nodes. Each is shown once, with the nodes that it affects unless those are all.
    fn changes(&self, nodes: &[NodeId]) -> String {
        let differences = nodes.iter().filter_map(|id| Some((*id, self.differences.get(id)?)));
        let lines =
            differences.flat_map(|(id, it)| it.lines().into_iter().map(move |line| (line, id)));
        let mut affected: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (line, id) in lines {
            affected.entry(line).or_default().push(self.name(id));
        }
        let shown = |(line, names): (String, Vec<String>)| {
            let all = names.len() == nodes.len();
            let names = if all { String::new() } else { format!("{}: ", names.join(", ")) };
            format!("   {names}{line}\n")
        };
        affected.into_iter().map(shown).collect()
    }
}

/// A title with indented lines. Empty if there are none.
fn section(title: &str, lines: &BTreeSet<impl ToString>) -> String {
    let lines: Vec<String> = lines.iter().map(ToString::to_string).collect();
    if lines.is_empty() { String::new() } else { format!("{title}:\n   {}\n", lines.join("\n   ")) }
}

#[cfg(test)]
mod tests {
    use trilith_config::cluster_file::load;

    use super::*;

    const LAB: &str = include_str!("../../../../tests/clusters/valid/lab.yaml");

    #[test]
    fn single_copy_is_shown_with_its_warning_and_its_consequence() {
        let text = LAB.replace("ceph:\n", "ceph:\n  pool: {size: 1}\n");
        let ([old, new], mut review) =
            ([LAB, &text].map(|it| load(it).unwrap()), Review::default());
        assert!(review.confirm(false).is_ok());
        review.add(File { text: LAB, config: &old }, File { text: &text, config: &new });
        let shown = review.text() + &review.losses();
        for part in [
            "\n   ceph.pool.size: 3 (default) -> 1\nnew warnings:\n   ceph.pool",
            "\n   ceph.pool.size: Ceph keeps 1 of 3 copies: one lost disk loses data\n",
        ] {
            assert!(shown.contains(part), "{shown}");
        }
        assert_eq!(review.json(None, &NewServers::default())["losses"][1]["key"], "ceph.pool.size");
    }
}
