//! Changes of the source of a VM. Each changes the replica and the VM's own record, which are written in one transaction.
//!
//! A move gives up the VM before the peer gets it, so it never runs twice. A promotion cannot wait for the peer, so both copies
//! can run until the clusters have contact again.

use trilith_types::vms::Power;

use super::orders::{Check, Sent};
use super::protocol::{Answer, Claim};
use super::{Copy, Replica, Replicated, Role, Seal, Source, Stage, WrongState};
use crate::backups::orders::Progress;
use crate::records::format::{FORMAT, FOURTEENTH};
use crate::vms::{Vm, Volumes, stops};

/// The longest time for the blocks of a round after which a moving VM stops, in milliseconds.
const SHORT: u64 = 3000;
/// The number of longer rounds after which a move is given up.
const ROUNDS: u8 = 10;

impl Replica {
    /// The claim that the peer must learn.
    pub fn claim(&self) -> Option<Claim> {
        let data = self
            .promoted_from
            .filter(|_| matches!(self.role, Role::Source(_) | Role::Promoting(_)))?;
        Some(Claim { epoch: self.terms.epoch, promoted: self.since, data })
    }

    /// Whether a claim of the peer ends the part of this cluster as the source.
    pub fn loses_to(&self, claim: Claim) -> bool {
        self.source().is_some()
            && (self.terms.epoch + 1..=u64::from(u32::MAX)).contains(&claim.epoch)
    }

    /// Switches the VM off, because the peer has promoted its replica.
    pub fn supersede(&mut self, vm: &mut Vm, claim: Claim, now: u64) {
        self.enter(Role::Superseded { claim, since: now });
        self.terms.epoch = claim.epoch;
        self.lock(vm, Power::Cut);
    }

    /// Notes that the standby has sealed the open round. After the last round of a move, this cluster gives up the VM.
    ///
    /// # Errors
    /// This cluster is not the source.
    pub fn confirm(&mut self, sent: Option<Sent>) -> Result<(), WrongState> {
        let Some(round) = self.source_mut()?.open.take() else { return Ok(()) };
        let Sent { bytes, differences, .. } = sent.unwrap_or_default();
        let before =
            if sent.is_some() && round.check == Check::WHOLE { 0 } else { self.differences };
        (self.differences, self.problem, self.progress) =
            (before + differences, None, Progress::default());
        self.seals = vec![Seal { sent: bytes, ..round.seal }];
        let Some(moving) = &mut self.source_mut()?.moving else { return Ok(()) };
        match moving.stage {
            Stage::Copying(_) if sent.is_some_and(|it| it.millis <= SHORT) => {
                moving.stage = Stage::Ready;
            }
            Stage::Copying(rounds) if rounds + 1 < ROUNDS => {
                moving.stage = Stage::Copying(rounds + 1);
            }
            Stage::Copying(_) => {
                self.source_mut()?.moving = None;
                self.refusal = Some("it writes faster than its changes are sent: stop it and move it then, or raise its --rate".into());
            }
            Stage::Ready => {}
            Stage::Last { start } => {
                self.enter(Role::HandingOver { start });
                self.terms.epoch += 1;
            }
        }
        Ok(())
    }

    /// Stops the VM for the last round of its move.
    ///
    /// # Errors
    /// This cluster is not the source.
    pub fn stop_for_move(&mut self, vm: &mut Vm) -> Result<(), WrongState> {
        let source = self.source_mut()?;
        let Some(moving) = source.moving.as_mut().filter(|it| it.stage == Stage::Ready) else {
            return Ok(());
        };
        let start = vm.power == Power::On || vm.history.stop.as_ref().is_some_and(|it| it.restart);
        // The last round must begin after the stop.
        (moving.stage, source.open) = (Stage::Last { start }, None);
        let power = if moving.now { Power::Cut } else { Power::Off };
        self.lock(vm, power);
        Ok(())
    }

    /// Gives up a move after a failure. A VM that was stopped for it starts again.
    pub fn give_up(&mut self, vm: &mut Vm, reason: &str) {
        let Role::Source(source) = &mut self.role else { return };
        let Some(moving) = source.moving.take() else { return };
        self.refusal = Some(reason.to_owned());
        if let Stage::Last { start } = moving.stage {
            self.release(vm, start);
        }
    }

    /// Makes this cluster the source again, with the VM that it still has.
    pub fn take_back(&mut self, vm: &mut Vm, start: bool, now: u64) {
        self.enter(Role::Source(Source::default()));
        (self.terms.epoch, self.since, self.promoted_from) = (self.terms.epoch + 1, now, Some(now));
        self.release(vm, start);
    }

    /// Begins to turn the VM into a standby, whose first seal is its present content.
    pub fn demote(&mut self, seal: Seal, store: String) {
        self.enter(Role::Demoting);
        self.pools =
            seal.vm.parts().into_iter().map(|(part, pool)| (part, pool.to_owned())).collect();
        self.former_spec = Some(seal.vm.record.spec.clone());
        (self.store, self.seals, self.differences) = (store, vec![seal], 0);
    }

    /// Completes that. The controller removes what is left of the VM.
    pub fn demoted(&mut self, vm: &mut Vm) {
        self.enter(Role::Standby);
        vm.volumes = Volumes::Deleted;
    }

    /// The answer to a handover with this epoch and this last seal; `None`: the replica can be promoted. A refusal lets the
    /// peer start the VM again.
    pub fn answer_handover(&self, epoch: u64, seal: &str) -> Option<Answer> {
        let is_current =
            self.terms.epoch + 1 == epoch && self.seals.last().is_some_and(|it| it.name == seal);
        match self.claim().filter(|it| it.epoch >= epoch) {
            _ if self.moved == epoch => Some(Answer::Done),
            Some(claim) => Some(Answer::Claims([(self.terms.id.clone(), claim)].into())),
            None if self.role != Role::Standby => {
                Some(Answer::Failed("its replica is no standby".into()))
            }
            None => {
                (!is_current).then(|| Answer::Refused("its replica lacks the last round".into()))
            }
        }
    }

    /// Begins to turn a seal into the VM, with the next epoch. A promotion that has begun only gets the new plan.
    pub fn promote(&mut self, copy: Copy, is_move: bool, now: u64) {
        if let Role::Promoting(old) = &mut self.role {
            (**old, self.problem) = (copy, None);
            return;
        }
        self.promoted_from = self.seals.iter().find(|it| it.name == copy.seal).map(|it| it.created);
        (self.terms.epoch, self.since) = (self.terms.epoch + 1, now);
        if is_move {
            self.moved = self.terms.epoch;
        }
        self.enter(Role::Promoting(copy.into()));
    }

    /// Completes that, with the new record of the VM. Its first start needs no answer of the peer. `can_keep`: whether all
    /// nodes know [`Replica::kept`]; an older one would refuse the whole record.
    pub fn promoted(&mut self, vm: &mut Vm, can_keep: bool) {
        let Role::Promoting(copy) = &self.role else { return };
        if self.moved == self.terms.epoch {
            // After a move, the peer has this seal as well.
            self.seals.retain(|it| it.name == copy.seal);
        } else if can_keep {
            self.kept.insert(self.store.clone(), std::mem::take(&mut self.seals));
            self.format = FOURTEENTH;
        } else {
            self.seals.clear();
        }
        self.former_stores.push(self.store.clone());
        self.terms.name = vm.name.clone();
        self.enter(Role::Source(Source::default()));
        vm.replicated = Some(Replicated {
            peer: self.peer.clone(),
            permitted: vm.place.starts + u64::from(vm.power == Power::On),
            is_locked: false,
        });
    }

    /// Gives up the seals from before promotions. Their stores are then removed.
    pub fn confirm_promotion(&mut self) {
        self.kept.clear();
        self.format = FORMAT;
    }

    /// Ends the replication. A VM of this cluster becomes an ordinary one.
    ///
    /// # Errors
    /// Its volumes are about to get other names, and would be lost.
    pub fn end(&mut self, vm: Option<&mut Vm>) -> Result<(), WrongState> {
        if matches!(self.role, Role::Demoting | Role::Promoting(_)) {
            return Err(WrongState(format!(
                "the disks of {} are changing: try again later",
                self.terms.name
            )));
        }
        self.enter(Role::Removing);
        if let Some(vm) = vm {
            vm.replicated = None;
        }
        Ok(())
    }

    /// Lets the VM start, each time after a question to the peer.
    pub fn release(&self, vm: &mut Vm, start: bool) {
        vm.replicated =
            Some(Replicated { peer: self.peer.clone(), permitted: 0, is_locked: false });
        if start {
            stops::withdraw(vm);
        }
    }

    fn lock(&self, vm: &mut Vm, power: Power) {
        vm.replicated = Some(Replicated { peer: self.peer.clone(), permitted: 0, is_locked: true });
        // The VM may be released before the controller has noted the request. Its shutdown would then seem to be its own.
        let stop = vm.place.start.is_some().then(|| stops::new(vm, None));
        (vm.power, vm.history.stop) = (power, stop);
    }

    /// Changes the role, and forgets the failures of the last one.
    pub fn enter(&mut self, role: Role) {
        (self.role, self.problem, self.refusal, self.progress) =
            (role, None, None, Progress::default());
    }
}
