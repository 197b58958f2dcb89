//! Keeps the seed volumes of gateways equal to their records, and lets gateways follow the release of the nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::sleep;
use tracing::warn;
use trilith_cluster::overview::Overview;
use trilith_cluster::overview::progress::is_settled;
use trilith_cluster::shares::changes::upgraded;
use trilith_cluster::shares::{configuration, gateways, stored_secret};
use trilith_cluster::vms::tasks::Goal;
use trilith_cluster::vms::{Vm, Volumes};
use trilith_config::secrets::Secret;
use trilith_types::names::{TaskId, VmId};
use trilith_types::vms::share::ShareSpec;

use crate::api::Shared;
use crate::failure::Failure;
use crate::records::{Records, Writer, random_id};
use crate::{monitor, seed};

/// The time between two looks at the gateways.
const PERIOD: Duration = Duration::from_secs(10);
/// The file of a seed volume with the configuration.
pub(crate) const FILE: &str = "user-data";

/// Runs until the program ends. It acts on the coordinator whose controller has the lock.
pub(crate) async fn run(api: Shared) {
    // The settings that each seed is known to have. It is checked again for each start, which may follow a restore.
    let mut checked: BTreeMap<VmId, (ShareSpec, u64)> = BTreeMap::new();
    let leads = |it: &Records| it.lock.as_ref().is_some_and(|it| it.value == api.settings.node);
    while api.is_coordinator() {
        // No event reports the end of a rollout.
        sleep(PERIOD).await;
        let before = std::mem::take(&mut checked);
        let Some(records) = api.records().ok().filter(|it| leads(it)) else { continue };
        let all: Vec<_> =
            gateways(&records).filter(|(vm, _)| vm.volumes == Volumes::Ready).collect();
        for (vm, share) in all {
            let wanted = (share.clone(), vm.place.starts);
            if before.get(&vm.id) != Some(&wanted)
                && let Err(error) = configure(vm, share, |old| old).await
            {
                warn!("the share {} may not have its last change: {error}", vm.name);
                continue;
            }
            checked.insert(vm.id.clone(), wanted);
        }
        if let Err(error) = upgrade(&api).await {
            warn!("cannot restart a gateway for the new release: {error}");
        }
    }
}

/// Writes the settings of a gateway. `choose` gets the stored secret and returns the new one; `None`: the seed gets no settings.
pub(crate) async fn configure(
    vm: &Vm,
    share: &ShareSpec,
    choose: impl Fn(Option<Secret>) -> Option<Secret> + Send + Sync,
) -> Result<(), Failure> {
    let written = seed::edit(vm, false, |files| {
        let mut files = files.clone();
        // The former disks of a share that was restored in place must not serve with its address and identity.
        let old = files.remove(FILE).and_then(|it| stored_secret(&vm.id, &it));
        files.extend(choose(old).map(|it| (FILE.to_owned(), configuration(&vm.id, share, &it))));
        Ok(files)
    });
    written.await.map(drop)
}

/// The overview of the cluster, if the monitor has one.
pub(crate) async fn overview() -> Option<Overview> {
    serde_json::from_slice(&monitor::get("/v1/overview").await.ok()?).ok()
}

async fn upgrade(api: &Shared) -> Result<(), Failure> {
    let records = api.records()?;
    let Some(release) = api.release.as_deref() else { return Ok(()) };
    let Some(draft) = upgraded(api.cluster(&records), release) else { return Ok(()) };
    if overview().await.is_some_and(|it| is_settled(&it, release)) {
        let (id, action): (TaskId, _) = (random_id()?, format!("upgrade a gateway to {release}"));
        let goal = if draft.vms.iter().all(Vm::is_off) { Goal::Changed } else { Goal::Running };
        Writer::new(api, "upgrade").attempt(&records, &id, (&action, goal), draft).await?;
    }
    Ok(())
}
