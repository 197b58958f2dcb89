//! The updater of a node in the simulated cluster. It reads its request late, and confirms it later still.

use super::*;

/// The state of an updater, as far as an activation goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Updater {
    /// It has no request.
    Rests,
    /// It has read a request and not confirmed it yet.
    Reads,
    /// It has confirmed its request.
    Works,
}

impl Node {
    pub(super) fn tell(&mut self, activate: bool) {
        self.told = activate;
        self.report.activates = Some(activate || self.updater == Updater::Works);
    }
}

impl World {
    /// Lets the updater do its next step. `late`: it still acts on the request that it read last.
    pub(in super::super) fn update(&mut self, node: NodeId, late: bool) {
        let it = self.get(node);
        match it.updater {
            Updater::Rests if it.told => it.updater = Updater::Reads,
            Updater::Rests => {}
            Updater::Reads => {
                (it.updater, it.report.work) = (Updater::Works, Work::Busy("activates".into()));
            }
            Updater::Works if it.told || late => return self.activate(node),
            Updater::Works => (it.updater, it.report.work) = (Updater::Rests, Work::Idle),
        }
        let told = it.told;
        it.tell(told);
    }
}
