//! Gives running nodes a new recovery kit, for commands that change the operator's folder and no node.

use anyhow::{Result, ensure};
use trilith_cluster::apply::Difference;
use trilith_cluster::records::format::FOURTEENTH;
use trilith_types::names::NodeId;

use super::Change;
use crate::cluster::{Cluster, Unlocked};
use crate::exit::{self, Exit};
use crate::progress::Progress;

/// Sends the kit with new bundles, unless these would change anything else. Before the first bundle there is no node to ask.
pub(crate) fn spread(cluster: &Cluster, unlocked: &mut Unlocked<'_>) -> Result<()> {
    if !unlocked.has_recovery_code() || !unlocked.has_bundles() {
        return Ok(());
    }
    let mut change = Change::find(cluster, unlocked)?;
    let only_kit = Difference { kit: true, ..Difference::default() };
    ensure!(
        change.differences.values().all(|it| *it == only_kit) && unlocked.replacement().is_none(),
        "the cluster file or the secrets have other changes as well"
    );
    // It is unknown what else a bundle would change on these nodes.
    change.away.clear();
    if !change.stages.is_empty() {
        let exit = change.carry_out(unlocked, &Progress::start())?;
        ensure!(exit == Exit::Ok, "a node has not taken its bundle");
        exit::note("the nodes have the new recovery kit");
    }
    Ok(())
}

/// The same after work that has succeeded, so that a failure is only reported.
pub(super) fn spread_last(cluster: &Cluster, unlocked: &mut Unlocked<'_>) {
    if let Err(error) = spread(cluster, unlocked) {
        exit::note(&format!(
            "the recovery kit lacks the last step, so run `trilith apply`: {error:#}"
        ));
    }
}

/// Fails if a coordinator answers whose release can neither hand out a kit nor copy it to the targets.
pub(crate) fn check_releases(cluster: &Cluster, unlocked: &Unlocked<'_>) -> Result<()> {
    let change = unlocked.has_bundles().then(|| Change::find(cluster, unlocked));
    let Some(Ok(change)) = change else { return Ok(()) };
    let is_old =
        |id: &NodeId| change.present.get(id).is_some_and(|it| it.configuration.format < FOURTEENTH);
    let old: Vec<NodeId> = change.after.coordinators.iter().copied().filter(is_old).collect();
    ensure!(
        old.is_empty(),
        "the release of {} cannot keep a recovery kit: upgrade the cluster first",
        change.names(&old)
    );
    Ok(())
}
