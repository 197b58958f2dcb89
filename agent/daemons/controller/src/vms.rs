//! The node's part in running VMs: it turns the records in ZooKeeper into orders for the agent, and reports what the
//! agent sees. The coordinator with the lock also takes the steps that [`trilith_cluster::vms::decision`] decides
//! for all VMs.
//!
//! This part has a session of its own, and waits for nothing that the rollout does: if one of them fails, the other
//! continues. Only requests to move VMs are passed on to the rollout, which has priority ([`crate::rounds`]).

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{info, warn};
use trilith_cluster::records::{Snapshot, TREE};
use trilith_cluster::upstream::Contact;
use trilith_cluster::vms::moves::Requests;
use trilith_cluster::vms::targets::Permits;
use trilith_cluster::vms::{Vm, cpus};
use trilith_node::render::records::Accounts;
use trilith_node::render::rollout::settings::{ACCOUNT, Settings};
use trilith_node::services::owned::rollout::SECRETS;
use trilith_types::names::VmId;
use trilith_zookeeper::{Options, Store, StoreError};

use crate::departures::Departures;
use agent::Agent;
use lead::Lead;
use leases::Leases;
use node::Node;
use scope::Scope;
use site::Member;
use ups::Ups;

mod absences; // `noout` for nodes that are away on purpose
mod agent; // what the agent sees
mod balancer; // automatic moves
pub(crate) mod bmcs; // checks management controllers and PDUs
mod copy; // the copy of the records in Ceph
mod disks; // disks that move to another pool, or leave their VM
mod dns; // the names of VMs in the site's DNS
mod evidence; // what BMCs, PDUs and Ceph know about silent and fenced nodes
mod failures; // the nodes that have failed, and new nodes for their VMs
mod fences; // shuts failed nodes out of Ceph, switches them off, and admits them again
mod freezes; // the results of freezes, beside the records
mod gateway; // whether this node has the upstream network
pub(crate) mod health; // whether this coordinator can serve requests
pub(crate) mod keepers; // the state of keepers and fences, for the rollout
mod lead; // decisions for all VMs, on the coordinator with the lock
mod leases; // the connection to the keeper
mod networks; // the records of networks for this node, and its report about them
mod node; // orders for the agent, and the report of this node
mod nodown; // `nodown` while the whole cluster goes off
mod ports; // whether the ports of VMs are open
mod removed; // nodes that the cluster file no longer has
mod repairs; // VMs that a rollout has restarted or displaced
mod root; // closes the root of ZooKeeper to clients without an account
mod scope; // all records, or the part that concerns this node
mod site; // the shutdown of the whole cluster
mod space; // keeps pools from filling up
mod stalls; // keeps Ceph and Postgres from waiting for silent nodes
mod steps; // carries out what was decided
mod stopping; // nodes that shut down
mod stored; // the fences on the disk, for the keeper of the next boot
mod tasks; // stores the results of tasks
mod tree; // folders of the records, and who may change them
mod ups; // the state of the UPS, and its command
mod volumes; // removes deleted volumes
mod watches; // VMs that have just regained their contact with Ceph
mod work; // changes of volumes, which take time
mod worker; // a process that changes volumes

/// The session timeout. After it, the other nodes see this node as silent, and its lock is released.
const SESSION: Duration = Duration::from_secs(10);
/// The longest time between two looks at the records without a change.
const PERIOD: Duration = Duration::from_secs(30);
/// The same while VMs of this node move. The program that moves them sends no events.
const MOVES: Duration = Duration::from_secs(2);
/// The longest wait for a read of the records during which none of them changes.
const QUIET: Duration = Duration::from_secs(1);

/// Runs until the program is stopped. `requests` gets what people have requested of this node.
pub(crate) async fn run(
    settings: Settings,
    requests: watch::Sender<Option<Requests>>,
    departures: Departures,
) {
    let Some(accounts) = settings.records.clone() else {
        requests.send_replace(Some(Requests::default()));
        // The rollout writes the request again in each round, and reports an error.
        let _ = departures.permit(Permits::default(), &BTreeMap::new());
        warn!(
            "no VMs: the node bundle is from an older release. `trilith apply` gives every node a new one"
        );
        return;
    };
    let (mut agent, mut leases) = (Agent::follow(), Leases::follow(&settings));
    let (mut contact, mut ups) = (gateway::follow(&settings), Ups::follow(&settings));
    let (mut log, mut scope) = (Log::default(), Scope::new(&settings, &mut agent).await);
    if crate::demand::is_sparing(&settings) {
        // Until the records are read, the node may have VMs, and the rollout lacks their rules.
        crate::shutdown::answer(true, || None);
        crate::demand::note(true);
    }
    pause(crate::demand::first_session(&settings)).await;
    loop {
        let Err(error) = session(
            &settings,
            &accounts,
            (&mut agent, &mut leases, &mut contact, &mut ups),
            (&requests, &mut log, &mut scope),
            &departures,
        )
        .await;
        leases.lose_session();
        ups.lose_session();
        log.tell(&format!("no ZooKeeper session, connecting again: {error}"));
        pause(crate::demand::next_session(&settings)).await;
    }
}

/// Waits until the time for a session. A shutdown, an operator and a rollout need it soon.
async fn pause((urgent, latest): (Instant, Instant)) {
    sleep_until(urgent).await;
    // Cancel-safe: the question is repeated, and the demand lasts.
    tokio::select! {
        biased;
        () = sleep_until(latest) => {}
        () = crate::shutdown::asked() => {}
        () = crate::demand::raised() => {}
    }
}

/// The states that outlast a session.
type Followed<'a> = (&'a mut Agent, &'a mut Leases, &'a mut watch::Receiver<Contact>, &'a mut Ups);

/// Works until the session is over.
async fn session(
    settings: &Settings,
    accounts: &Accounts,
    (agent, leases, contact, ups): Followed<'_>,
    (requests, log, scope): (&watch::Sender<Option<Requests>>, &mut Log, &mut Scope),
    departures: &Departures,
) -> Result<!, StoreError> {
    let store = connect(settings, accounts).await?;
    let mut cache = scope.read(&store).await?;
    let mut node = Node::new(settings, accounts, departures.clone());
    let mut lead = accounts.writer.as_ref().map(|_| Lead::new(settings, accounts, departures));
    let (mut vms, mut member) = (BTreeMap::new(), Member::new(settings, accounts));
    loop {
        let (seen, gateway) = (agent.state(), *contact.borrow_and_update());
        scope.adjust(&mut cache, seen.as_ref(), gateway).await?;
        let records = cache.snapshot();
        follow(&mut vms, records);
        let keeper = leases.update(records, &vms, seen.as_ref());
        node.upstream = gateway::report(gateway, settings.node, records);
        let is_mute =
            seen.is_none() && agent.age() >= settings.availability.fence_after.as_duration();
        let barred = &scope.foreign(&vms) | &leases.unnamed;
        let updated = node.update(&store, &cache, &vms, (seen, keeper, &barred)).await;
        let updated = updated.and(node.report_boot(&store, records, is_mute).await);
        // An error that ends the session appears again below.
        if let Err(error) = updated.and(member.update(&store, &cache, ups).await) {
            log.tell(&error.to_string());
        }
        let period = if node.is_moving(&vms) { MOVES } else { PERIOD };
        inform(requests, &mut node.requests, settings, records, &vms);
        // The versions come first: `has_gap` notes further changes, which are newer than the whole copy.
        if let Some(lead) = &mut lead
            && let versions = steps::versions(&cache)
            && !cache.has_gap()?
            && let Err(error) = lead.round(&store, &cache, &versions).await
        {
            log.tell(&error.to_string());
        }
        // Cancel-safe: `Scope::outdated` is documented as such, and the others only wait for values that stay.
        tokio::select! {
            changed = scope.outdated(&mut cache) => changed?,
            () = crate::demand::raised() => {}
            () = agent.changed() => {}
            () = leases.changed() => {}
            Ok(()) = contact.changed() => {}
            () = ups.changed() => {}
            () = departures.changed() => {}
            () = crate::shutdown::asked() => {}
            () = node.ports.opened() => {}
            () = node.networks.changed() => {}
            () = lead::wait(lead.as_mut()) => {}
            () = sleep(period) => {}
        }
        // Nothing is decided from an outdated copy, however long the read takes.
        cache.catch_up(QUIET).await?;
    }
}

/// Passes on what a rollout and a shutdown of this node need from the records.
fn inform(
    news: &watch::Sender<Option<Requests>>,
    requests: &mut Requests,
    settings: &Settings,
    records: &Snapshot,
    vms: &BTreeMap<VmId, Vm>,
) {
    requests.keepers = keepers::read(settings, records);
    requests.starting = repairs::starting(settings, records, vms);
    requests.missing_features = cpus::all_missing(records);
    stopping::advise(settings, records, vms);
    crate::rounds::news::send(news, settings, requests, records);
}

async fn connect(settings: &Settings, accounts: &Accounts) -> Result<Store, StoreError> {
    let store = Store::connect(&options(settings, accounts)).await?;
    if accounts.writer.is_some() {
        root::Root::new(settings, accounts).renew(&store).await?;
        tree::create(&store, settings, accounts).await?;
    }
    // A server that lags behind may lack a fence, and the keeper must not forget one.
    store.sync(TREE).await?;
    Ok(store)
}

fn options(settings: &Settings, accounts: &Accounts) -> Options {
    // The agents' account owns the folder above the records.
    let passwords = std::iter::once(&settings.password).chain(&settings.former);
    let agents = passwords.map(|password| (ACCOUNT.to_owned(), password.clone()));
    Options {
        servers: settings.zookeeper.clone(),
        certificates: SECRETS.into(),
        accounts: accounts.logins().into_iter().chain(agents).collect(),
        session: SESSION,
    }
}

/// Updates a map of all VMs, also those in the trash. Only the changed ones are copied.
fn follow(vms: &mut BTreeMap<VmId, Vm>, records: &Snapshot) {
    vms.retain(|id, vm| records.vm(id).is_some_and(|it| it.value == *vm));
    for vm in records.all_vms() {
        if !vms.contains_key(&vm.id) {
            vms.insert(vm.id.clone(), vm.clone());
        }
    }
}

/// Logs messages, unless they repeat the last one.
#[derive(Debug, Default)]
struct Log(String);

impl Log {
    fn tell(&mut self, what: &str) {
        if self.0 != what {
            info!("VMs: {what}");
            what.clone_into(&mut self.0);
        }
    }
}
