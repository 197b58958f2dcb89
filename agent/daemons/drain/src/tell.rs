//! Reports the progress to `trilith-controller` and the journal.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;

use anyhow::{Context as _, Result};
use trilith_core::cluster::drain::{Move, Progress, Request, STATE, State};

/// Writes the state file when the state changes.
pub(crate) struct ProgressReporter {
    state: State,
}

impl ProgressReporter {
    /// Reads the state that an earlier run has left, because a failure holds for the whole rollout.
    pub(crate) fn read() -> Result<Self> {
        let state = match fs::read_to_string(STATE) {
            Ok(text) => {
                serde_yaml::from_str(&text).with_context(|| format!("cannot parse {STATE}"))?
            }
            Err(error) if error.kind() == ErrorKind::NotFound => State::default(),
            Err(error) => return Err(error).with_context(|| format!("cannot read {STATE}")),
        };
        Ok(Self { state })
    }

    pub(crate) fn state(&self) -> &State {
        &self.state
    }

    /// Reports that there is no request any more.
    pub(crate) fn rest(&mut self) -> Result<()> {
        self.say(State { doing: None, ..self.state.clone() })
    }

    /// Reports the current activity. `None`: there is none.
    pub(crate) fn doing(&mut self, request: &Request, doing: Option<String>) -> Result<()> {
        let (rollout, moves) = (request.rollout, self.moves(request, None));
        let failed = self.state.failed.clone().filter(|_| self.state.rollout == rollout);
        self.say(State { rollout, doing, failed, moves })
    }

    /// Reports how much of a VM is copied.
    pub(crate) fn moving(
        &mut self,
        request: &Request,
        it: &Move,
        percent: u64,
        sent: u64,
    ) -> Result<()> {
        let doing = Some(it.doing(percent, sent));
        let number = it.number.unwrap_or_default();
        let progress = Progress { number, percent: percent / 10 * 10, failed: None };
        let (rollout, moves) = (request.rollout, self.moves(request, Some((it, progress))));
        self.say(State { rollout, doing, failed: None, moves })
    }

    /// Reports why a VM could not be moved.
    pub(crate) fn failed(&mut self, request: &Request, it: &Move, why: &str) -> Result<()> {
        let words = format!("{} could not be moved to {}: {why}", it.name, it.to);
        eprintln!("{words}");
        let number = it.number.unwrap_or_default();
        let progress = Progress { number, percent: 0, failed: Some(why.to_owned()) };
        let (rollout, moves) = (request.rollout, self.moves(request, Some((it, progress))));
        self.say(State { rollout, doing: None, failed: rollout.map(|_| words), moves })
    }

    /// The progress of the moves that people have requested, with a new one.
    fn moves(
        &self,
        request: &Request,
        new: Option<(&Move, Progress)>,
    ) -> BTreeMap<String, Progress> {
        let is_open = |vm: &str| request.moves.iter().any(|it| it.vm == vm && it.number.is_some());
        let mut moves = self.state.moves.clone();
        moves.extend(new.map(|(it, progress)| (it.vm.clone(), progress)));
        moves.retain(|vm, _| is_open(vm));
        moves
    }

    fn say(&mut self, state: State) -> Result<()> {
        if state == self.state {
            return Ok(());
        }
        let text = serde_yaml::to_string(&state)?;
        let beside = format!("{STATE}.new");
        let put = fs::write(&beside, text).and_then(|()| fs::rename(&beside, STATE));
        put.with_context(|| format!("cannot write {STATE}"))?;
        self.state = state;
        Ok(())
    }
}
