//! Tests that the kernel ends the lease of VMs on a bridge. The cluster tests have VMs that share a link.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use trilith_core::cluster::keeper::filter::{Edit, Table};
use trilith_core::types::names::MacAddr;
use trilith_nftables::{Nftables, Sets};
use trilith_tests::command::sh;
use trilith_tests::network::{Neighbour, Network};

const CARD: MacAddr = MacAddr([0x52, 0, 0, 0, 0, 1]);

#[test]
fn frames_of_a_vm_pass_a_bridge_only_while_a_confirmed_timer_runs() -> Result<()> {
    let (_network, vm) = (Network::isolate()?, Neighbour::new()?);
    sh("ip link add br0 up type bridge")?;
    sh("ip address add 10.0.0.1/24 dev br0")?;
    sh(&format!("ip link add vnet0 up master br0 type veth peer name card address {CARD}"))?;
    vm.take("card")?;
    vm.sh("ip link set card up")?;
    vm.sh("ip address add 10.0.0.2/24 dev card")?;
    let (mut nftables, mut sets) = (Nftables::open()?, Sets::open()?);
    let passes = |seconds: u8| vm.sh(&format!("ping -c 1 -i 0.2 -w {seconds} 10.0.0.1")).is_ok();
    let table = Table::of_vms(true);
    ensure!(sets.change(&[table], &table.arm(6)).is_err(), "the table does not exist");
    nftables.run(&table.for_vms(None))?;
    ensure!(passes(10), "a VM that needs no lease");
    nftables.run(&table.set_cards([CARD].iter()))?;
    sets.change(&[table], &table.arm(7))?;
    ensure!(!passes(1), "the request is not confirmed");
    let failing = [table.arm(8), Table::confirm(8), vec![Edit::Flush("missing")]].concat();
    ensure!(
        sets.change(&[table], &failing).is_err() && !passes(1),
        "a part of a transaction counts"
    );
    sets.change(&[table], &[table.arm(9), Table::confirm(9)].concat())?;
    ensure!(passes(3), "the lease lasts");
    sets.change(&[table], &Table::close())?;
    ensure!(!passes(1), "the lease is given back");
    sets.change(&[table], &[table.arm(10), Table::confirm(10)].concat())?;
    ensure!(passes(3), "the next lease lasts");
    let end = Instant::now() + Duration::from_secs(30);
    while passes(1) {
        ensure!(Instant::now() < end, "the lease does not end");
    }
    Ok(())
}
