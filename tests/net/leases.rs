//! Tests that the kernel ends the lease of VMs on a bridge. The cluster tests have VMs that share a link.

use anyhow::Result;
use tokio::runtime::Builder;
use trilith_nftables::{Nftables, Sets};
use trilith_sim::contract::nftables::{CARD, check};
use trilith_tests::command::sh;
use trilith_tests::network::{Neighbour, Network};

#[test]
fn frames_of_a_vm_pass_a_bridge_only_while_a_confirmed_timer_runs() -> Result<()> {
    let (_network, vm) = (Network::isolate()?, Neighbour::new()?);
    sh("ip link add br0 up type bridge")?;
    sh("ip address add 10.0.0.1/24 dev br0")?;
    sh(&format!("ip link add vnet0 up master br0 type veth peer name card address {CARD}"))?;
    vm.take("card")?;
    vm.sh("ip link set card up")?;
    vm.sh("ip address add 10.0.0.2/24 dev card")?;
    let mut kernel = (Nftables::open()?, Sets::open()?);
    let passes = |seconds: u8| vm.sh(&format!("ping -c 1 -i 0.2 -w {seconds} 10.0.0.1")).is_ok();
    Builder::new_current_thread().enable_time().build()?.block_on(check(&mut kernel, passes))
}
