//! Carries out the steps of an upgrade of Ceph or Postgres to another major version.

use trilith_cluster::rollout::majors::{Action, Step, ceph::require};
use trilith_node::render::rollout::settings::Settings;

use crate::patroni::{self, Election};
use crate::rollout_store::{RolloutStore, Seen, StoreError};
use crate::rounds::RoundError;
use crate::{ceph, host};

/// Takes a step that was decided from `seen`.
pub(crate) async fn carry_out(
    settings: &Settings,
    store: &RolloutStore,
    seen: &Seen,
    step: Step,
) -> Result<(), RoundError> {
    let (action, majors) = match step {
        Step::Request(setup) => return Ok(host::request_versions(&setup)?),
        Step::Advance(action, majors) => (action, majors),
    };
    match action {
        Some(Action::CheckLeader) => patroni::check_leader(settings.patroni).await?,
        Some(Action::Adopt(identifier)) => {
            Election::new(settings).adopt(&identifier).await.map_err(StoreError::Other)?;
        }
        Some(Action::RequireOsds(release)) => {
            ceph::accepted(ceph::administer(vec![require(&release)]).await?)?;
        }
        None => {}
    }
    store.majors(&majors, seen).await?;
    tracing::info!("major versions: {}", serde_json::json!(majors));
    Ok(())
}
