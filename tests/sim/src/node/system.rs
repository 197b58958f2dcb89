//! The boot loader, the kernel's files, and the orderly shutdowns of systemd.

use std::future::pending;
use std::sync::{Arc, OnceLock};

use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use trilith_cluster::shutdown::Action;
use trilith_config::cluster_file::NetworkName;
use trilith_host::fs::Durability;
use trilith_protocol::volumes::variables;
use trilith_types::names::NodeId;
use trilith_types::networks::catalog::REPORT;

use super::disk::{self, Defect, Disk};
use super::vms;
use crate::world::process::Process;
use crate::world::server::{Power, Server};
use crate::world::{units, world};
use crate::{ceph, keeper, power};

/// Exists if the boot loader has counted this boot as a try.
pub(super) const COUNTED: &str =
    "/sys/firmware/efi/efivars/LoaderBootCountPath-4a67b082-0a4c-41cf-b6c7-440b29bb8c4f";

/// The state of one boot.
#[derive(Default)]
struct Boot {
    has_begun: OnceLock<()>,
    /// The first request for a shutdown.
    shutdown: watch::Sender<Option<Action>>,
}

/// Returns the server of the calling unit. The first call in a boot starts the models of this module.
pub(super) fn begin() -> Arc<Server> {
    let server = Arc::clone(&Process::current().server);
    if server.model::<Boot>().has_begun.set(()).is_ok() {
        load(&server);
        // This task belongs to no process, so that no fault of a unit hits it.
        tokio::task::spawn_local(live(Arc::clone(&server), server.power()));
    }
    server
}

/// Chooses the release, and writes the files that describe it and the server.
fn load(server: &Server) {
    let write = |path: &str, text: String| server.write(path, text, Durability::Cached);
    if disk::with(server.id, Disk::boot) {
        write(COUNTED, String::new());
    }
    let version = super::release(server.id);
    write("/proc/cmdline", format!("roothash={}\n", disk::digest(&version)));
    write("/etc/os-release", format!("IMAGE_VERSION={version}\n"));
    let (uuid, serial) = power::identity(server.id);
    write("/sys/class/dmi/id/product_uuid", uuid);
    write("/sys/class/dmi/id/product_serial", serial);
    // The controller fills the volumes for the firmware of VMs from these files.
    for name in
        ["OVMF/OVMF_VARS_4M", "OVMF/OVMF_VARS_4M.ms", "AAVMF/AAVMF_VARS", "AAVMF/AAVMF_VARS.ms"]
    {
        server.write(format!("/usr/share/{name}.fd"), variables::sample(), Durability::Cached);
    }
    // `trilith-network` has no problems, and no load balancers.
    write(REPORT, "{}".to_owned());
}

async fn live(server: Arc<Server>, boot: Power) {
    let action = tokio::select! {
        biased;
        () = server.leaves(boot) => return,
        never = follow_gateway(&server) => match never {},
        action = until_end(&server) => action,
    };
    if action == Action::Reboot {
        server.power_on();
    }
}

/// Waits until the system has switched its server off, and returns whether it boots again.
async fn until_end(server: &Server) -> Action {
    let world = world();
    if disk::with(server.id, |disk| disk.defect()) == Some(Defect::Panics) {
        world.note(format_args!("the kernel of {} panics", server.name));
        server.power_off();
        return Action::Reboot;
    }
    let action = requested(server).await;
    world.note(format_args!("{} begins its {action}", server.name));
    // No order keeps these two running.
    server.stop_unit("updater");
    server.stop_unit("health-check");
    vms::shut_down(server.id).await;
    stop_units(server).await;
    world.note(format_args!("{} has shut down", server.name));
    server.halt();
    action
}

/// Waits for `systemctl`, or for a file of the controller, as `trilith-power@.path` does.
async fn requested(server: &Server) -> Action {
    let mut commands = server.model::<Boot>().shutdown.subscribe();
    let marks = [Action::Reboot, Action::Poweroff]
        .map(|action| (action, format!("/run/trilith-controller/{action}")));
    let [mut reboot, mut poweroff] = marks.each_ref().map(|(_, path)| server.watch_file(path));
    loop {
        if let Some((action, _)) = marks.iter().find(|(_, path)| server.read(path).is_some()) {
            request(server.id, *action);
        }
        if let Some(action) = *commands.borrow_and_update() {
            return action;
        }
        tokio::select! {
            _ = reboot.changed() => {}
            _ = poweroff.changed() => {}
            _ = commands.changed() => {}
        }
    }
}

/// Stops the units that run until the VMs have ended, in the reverse order of their starts.
async fn stop_units(server: &Server) {
    let world = world();
    for unit in ["api", "controller", "libvirt", "patroni", ceph::OSD] {
        sleep(world.millis(0..=500)).await;
        server.stop_unit(unit);
    }
    // `trilith-osds-left.service` waits until other OSDs have taken over.
    sleep(world.millis(1000..=5000)).await;
    keeper::stop(server.id).await;
    for unit in units::of(server) {
        server.stop_unit(unit.name);
    }
    // The network still carries the ends of their connections.
    sleep(world.millis(500..=3000)).await;
}

/// Requests the shutdown of a node, unless one has begun.
pub(super) fn request(node: NodeId, action: Action) {
    let boot = world().server(node).model::<Boot>();
    boot.shutdown.send_modify(|first| *first = first.or(Some(action)));
}

/// Whether a server is in an orderly shutdown.
pub fn is_shutting_down(node: NodeId) -> bool {
    let server = world().server(node);
    server.is_up() && server.model::<Boot>().shutdown.borrow().is_some()
}

/// Whether packets pass between a node and its gateway.
pub(super) fn has_upstream(node: NodeId) -> bool {
    let world = world();
    world.network.outside_delay(Some(node), None).is_some()
        && world.network.outside_delay(None, Some(node)).is_some()
}

/// Keeps the gateway's entry in the ARP table up to date.
async fn follow_gateway(server: &Server) -> ! {
    let (world, node) = (world(), server.id);
    let upstream = world.config.nodes[&node].network(NetworkName::Upstream);
    let gateway = upstream.and_then(|it| it.addresses.iter().find_map(|it| it.gateway));
    let Some(gateway) = gateway else { pending::<!>().await };
    loop {
        let answers = has_upstream(node);
        let line = format!("{gateway} 0x1 {}\n", if answers { "0x2" } else { "0x0" });
        server.write("/proc/net/arp", line, Durability::Cached);
        until_upstream(node, !answers).await;
        // The kernel trusts the last answer for up to 45 s, and then probes for 8 s.
        while answers
            && timeout(world.millis(8000..=53_000), until_upstream(node, true)).await.is_ok()
        {
            until_upstream(node, false).await;
        }
    }
}

async fn until_upstream(node: NodeId, works: bool) {
    let mut changes = world().network.watch();
    while has_upstream(node) != works && changes.changed().await.is_ok() {}
}
