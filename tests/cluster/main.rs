//! Tests whole clusters in containers. Needs root, the tools tree and an image; `ci/test` builds them and runs the
//! tests.

#![expect(clippy::print_stdout, reason = "figures are shown in the output of the tests")]

use std::time::Instant;

use anyhow::Result;
use trilith_tests::lab::Lab;
use trilith_tests::quorums::all_formed;
use trilith_tests::scenarios::Scenarios;

mod apply; // changed cluster files on running nodes
mod authority; // replaces secrets and the certificate authority
mod backups; // backups and restores
mod campaign; // random faults
mod clock; // a node with a wrong clock
mod closed; // ports and secrets reachable from outside
mod contracts; // the real services behave like their models in the simulator
mod coordinators; // changes of the list of coordinators
mod copies; // two servers keep two copies each
mod demo; // `ci/demo`, with its web page and its VM
mod disks; // creation of OSDs, with foreign data and power cuts
mod download; // the static tool and the demo, from a web server
mod first_boots; // imported and cloned VMs with a real Debian
mod harness; // the container lab itself
mod layouts; // rings, racks, rented servers and IPv6 alone
mod machines; // VMs: running, migrating, monitored
mod monitoring; // the overview, metrics, history and alerts
mod operators; // an operator's access to nodes
mod overload; // logins at a busy ZooKeeper
mod promises; // the main promises, on one cluster
mod quorum; // quorums: forming, joining, losing nodes
mod rebuild; // one server gets its VMs back from its OSDs
mod replicas; // replication between two clusters
mod restart_lock; // changes that restart all coordinators one after the other
mod rollout; // rollouts over the whole cluster
mod secrets; // refused bundles, and the stored one
mod services; // units killed, stopped, failing and crashing repeatedly
mod site; // direct access to the data of VMs
mod tutorial; // the commands and outputs of the tutorial
mod vms; // VMs of operators, from the image to the removed disks
mod volumes; // volumes of VMs and images in Ceph
mod web; // the web page in a browser

/// Prints a measurement in the output of the test.
fn say(what: &str, since: Instant) {
    println!("{what}: {:.1} s", since.elapsed().as_secs_f64());
}

/// Reports the result of a scenario with faults. After a failure, this removes all cuts and starts the nodes that are
/// off. It fails if the cluster does not form then, because each later scenario would only time out.
fn check_and_repair(all: &mut Scenarios, lab: &Lab, name: &str, result: Result<()>) -> Result<()> {
    let has_passed = result.is_ok();
    all.check(name, result);
    if has_passed {
        return Ok(());
    }
    let repair = || {
        lab.heal(&[])?;
        lab.nodes().filter(|node| !node.is_on()).try_for_each(|node| lab.start(node.name()))?;
        all_formed(lab)
    };
    all.require("the cluster forms after this failure", repair())
}
