//! Copies the health check's result for a new release (`agent/daemons/health-check`) into the status, for people and
//! for the other nodes.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::sleep;
use tracing::warn;
use trilith_lifecycle::health_check::{RUN, STATE};
use trilith_types::status::trial::{TrialReport, TrialState};

use crate::error::chain;
use crate::report::Report;
use crate::system::files::{self, Watched};

/// Interval between reads if the file cannot be watched.
const AGAIN: Duration = Duration::from_mins(1);

/// Copies the result into the status after each change, until the agent stops.
pub(super) async fn follow(report: Report) -> anyhow::Result<()> {
    let path = Path::new(RUN).join(STATE);
    let mut watched = Watched::default();
    loop {
        let listens = watched.on([PathBuf::from(&path)]);
        report.set_trial(read(&path));
        match listens {
            Ok(_) => watched.changed().await,
            Err(error) => {
                warn!(error = %chain(&error), "cannot watch the health check's result");
                sleep(AGAIN).await;
            }
        }
    }
}

/// Reads the result. `None` if there is nothing to report, as in most boots.
fn read(path: &Path) -> Option<TrialReport> {
    let said = files::read(path).ok().flatten()?;
    let said = TrialReport::parse(&said.text).inspect_err(|error| {
        warn!(path = %path.display(), %error, "cannot parse the health check's result");
    });
    said.ok().filter(|said| said.stand != TrialState::Old || !said.failed.is_empty())
}
