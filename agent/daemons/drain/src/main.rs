//! `trilith-drain`: migrates the requested VMs to other nodes, one after the other, while they run: before their node
//! restarts, and when a person has requested it. Its unit starts it when `trilith-controller` writes a request, and it ends
//! when the request is removed.
//!
//! It is a separate program without network access, because access to libvirt means full control of a node.
//! `trilith-controller`, which communicates over the network, can only name VMs of this node and nodes of this cluster, and
//! has no access to this node's libvirt socket.
//!
//! Two other parts of a migration are commands of this program:
//!
//! - `between UUID FROM TO [steady]` is the client of libvirt on both nodes; with `steady`, the VM is not slowed down.
//!   A controller runs it.
//! - `admit` checks the definition of an arriving VM, which is on standard input. libvirt's hook runs it.

mod between; // the client of libvirt on both nodes
mod controller; // asks the controller for a migration
mod functions; // takes virtual functions from a VM for its move
mod hypervisor; // live migration of VMs by libvirt
mod pilot; // speed, pause and abort of a migration
mod run; // main loop: look up the VMs, migrate the next one
mod shutdown; // `leave` and `end`: the VMs of a node that shuts down
mod tell; // reports the progress

use std::io::{read_to_string, stdin};
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail, ensure};
use trilith_node::vms::arrival::{KNOWN, LATE, PATIENCE, SWITCH, is_unknown, objection};
use trilith_protocol::shutdown::{ENDING, MOVING};

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let done = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => run::run(),
        ["between", vm, from, to] => between::run(vm, from, to, false),
        ["between", vm, from, to, "steady"] => between::run(vm, from, to, true),
        ["admit"] => admit_input(),
        ["leave"] => shutdown::leave(),
        ["end"] => shutdown::end(),
        _ => Err(anyhow!(
            "usage: trilith-drain [between UUID FROM TO [steady] | admit | leave | end]"
        )),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "the file of the controller sends no event")]
fn admit_input() -> Result<()> {
    let (definition, end) = (read_to_string(stdin())?, Instant::now() + PATIENCE);
    while Path::new(LATE).exists() && !is_known(&definition) && Instant::now() < end {
        std::thread::sleep(Duration::from_millis(100));
    }
    admit(&definition, |path| Path::new(path).exists())
}

fn is_known(definition: &str) -> bool {
    let known = std::fs::read(KNOWN).ok().and_then(|it| serde_json::from_slice(&it).ok());
    !is_unknown(definition, &known.unwrap_or_default())
}

/// Refuses a VM that must not arrive. `exists` tells whether the node has a file.
fn admit(definition: &str, exists: impl Fn(&str) -> bool) -> Result<()> {
    ensure!(!exists(MOVING) && !exists(ENDING), "the new node shuts down; choose another node");
    if let Some(part) = objection(definition)?.filter(|_| exists(SWITCH)) {
        bail!(
            "the new node refuses a VM with access to its files or devices; remove this part: {part}"
        );
    }
    ensure!(
        is_known(definition),
        "the new node has not read the record of this VM; try again when `trilith status` shows that node as online"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_vm_arrives_during_any_step_of_a_shutdown() {
        let definition = "<domain><name>web1</name></domain>";
        admit(definition, |path| path == SWITCH).unwrap();
        for mark in [MOVING, ENDING] {
            let refusal = admit(definition, |path| path == mark).unwrap_err();
            assert!(refusal.to_string().contains("shuts down"), "{mark}: {refusal}");
        }
    }
}
