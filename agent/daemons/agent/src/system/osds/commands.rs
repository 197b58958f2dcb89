//! Carries out the commands of `trilith node NODE disk`.

use std::path::Path;

use tracing::info;
use trilith_node::ceph::osds::Step;
use trilith_node::ceph::osds::command::{Answer, Command};
use trilith_node::ceph::osds::retirement::InCeph;
use trilith_node::services::owned::host::HOSTNAME;

use super::diagnosis::talk;
use super::{Disks, FileError, text};
use crate::error::chain;
use crate::system::rados;

/// The socket of the service that switches lights (`trilith-light.socket`). The agent lacks the rights for it.
const LIGHT: &str = "/run/trilith-light.sock";

/// Asks Ceph about the OSDs of this node.
async fn in_ceph() -> Result<InCeph, String> {
    let node = text(Path::new(HOSTNAME)).ok_or("the node has no name yet")?;
    let replies = rados::ask("trilith", &InCeph::questions(&node)).await;
    let replies = replies.map_err(|error| format!("Ceph does not answer: {}", chain(&error)))?;
    InCeph::read(replies).map_err(|error| chain(&error).to_string())
}

/// Carries out a command, or returns why it has failed.
pub(crate) async fn obey(command: &Command) -> Result<Answer, String> {
    let Disks { places, .. } = Disks::new();
    let failed = |error: FileError| chain(&error).to_string();
    let observed = places.overview().map_err(failed)?;
    let ceph = if command.needs_ceph(&observed) { in_ceph().await? } else { InCeph::default() };
    let (disk, steps) = command.plan(&observed, &ceph)?;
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
