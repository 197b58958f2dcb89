//! Carries out the commands of `trilith node NODE disk`.

use std::path::Path;

use tracing::info;
use trilith_core::node::ceph::osds::Step;
use trilith_core::node::ceph::osds::command::{Answer, Command};

use super::diagnosis::talk;
use super::{Disks, FileError};
use crate::error::chain;

/// The socket of the service that switches lights (`trilith-light.socket`). The agent lacks the rights for it.
const LIGHT: &str = "/run/trilith-light.sock";

/// Carries out a command, or returns why it has failed.
pub(crate) async fn obey(command: &Command) -> Result<Answer, String> {
    let Disks { places, .. } = Disks::new();
    let failed = |error: FileError| chain(&error).to_string();
    let (disk, steps) = command.plan(&places.overview().map_err(failed)?)?;
    for step in steps.iter().filter(|_| !command.dry_run) {
        info!("osds: {step}");
        places.carry_out(step).map_err(failed)?;
        if let Step::Light { disk: name, on } = step {
            let pattern = if *on { "locate" } else { "locate_off" };
            let answer = talk(Path::new(LIGHT), &format!("{pattern} {name}\n")).await;
            let answer = answer.as_deref().map_or("ledctl does not answer", str::trim);
            if answer != "done" {
                return Err(format!(
                    "cannot switch the light of {name}: {answer}; find the disk by its label: {disk}"
                ));
            }
        }
    }
    Ok(Answer { disk, steps: steps.iter().map(Step::to_string).collect() })
}
