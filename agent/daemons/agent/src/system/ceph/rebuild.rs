//! Passes an operator's order to rebuild the monitor's store on to `trilith-osd search`.

use std::path::Path;

use trilith_node::ceph::rebuild::{FOUND, Found, ORDER, Order, Progress, SEARCH, Search};

use super::{FileError, load, store};
use crate::error::chain;

/// Writes the order, or returns why that is not possible.
pub(crate) fn order(order: Order) -> Result<(), String> {
    let failed = |error: FileError| chain(&error).to_string();
    let search: Option<Search> = load(Path::new(SEARCH)).map_err(failed)?;
    let search = search.ok_or("the node has its monitor's store, or is no coordinator")?;
    let found: Option<Found> = load(Path::new(FOUND)).map_err(failed)?;
    let found = found.ok_or("the node still searches its disks: try again in a moment")?;
    match found.obstacle(&search) {
        Some(obstacle) => Err(obstacle.into()),
        None => store(Path::new(ORDER), &order).map_err(failed),
    }
}

/// The state of the last order.
pub(crate) fn progress() -> Result<Progress, String> {
    // The order is removed after its result is written.
    let is_ordered = Path::new(ORDER).exists();
    let found = load(Path::new(FOUND)).map_err(|error| chain(&error).to_string())?;
    Ok(Progress::of(is_ordered, found))
}
