//! `trilith-drain between`: migrates a VM as the client of libvirt on both nodes.
//!
//! After the copy, libvirt's client asks the new node to continue the VM (its call `Finish`). It takes a lost answer for a
//! failure and continues the VM on the old node too (`virDomainMigrateVersion3Full`). So this program ends before that, which
//! leaves the VM stranded on the old node ([`trilith_libvirt::is_stranded`]). A migration from daemon to daemon (peer to peer)
//! has the same fault and cannot be stopped there, so it is not used.
//!
//! Post-copy is not used, because a network fault during it would lose the VM.

use std::mem::ManuallyDrop;
use std::sync::Arc;
use std::sync::mpsc::{self, Sender};
use std::thread;

use anyhow::{Result, bail};
use trilith_libvirt::{Listener, News, Session, job, turn_events};
use trilith_node::services::owned::ceph::LOGIN;
use trilith_node::services::owned::libvirt::SECRETS;
use trilith_node::vms::login::Login;
use trilith_node::vms::{definition, without_profile};
use virt::connect::Connect;
use virt::domain::{Domain, MigrateParameters};
use virt::error::Error;
use virt::sys;

use crate::hypervisor::KEEP_ALIVE;

/// The connections for the memory, each with its own thread for TLS. The main connection must not carry the memory: two
/// threads use it, and QEMU 10.0 can crash when TLS 1.3 changes its key after about 64 GB.
const CONNECTIONS: i32 = 4;
/// The steps in which QEMU slows down a VM that writes too fast, in percent.
const THROTTLE: i32 = 20;

/// The end of a migration.
#[derive(Debug, PartialEq, Eq)]
enum End {
    Moved,
    /// The VM stays, for this reason.
    Failed(String),
    /// The connection to the new node has ended during a call, for this reason.
    Unanswered(&'static str),
}

/// Migrates a VM. If this program ends before, the VM stays where it is; only in the last moment it is left stranded.
pub(crate) fn run(vm: &str, from: &str, to: &str, steady: bool) -> Result<()> {
    turn_events().map_err(anyhow::Error::msg)?;
    let found = Connect::open(Some(&uri(from))).and_then(|old| {
        old.set_keep_alive(KEEP_ALIVE.0, KEEP_ALIVE.1)?;
        Domain::lookup_by_uuid_string(&old, vm)
    });
    let domain = Arc::new(found.map_err(|error| anyhow::Error::msg(error.message().to_owned()))?);
    let (tell, told) = mpsc::channel();
    let (own, target) = (Arc::clone(&domain), uri(to));
    thread::Builder::new().spawn(move || {
        let moved = migrate(&own, &target, steady, guard(tell.clone()));
        tell.send(moved.map_or_else(|it| End::Failed(it.message().to_owned()), |()| End::Moved))
    })?;
    match told.recv()? {
        End::Moved => Ok(()),
        End::Failed(why) => bail!("{why}"),
        End::Unanswered(why) => {
            if let Err(error) = end_if_suspended(&domain) {
                eprintln!("cannot end it on {from} if it is suspended: {}", error.message());
            }
            bail!("{to} has not answered ({why}); if the copy was complete, the VM may run there")
        }
    }
}

fn migrate(domain: &Domain, to: &str, steady: bool, guard: Box<Listener>) -> Result<(), Error> {
    // The connection ends with the program. To close it takes more calls, whose loss would hide the result.
    let new = ManuallyDrop::new(Session::open(to, guard)?);
    new.connect().set_keep_alive(KEEP_ALIVE.0, KEEP_ALIVE.1)?;
    domain.migrate3(new.connect(), parameters(domain, steady)?, flags(domain, steady)?).map(drop)
}

/// A listener that stops the present thread for good if the connection ends during one of its calls.
///
/// libvirt reports that end in the calling thread, before the call returns (`virNetClientIOEventLoopPassTheBuck`). An end
/// between two calls is reported in the thread of its event loop. The next call is then never sent, so the VM may stay.
fn guard(tell: Sender<End>) -> Box<Listener> {
    let caller = thread::current().id();
    Box::new(move |news: News| {
        if let News::Closed(why) = news
            && thread::current().id() == caller
        {
            _ = tell.send(End::Unanswered(why));
            loop {
                thread::park();
            }
        }
    })
}

/// Ends a suspended VM of the cluster that was copied. It would not look stranded, so both copies could be resumed.
fn end_if_suspended(domain: &Domain) -> Result<(), Error> {
    let suspended = (sys::VIR_DOMAIN_PAUSED, sys::VIR_DOMAIN_PAUSED_USER.cast_signed());
    // A copy that has failed leaves no job.
    if domain.get_state()? == suspended
        && job::of(domain)?.is_some_and(|it| it.is_departure && it.sent > 0)
        && definition::start(&domain.get_xml_desc(0)?).is_some()
    {
        domain.destroy()?;
    }
    Ok(())
}

fn uri(node: &str) -> String {
    format!("qemu+tls://{node}/system?pkipath={SECRETS}")
}

fn parameters(domain: &Domain, steady: bool) -> Result<MigrateParameters, Error> {
    let xml = domain.get_xml_desc(sys::VIR_DOMAIN_XML_MIGRATABLE | sys::VIR_DOMAIN_XML_SECURE)?;
    // Without this file, the keys for Ceph were never replaced.
    let login = std::fs::read(LOGIN).ok().and_then(|it| serde_json::from_slice::<Login>(&it).ok());
    let xml = login.and_then(|login| login.switch(&xml)).unwrap_or(xml);
    Ok(MigrateParameters {
        dest_xml: without_profile(&xml),
        parallel_connections: Some(CONNECTIONS),
        auto_converge_increment: (!steady).then_some(THROTTLE),
        ..MigrateParameters::default()
    })
}

/// The migration flags. A persistent VM becomes persistent on the other node, and its definition is removed here.
fn flags(domain: &Domain, steady: bool) -> Result<u32, Error> {
    let pace = if steady { 0 } else { sys::VIR_MIGRATE_AUTO_CONVERGE };
    let live = if must_pause(&domain.get_xml_desc(0)?) { 0 } else { sys::VIR_MIGRATE_LIVE };
    let always = pace
        | live
        | sys::VIR_MIGRATE_PARALLEL
        | sys::VIR_MIGRATE_TLS
        | sys::VIR_MIGRATE_ABORT_ON_ERROR;
    let lasting = sys::VIR_MIGRATE_PERSIST_DEST | sys::VIR_MIGRATE_UNDEFINE_SOURCE;
    Ok(if domain.is_persistent()? { always | lasting } else { always })
}

/// Whether a VM with this description from libvirt must pause for the whole copy.
///
/// Without KVM, QEMU 10.0 misses writes to all but the first block of memory during a live migration: after each round it
/// resets the TLB for the wrong range (`cpu_physical_memory_sync_dirty_bitmap`). The VM would arrive with damaged memory.
fn must_pause(xml: &str) -> bool {
    let has_more_blocks = xml.contains("<memory model=") || xml.contains("<cell id='1'");
    xml.starts_with("<domain type='qemu'") && has_more_blocks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_emulated_vm_with_several_blocks_of_memory_pauses_for_the_copy() {
        let pauses = |kind: &str, more: &str| {
            must_pause(&format!("<domain type='{kind}'><memory unit='KiB'/><cell id='0'/>{more}"))
        };
        assert!(!pauses("qemu", ""));
        for more in ["<cell id='1' cpus='4-7'/>", "<memory model='dimm'/>"] {
            assert!(pauses("qemu", more) && !pauses("kvm", more), "{more}");
        }
    }

    #[test]
    fn only_a_thread_whose_call_is_cut_off_stands_still() {
        let (tell, told) = mpsc::channel();
        let caller = thread::spawn(move || {
            let listener = guard(tell.clone());
            listener(News::Secret);
            thread::scope(|scope| _ = scope.spawn(|| listener(News::Closed("between calls"))));
            listener(News::Closed("in a call"));
            tell.send(End::Moved).unwrap();
        });
        assert_eq!(told.recv().unwrap(), End::Unanswered("in a call"));
        caller.thread().unpark();
        told.recv_timeout(std::time::Duration::from_millis(100)).unwrap_err();
    }
}
