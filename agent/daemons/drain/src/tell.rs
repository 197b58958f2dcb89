//! Reports the progress to `trilith-controller` and the journal.

use std::fs;
use std::io::ErrorKind;

use anyhow::{Context as _, Result};
use trilith_protocol::drain::{Move, Request, STATE, State};
use trilith_types::yaml;

/// Writes the state file when the state changes.
pub(crate) struct ProgressReporter {
    state: State,
}

impl ProgressReporter {
    /// Reads the state that an earlier run has left, because a failure holds for the whole rollout.
    pub(crate) fn read() -> Result<Self> {
        let state = match fs::read_to_string(STATE) {
            Ok(text) => yaml::from_str(&text).with_context(|| format!("cannot parse {STATE}"))?,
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
        self.say(self.state.with_activity(request, doing))
    }

    /// Reports how much of a VM is copied.
    pub(crate) fn moving(
        &mut self,
        request: &Request,
        it: &Move,
        percent: u64,
        sent: u64,
    ) -> Result<()> {
        self.say(self.state.with_progress(request, it, percent, sent))
    }

    /// Reports why a VM could not be moved.
    pub(crate) fn failed(&mut self, request: &Request, it: &Move, why: &str) -> Result<()> {
        eprintln!("{}", it.failure(why));
        self.say(self.state.with_failure(request, it, why))
    }

    fn say(&mut self, state: State) -> Result<()> {
        if state == self.state {
            return Ok(());
        }
        let text = yaml::to_string(&state)?;
        trilith_host::fs::replace(STATE, text).with_context(|| format!("cannot write {STATE}"))?;
        self.state = state;
        Ok(())
    }
}
