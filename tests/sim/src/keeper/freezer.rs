//! The control groups of the QEMUs, and the restart of a fenced node.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::{sleep, timeout};
use trilith_host::fs;
use trilith_host::task::spawn_local;
use trilith_keeper::Sink;
use trilith_keeper::freezer::{AGAIN, FENCED, Groups, Order, carry_out};
use trilith_types::names::{MacAddr, VmId};

use super::server;
use crate::node;
use crate::world::server::Server;
use crate::world::{State, world};

/// The latest QEMU of each VM in one boot.
#[derive(Default)]
pub(super) struct Guests(State<BTreeMap<VmId, Guest>>);

pub(super) struct Guest {
    /// The number of earlier QEMUs of the VM. libvirt gives each one a scope with another name.
    number: u64,
    pub(super) cards: Vec<MacAddr>,
    is_frozen: bool,
}

impl Guests {
    pub(super) fn add(&self, vm: &VmId, cards: Vec<MacAddr>) {
        self.0.with(|all| {
            let number = all.get(vm).map_or(0, |earlier| earlier.number + 1);
            all.insert(vm.clone(), Guest { number, cards, is_frozen: false });
        });
    }

    pub(super) fn is_frozen(&self, vm: &VmId) -> bool {
        self.0.with(|all| all.get(vm).is_some_and(|it| it.is_frozen))
    }

    pub(super) fn any_card(&self, vm: &VmId, passes: impl FnMut(MacAddr) -> bool) -> bool {
        self.0.with(|all| all.get(vm).is_some_and(|it| it.cards.iter().copied().any(passes)))
    }

    fn group(&self, vm: &VmId) -> Option<String> {
        let number = self.0.with(|all| all.get(vm).map(|it| it.number))?;
        Some(format!("/machine.slice/{vm}-{number}.scope"))
    }

    pub(super) fn change(&self, vm: &VmId, change: impl FnOnce(&mut Guest)) {
        self.0.with(|all| all.get_mut(vm).map(change));
    }
}

/// Starts a task in the place of the keeper's thread.
pub(super) fn start() -> Sink<Order> {
    let (orders, received) = unbounded_channel();
    spawn_local(work(received));
    Box::new(move |order: Order| drop(orders.send(order)))
}

async fn work(mut orders: UnboundedReceiver<Order>) {
    let Some(mut order) = orders.recv().await else { return };
    let (kernel, mut is_new) = (Kernel(server()), true);
    loop {
        if order != Order::Idle {
            // The thread has no real-time priority, and reads all of `/proc`.
            sleep(world().millis(1..=30)).await;
        }
        carry_out(&kernel, &order, is_new);
        match timeout(AGAIN, orders.recv()).await {
            Ok(Some(next)) => (order, is_new) = (next, true),
            Ok(None) => return,
            Err(_) => is_new = false,
        }
    }
}

struct Kernel(Arc<Server>);

impl Kernel {
    /// The VMs that have a QEMU, each with its control group.
    fn groups(&self) -> Vec<(String, VmId)> {
        let guests = self.0.model::<Guests>();
        let own = node::vms::qemus_on(self.0.id).into_iter();
        own.filter_map(|vm| Some((guests.group(&vm)?, vm))).collect()
    }
}

impl Groups for Kernel {
    fn find(&self, vms: &BTreeSet<VmId>) -> io::Result<BTreeSet<String>> {
        Ok(self.groups().into_iter().filter(|(_, vm)| vms.contains(vm)).map(|it| it.0).collect())
    }

    fn write(&self, groups: &BTreeSet<String>, file: &str, value: &str) -> io::Result<()> {
        for (_, vm) in self.groups().into_iter().filter(|(group, _)| groups.contains(group)) {
            match (file, value) {
                ("cgroup.freeze", "0" | "1") => {
                    self.0.model::<Guests>().change(&vm, |guest| guest.is_frozen = value == "1");
                }
                ("cgroup.kill", "1") => node::kill_qemu(self.0.id, &vm),
                _ => return Err(io::ErrorKind::InvalidInput.into()),
            }
        }
        Ok(())
    }

    /// `trilith-fenced.path` starts a unit whose success reboots the node in order.
    fn request_restart(&self) -> io::Result<()> {
        if !fs::exists(FENCED) {
            fs::replace(FENCED, "")?;
            node::reboot(self.0.id);
        }
        Ok(())
    }
}
