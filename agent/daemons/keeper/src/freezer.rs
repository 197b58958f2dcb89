//! Stops and continues VMs by their control groups. libvirt cannot pause a VM whose disks do not
//! answer.
//!
//! This has a thread of its own, because reading the command line of a process can wait for that
//! process.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;
use std::{fs, io};

use trilith_types::names::VmId;

use crate::log::{log, thread};
use crate::system::Sink;

/// The folder of all control groups.
const GROUPS: &str = "/sys/fs/cgroup";
/// The list of the groups that may be frozen, so that the next process lets them continue.
const FROZEN: &str = "/run/trilith-keeper/frozen";
/// The request to restart the node, for `trilith-fenced.path`.
pub const FENCED: &str = "/run/trilith-keeper/fenced";
/// The time between two searches for further VMs.
pub const AGAIN: Duration = Duration::from_secs(1);

/// What should happen to the VMs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Order {
    /// No VM is frozen.
    Idle,
    /// The frozen VMs continue, except these.
    Run(BTreeSet<VmId>),
    /// These VMs stand still.
    Freeze(BTreeSet<VmId>),
    /// These VMs end, and the node restarts.
    End(BTreeSet<VmId>),
}

/// The control groups of the VMs, and systemd's part in a fence.
pub trait Groups {
    /// The folders of the control groups of these VMs.
    fn find(&self, vms: &BTreeSet<VmId>) -> io::Result<BTreeSet<String>>;
    /// Writes to a file of some control groups. An error does not keep the other groups from
    /// getting the value.
    fn write(&self, groups: &BTreeSet<String>, file: &str, value: &str) -> io::Result<()>;
    /// Creates [`FENCED`].
    fn request_restart(&self) -> io::Result<()>;
}

/// The control groups of a real node.
pub(crate) struct Real;

/// The access to the thread.
pub(crate) struct Freezer {
    send: Sink<Order>,
    last: Option<Order>,
}

impl Freezer {
    pub(crate) fn new(send: Sink<Order>) -> Self {
        Self { send, last: None }
    }

    pub(crate) fn set(&mut self, order: Order) {
        if self.last.as_ref() != Some(&order) {
            (self.send)(order.clone());
            self.last = Some(order);
        }
    }

    /// Whether VMs may be frozen, also by an earlier process.
    pub(crate) fn is_frozen() -> bool {
        trilith_host::fs::exists(FROZEN)
    }
}

/// Starts the thread.
pub(crate) fn start() -> io::Result<Sink<Order>> {
    let (orders, received) = channel();
    thread("freezer", move || work(&received))?;
    // The thread does not end before the program.
    Ok(Box::new(move |order| drop(orders.send(order))))
}

fn work(orders: &Receiver<Order>) {
    let Ok(mut order) = orders.recv() else { return };
    let mut is_new = true;
    loop {
        carry_out(&Real, &order, is_new);
        match orders.recv_timeout(AGAIN) {
            Ok(next) => {
                order = next;
                is_new = true;
            }
            Err(RecvTimeoutError::Timeout) => is_new = false,
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// Carries out an order for the VMs that exist now. `is_new`: for the first time.
pub fn carry_out(kernel: &impl Groups, order: &Order, is_new: bool) {
    if let Err(error) = try_carry_out(kernel, order, is_new) {
        log(format!("cannot stop or continue VMs: {error}"));
    }
}

fn try_carry_out(kernel: &impl Groups, order: &Order, is_new: bool) -> io::Result<()> {
    let frozen = trilith_host::fs::read_to_string(FROZEN).ok();
    let mut groups: BTreeSet<String> =
        frozen.iter().flat_map(|it| it.lines()).map(Into::into).collect();
    match order {
        Order::Idle => Ok(()),
        Order::Run(_) if frozen.is_none() => Ok(()),
        Order::Run(except) => {
            let still_frozen = &kernel.find(except)? & &groups;
            kernel.write(&(&groups - &still_frozen), "cgroup.freeze", "0")?;
            if !still_frozen.is_empty() {
                if is_new {
                    log(
                        "VMs that have just arrived stand still until the controller confirms them",
                    );
                }
                return Ok(());
            }
            log("the lease of this node is back: its VMs continue");
            trilith_host::fs::remove(FROZEN)
        }
        Order::Freeze(vms) => {
            if frozen.is_none() {
                log("most coordinators grant this node no lease: its VMs stand still");
            }
            groups.extend(kernel.find(vms)?);
            trilith_host::fs::replace(FROZEN, Vec::from_iter(groups.clone()).join("\n"))?;
            kernel.write(&groups, "cgroup.freeze", "1")
        }
        Order::End(vms) => {
            if !trilith_host::fs::exists(FENCED) {
                log("this node is fenced: its VMs end, and it restarts");
            }
            let ended = kill(kernel, vms).map(drop);
            kernel.request_restart().and(ended)
        }
    }
}

/// Kills VMs. Returns whether any of them still had a process.
pub(crate) fn kill(kernel: &impl Groups, vms: &BTreeSet<VmId>) -> io::Result<bool> {
    let groups = kernel.find(vms)?;
    kernel.write(&groups, "cgroup.kill", "1").map(|()| !groups.is_empty())
}

impl Groups for Real {
    fn request_restart(&self) -> io::Result<()> {
        fs::write(FENCED, "")
    }

    fn write(&self, groups: &BTreeSet<String>, file: &str, value: &str) -> io::Result<()> {
        let mut result = Ok(());
        for group in groups.iter().map(Path::new) {
            // The VM may have ended in the meantime.
            let written = fs::write(group.join(file), value);
            result = result.and(if group.exists() { written } else { Ok(()) });
        }
        result
    }

    fn find(&self, vms: &BTreeSet<VmId>) -> io::Result<BTreeSet<String>> {
        let processes =
            fs::read_dir("/proc")?.flatten().filter_map(|it| it.file_name().to_str()?.parse().ok());
        let group_of_vm = |process: u32| {
            let read = |file| fs::read_to_string(format!("/proc/{process}/{file}")).ok();
            read("comm").filter(|name| name.starts_with("qemu-system"))?;
            let command_line = read("cmdline")?;
            let uuid = command_line.split('\0').skip_while(|word| *word != "-uuid").nth(1)?;
            let id = VmId::try_from(uuid.to_owned()).ok().filter(|id| vms.contains(id))?;
            let groups = read("cgroup")?;
            let current_group = groups.lines().find_map(|line| line.strip_prefix("0::"))?;
            let own = own_group(current_group, &id);
            let folder = format!("{GROUPS}{own}");
            if !current_group.starts_with(&own) {
                let enter = || fs::write(format!("{folder}/cgroup.procs"), process.to_string());
                let entered = fs::create_dir_all(&folder).and_then(|()| enter());
                entered.inspect_err(|error| log(format!("cannot use {folder}: {error}"))).ok()?;
            }
            Some(folder)
        };
        Ok(processes.filter_map(group_of_vm).collect())
    }
}

/// The control group that has only this VM, from the one that its QEMU is in. That is the scope
/// which libvirt has made. In a container without controllers libvirt makes none, and the VM gets a
/// new group.
fn own_group(current_group: &str, vm: &VmId) -> String {
    match current_group.strip_prefix("/machine.slice/").and_then(|rest| rest.split('/').next()) {
        Some(scope) => format!("/machine.slice/{scope}"),
        None if current_group.ends_with(vm.as_str()) => current_group.to_owned(),
        None => format!("{current_group}/{vm}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_vm_has_a_control_group_of_its_own() {
        let vm = VmId::try_from("00000000-0000-4000-8000-000000000001".to_owned()).unwrap();
        let scope = r"/machine.slice/machine-qemu\x2d1\x2done.scope";
        assert_eq!(own_group(&format!("{scope}/libvirt/emulator"), &vm), scope);
        let new = format!("/system.slice/libvirtd.service/{vm}");
        assert_eq!(own_group("/system.slice/libvirtd.service", &vm), new);
        assert_eq!(own_group(&new, &vm), new);
    }
}
