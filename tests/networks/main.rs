//! Tests the networks of VMs on the image's kernel, which has VRFs, VLANs and connection tracking for bridges. The test
//! `networks::` of `tests/vm` runs this program in a VM or in User-Mode Linux, in a folder with the node bundles and the programs.
//!
//! Four nodes, a router and the VMs are network namespaces. Each node has its real firewall, FRR, `trilith-network` and
//! `trilith-responder`. The test takes the part of the API and of the controller, with their functions from the core.

mod acl; // the rules at the border of a network
mod bridged; // VLANs on a trunk
mod exits; // NAT, routed networks, public addresses and load balancers
mod figures; // times and throughput
mod guards; // what a VM cannot reach or forge
mod migrations; // live migrations of a real QEMU
mod moves; // VMs that move, and changes while packets flow
mod namespace; // a network namespace with its own /run
mod paths; // packets between VMs, and security groups
mod routers; // unfiltered ports, foreign addresses and rate limits
mod services; // DHCP, DNS, NTP and metadata
mod traffic; // servers, connections and frames
mod world; // the nodes, the router, the records and the VMs

use std::time::Instant;

use anyhow::{Result, ensure};

use world::World;

/// A check that leaves the VMs on their nodes.
type Check = fn(&mut World) -> Result<()>;

/// Each function with its name.
macro_rules! named {
    ($($check:path),* $(,)?) => { [$((stringify!($check), $check as Check)),*] };
}

/// Runs the checks whose name contains a word of `TRILITH_CHECKS`, or all, also after one has failed.
fn run(mut world: World, checks: &[(&str, Check)]) -> Result<()> {
    let wanted = std::env::var("TRILITH_CHECKS").unwrap_or_default();
    let is_wanted = |(name, _): &&(&str, Check)| wanted.split(',').any(|it| name.contains(it));
    ensure!(checks.iter().any(|it| is_wanted(&it)), "TRILITH_CHECKS names no check of this test");
    let mut failed: Vec<&str> = Vec::new();
    for (name, check) in checks.iter().filter(is_wanted) {
        let begin = Instant::now();
        let result = check(&mut world);
        eprintln!(
            "{name}: {:?} after {} s",
            result.as_ref().map_err(|it| format!("{it:#}")),
            begin.elapsed().as_secs()
        );
        failed.extend(result.is_err().then_some(*name));
    }
    ensure!(failed.is_empty(), "failed: {failed:?}\n{}", world.logs());
    Ok(())
}

#[test]
fn invariants() -> Result<()> {
    run(
        World::start()?,
        &named![
            paths::silent_vms_on_hypervisors_reach_each_other_without_a_third_node,
            paths::tenants_with_the_same_addresses_stay_apart,
            paths::groups_pass_only_what_their_rules_allow,
            guards::a_vm_reaches_no_core_address_and_no_other_port_of_its_node,
            guards::forged_frames_never_leave_their_port,
            services::the_own_node_answers_dhcp_once_also_without_records,
            services::the_gateway_answers_dns_ntp_and_metadata,
            bridged::a_vlan_connects_vms_and_hosts_but_not_the_node,
            exits::nat_keeps_tenants_apart,
            exits::nat_drops_only_nfs_to_the_server_of_the_backups,
            acl::rules_apply_in_their_order_and_only_across_the_border,
            exits::a_routed_network_is_reached_through_each_coordinator,
            exits::public_addresses_and_forwarded_ports_follow_their_vm,
            exits::a_load_balancer_uses_its_healthy_members,
            moves::no_packet_is_lost_by_restarts_or_new_networks,
            moves::foreign_objects_stay_and_own_ones_return,
            moves::nodes_follow_a_move_before_bgp_does,
            moves::streams_and_entries_survive_moves_of_a_silent_vm,
            guards::a_port_has_a_limit_of_connections,
        ],
    )
}

#[test]
fn figures() -> Result<()> {
    run(
        World::start()?,
        &named![
            figures::new_port,
            figures::gap_of_a_move,
            figures::throughput,
            figures::lost_way,
            figures::many_networks
        ],
    )
}

#[test]
fn migrations() -> Result<()> {
    run(World::start()?, &named![migrations::a_stream_survives_live_migrations_under_closed_rules])
}

#[test]
fn routers() -> Result<()> {
    run(
        routers::world()?,
        &named![
            routers::a_router_passes_two_vlans_and_serves_dhcp,
            routers::only_a_router_sends_from_any_address_and_only_into_its_vlans,
            routers::a_silent_router_is_reached_in_its_vlans_after_a_move,
            routers::a_rate_limit_drops_the_excess,
            routers::vms_fall_silent_when_the_lease_ends,
        ],
    )
}
