//! The sets of nftables with which the kernel ends a lease.

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::sleep;
use trilith_keeper::Filter;
use trilith_protocol::keeper::Lease;
use trilith_protocol::keeper::filter::{Edit, Table};
use trilith_types::names::MacAddr;

/// The card of the VM, at the port `vnet0` of a bridge.
pub const CARD: MacAddr = MacAddr([0, 0x50, 0x56, 0, 0, 1]);

/// Checks a kernel without tables. `passes`: whether a frame of [`CARD`] passes within so many seconds.
pub async fn check(filter: &mut impl Filter, passes: impl Fn(u8) -> bool) -> Result<()> {
    let table = Table::of_vms(true);
    let lease = |round| [table.arm(round), Table::confirm(round)].concat();
    ensure!(filter.change(&[table], &table.arm(6)).is_err(), "the table does not exist");
    filter.run(&table.for_vms(None))?;
    ensure!(passes(10), "a VM that needs no lease");
    filter.run(&table.set_cards([CARD].iter()))?;
    filter.change(&[table], &table.arm(7))?;
    ensure!(!passes(1), "the request is not confirmed");
    let failing = [lease(8), vec![Edit::Flush("missing")]].concat();
    ensure!(
        filter.change(&[table], &failing).is_err() && !passes(1),
        "a part of a transaction counts"
    );
    filter.change(&[table], &lease(9))?;
    ensure!(passes(3), "the lease lasts");
    filter.change(&[table], &Table::close())?;
    ensure!(!passes(1), "the lease is given back");
    filter.change(&[table], &lease(10))?;
    ensure!(passes(3), "the next lease lasts");
    filter.change(&[table], &table.arm(11))?;
    sleep(Duration::from_millis(Lease::Node.lasts() + 100)).await;
    filter.change(&[table], &table.arm(12))?;
    ensure!(!passes(1), "the lease ends, although a later request is armed");
    filter.change(&[table], &Table::confirm(11))?;
    ensure!(!passes(1), "a confirmation after the end of its timer");
    filter.change(&[table], &lease(13))?;
    ensure!(passes(3), "the lease returns");
    filter.run(&(table.for_vms(None) + &table.set_cards([CARD].iter())))?;
    ensure!(!passes(1), "a new table has no lease");
    filter.run(&table.set_cards([].iter()))?;
    ensure!(passes(10), "the card needs no lease any more");
    filter.run(&table.set_unfiltered(["vnet0".to_owned()].iter()))?;
    ensure!(!passes(1), "an unfiltered port needs the lease with any address");
    filter.change(&[table], &lease(14))?;
    ensure!(passes(3), "the unfiltered port has the lease");
    Ok(())
}
