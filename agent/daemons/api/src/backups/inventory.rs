//! Lists the targets, and keeps their [`Inventory`].

use std::time::Duration;

use tokio::time::{Instant, sleep};
use trilith_cluster::backups::changes::{alive, jobs_of};
use trilith_cluster::backups::inventory::{Inventory, writers};
use trilith_cluster::backups::jobs::{self, AUTOMATIC};
use trilith_cluster::backups::orders::Order;
use trilith_cluster::backups::owner::is_foreign;
use trilith_cluster::backups::{Backup, items};
use trilith_cluster::records::Key;
use trilith_types::backups::Location;
use trilith_types::names::BackupName;

use super::{PERIOD, kit, owner, worker};
use crate::api::{Shared, now};
use crate::records::{Records, Writer};
use crate::work::WorkError;

/// The shortest time between two listings of a target without jobs.
const PAUSE: Duration = Duration::from_mins(1);
/// The same for S3, where each request may cost money.
const S3_PAUSE: Duration = Duration::from_mins(15);
/// A pause is at least so many times as long as the last listing.
const REST: u32 = 30;

/// Lists a target regularly, after each job and for each new recovery kit, while this node runs its jobs.
pub(super) async fn watch(api: Shared, name: BackupName) {
    let Some(target) = api.settings.backups.targets.get(&name) else { return };
    let pause = if matches!(target.location, Location::S3 { .. }) { S3_PAUSE } else { PAUSE };
    let (writer, mut next, mut known) =
        (Writer::new(&api, AUTOMATIC), Instant::now(), (None, None));
    loop {
        // Jobs that end within this time share one listing.
        sleep(PERIOD).await;
        let Ok(records) = writer.records() else { continue };
        let finished = jobs_of(&records, &name).iter().filter_map(|it| it.view.finished).max();
        let kit = kit::read();
        let last = (finished, kit.as_ref().map(|it| it.edition));
        let is_own =
            jobs::runner(target, None, &alive(api.cluster(&records))) == Some(api.settings.node);
        let begin = Instant::now();
        if is_own && (begin >= next || last != known) {
            // The listing reports a target that fails.
            let refusal = if !target.is_read_only()
                && let Ok(stored) = worker::ask(&api, &name, &Order::Owner).await
                && let Ok(true) = owner::settle(&writer, &name, stored).await
                && let Some(kit) = &kit
            {
                kit::copy(&api, &name, kit).await
            } else {
                None
            };
            let listed = update(&writer, &name, None).await;
            kit::report(&writer, &name, refusal.as_ref()).await;
            let is_well = listed.is_ok() && refusal.is_none();
            let pause = if is_well { pause.max(begin.elapsed() * REST) } else { PAUSE / 2 };
            (next, known) = (Instant::now() + pause, last);
        }
    }
}

/// Lists a target and stores the result, also a failure. Returns the [loss](Inventory::loss). `complete`: see [`writers`].
pub(super) async fn update(
    writer: &Writer,
    name: &BackupName,
    complete: Option<&str>,
) -> Result<Option<String>, WorkError> {
    let Some(target) = writer.api.settings.backups.targets.get(name) else { return Ok(None) };
    let version = |records: &Records| records.inventories.get(name.as_str()).map(|it| it.version);
    loop {
        let before = version(&*writer.records()?);
        let earlier = writers(&jobs_of(&*writer.records()?, name), complete);
        let list = worker::ask::<(Vec<Backup>, usize)>(&writer.api, name, &Order::Survey).await;
        let records = writer.records()?;
        // Another listing was stored meanwhile, and may be newer than this one.
        if version(&records) != before {
            continue;
        }
        let stored = records.inventories.get(name.as_str()).map(|it| &it.value);
        let mut new = Inventory::of(target, stored.filter(|_| !is_foreign(&records, name)));
        let present = items::present(writer.api.cluster(&records));
        let has_vm = |series: &str| present.contains(series);
        match &list {
            Ok((list, _)) => new.follow(list, &jobs_of(&records, name), has_vm, now()),
            Err(error) => new.fail(&error.to_string()),
        }
        let unchanged =
            writers(&jobs_of(&records, name), complete).filter(|it| earlier.as_ref() == Some(it));
        if let (Ok((_, found)), Some(ids)) = (&list, unchanged) {
            new.count(*found, ids);
        }
        if stored.is_none_or(|it| *it != new && it.is_known()) {
            let put = || Key::inventory(name.as_str()).put(&new, before);
            writer.write(|it| Ok((version(it) == before).then(put).into_iter().collect())).await?;
        }
        return list.map(|_| new.loss());
    }
}
