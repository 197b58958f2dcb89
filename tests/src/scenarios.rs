//! The results of several scenarios that share one boot or one cluster.

use std::time::Instant;

use anyhow::{Result, ensure};

/// Prints the result of each scenario with the time since its own creation, and lets the test go on after a failure.
#[must_use = "only `finish` fails the test"]
pub struct Scenarios {
    start: Instant,
    failed: Vec<String>,
}

impl Scenarios {
    /// Starts the clock.
    pub fn start() -> Self {
        Self { start: Instant::now(), failed: Vec::new() }
    }

    /// Prints the result of a scenario.
    pub fn check<T>(&mut self, name: &str, result: Result<T>) {
        let seconds = self.start.elapsed().as_secs();
        if let Err(error) = result.map(drop) {
            eprintln!("{seconds:>5} s  FAILED: {name}: {error:#}");
            // The end of a long log must show the reason as well.
            let reason = format!("{error:#}").lines().take(2).collect::<Vec<_>>().join(", ");
            self.failed.push(format!("{name} ({reason:.300})"));
        } else {
            eprintln!("{seconds:>5} s  passed: {name}");
        }
    }

    /// Prints the result of a scenario that later ones depend on. If it has failed, this fails like [`Self::finish`].
    pub fn require<T>(&mut self, name: &str, result: Result<T>) -> Result<()> {
        let has_passed = result.is_ok();
        self.check(name, result);
        if has_passed { Ok(()) } else { self.finish() }
    }

    /// Fails with the names and reasons of the failed scenarios, if there are any.
    pub fn finish(&self) -> Result<()> {
        ensure!(self.failed.is_empty(), "failed: {}", self.failed.join("; "));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn a_test_goes_on_after_a_failure_and_names_all_at_its_end() {
        let broken = || Err::<(), _>(anyhow!("broken"));
        let mut all = Scenarios::start();
        all.check("one", Ok(1));
        all.finish().unwrap();
        all.check("two", broken());
        all.require("three", Ok(3)).unwrap();
        assert_eq!(all.finish().unwrap_err().to_string(), "failed: two (broken)");
        assert_eq!(
            all.require("four", broken()).unwrap_err().to_string(),
            "failed: two (broken); four (broken)"
        );
    }
}
