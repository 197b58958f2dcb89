//! What the installer remembers between its passes: failed tries, and corrections of the request.

use std::time::Duration;

use anyhow::Error;
use trilith_lifecycle::install::Step;
use trilith_types::backoff::Backoff;

use super::backoff;

/// The tries for the present request.
pub(super) struct Tries {
    /// The text of the request; `None`: there was no pass yet.
    request: Option<String>,
    /// Whether it has replaced another one.
    is_corrected: bool,
    failures: u64,
    backoff: Backoff,
}

impl Tries {
    pub(super) fn new() -> Self {
        Self { request: None, is_corrected: false, failures: 0, backoff: backoff::new() }
    }

    /// Begins a pass for the request with this text.
    pub(super) fn begin(&mut self, request: &str) {
        if self.request.replace(request.to_owned()).is_some_and(|before| before != request) {
            (self.is_corrected, self.failures) = (true, 0);
            self.backoff.reset();
        }
    }

    /// Ends a pass whose steps are all done.
    pub(super) fn went_on(&mut self) {
        self.backoff.reset();
    }

    /// Ends a failed pass, and returns its report and the pause. The reports differ, because `trilith apply` counts them.
    pub(super) fn failed(&mut self, error: &Error) -> (String, Duration) {
        self.failures += 1;
        let pause = self.backoff.next_pause();
        (format!("{error:#} (try {}); next try in {} s", self.failures, pause.as_secs()), pause)
    }

    /// Adds the node's identity to the steps after a correction: a failed try may have written the former bundle.
    pub(super) fn completed(&self, mut steps: Vec<Step>) -> Vec<Step> {
        if self.is_corrected
            && let Some(Step::WriteKernel(disk) | Step::BootEntries(disk)) = steps.first()
        {
            let state = Step::WriteState(disk.clone());
            steps.insert(0, state);
        }
        steps
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn each_failure_has_its_own_report_and_a_correction_starts_anew() {
        let mut tries = Tries::new();
        let mut fail = |request: &str| {
            tries.begin(request);
            tries.failed(&anyhow!("in use")).0
        };
        let reports: Vec<String> = (0..8).map(|_| fail("first")).collect();
        assert_eq!(reports[6], "in use (try 7); next try in 60 s");
        assert_eq!(reports[7], "in use (try 8); next try in 60 s");
        assert_eq!(fail("second"), "in use (try 1); next try in 1 s");
    }

    #[test]
    fn a_corrected_bundle_replaces_the_one_on_the_disk() {
        let [state, kernel, partition] =
            [Step::WriteState, Step::WriteKernel, Step::Partition].map(|step| step("sda".into()));
        let mut tries = Tries::new();
        tries.begin("first");
        tries.begin("first");
        assert_eq!(tries.completed(vec![kernel.clone()]).len(), 1);
        tries.begin("second");
        assert_eq!(tries.completed(vec![partition]).len(), 1);
        let both = tries.completed(vec![kernel.clone()]);
        assert_eq!(both, [state, kernel]);
        assert_eq!(tries.completed(both.clone()), both);
    }
}
