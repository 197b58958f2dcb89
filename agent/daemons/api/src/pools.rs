//! The space in Ceph, for requests and for replication.

use std::time::Duration;

use serde_json::Value;
use tokio::time::sleep;
use trilith_cluster::records::Refusal;
use trilith_cluster::vms::pools::{COPIES, PoolList, QUESTION, count_all_copies};
use trilith_cluster::vms::space::Rooms;
use trilith_node::ceph::space::{Space, Writer, questions};

use crate::programs::{self, ProgramError};
use crate::records::Records;

/// The pause between two looks at the room.
const WATCH: Duration = Duration::from_secs(5);

/// Asks Ceph for the pools with their free space.
pub(crate) async fn measure(records: &Records) -> Result<PoolList, Refusal> {
    let (mut list, rooms) = tokio::try_join!(read(records), rooms())?;
    list.limit(&rooms);
    Ok(list)
}

/// Asks Ceph for the room in each pool.
pub(crate) async fn rooms() -> Result<Rooms, Refusal> {
    let unknown = |why: String| Refusal::Unavailable(format!("cannot read the free space: {why}"));
    let replies = programs::replies(&questions()).await.map_err(|it| unknown(it.to_string()))?;
    Ok(Space::read(replies).map_err(|it| unknown(it.to_string()))?.rooms())
}

/// Waits until one of these pools is nearly full, and returns the reason. This ends work that cannot ask for room itself.
pub(crate) async fn room_ends<'a>(pools: impl IntoIterator<Item = &'a str> + Clone) -> String {
    loop {
        let all = rooms().await.unwrap_or_default();
        let refusal = |pool| all.get(pool)?.allowance(pool, Writer::Restore).err();
        if let Some(reason) = pools.clone().into_iter().find_map(refusal) {
            return reason;
        }
        sleep(WATCH).await;
    }
}

/// Asks Ceph which pools exist. Unlike [`measure`], this needs no manager.
pub(crate) async fn read(records: &Records) -> Result<PoolList, Refusal> {
    let vms = records.all_vms();
    let copies = vms.iter().filter_map(|vm| vm.open_disk_work()).filter(|it| it.is_revocable());
    let disks = vms.iter().flat_map(|vm| &vm.spec.disks).chain(copies.map(|it| &it.to));
    let disks = disks.map(|disk| (disk.pool(), disk.size));
    let volumes = records.volumes.values().map(|it| (it.value.pool.as_str(), it.value.size));
    let sizes: Vec<(&str, u64)> = disks.chain(volumes).collect();
    let list = space().await;
    let list = list.and_then(|it| Ok(PoolList::read(it, sizes.into_iter())?));
    list.map_err(|error| Refusal::Unavailable(format!("cannot read the pools: {error}")))
}

/// The space of all pools in Ceph's own form, as it is with all copies.
pub(crate) async fn space() -> Result<Value, ProgramError> {
    let (mut space, copies) =
        tokio::try_join!(programs::monitors(QUESTION), programs::monitors(COPIES))?;
    count_all_copies(&mut space, &copies);
    Ok(space)
}
