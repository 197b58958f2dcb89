//! The VMs in libvirt that were started by an order, on this node or on the one from which they have moved.

use std::collections::{BTreeMap, BTreeSet};

use trilith_libvirt::{is_stranded, job};
use trilith_node::vms::definition;
use trilith_node::vms::live::{self, Hardware};
use trilith_types::names::VmId;
use trilith_types::vms::{Ended, RunState, Seen};
use virt::connect::Connect;
use virt::domain::Domain;
use virt::error::{Error, ErrorNumber};
use virt::sys;

/// The VMs.
#[derive(Debug, Default)]
pub(super) struct Domains {
    /// The states of all, running or not.
    pub(super) states: BTreeMap<VmId, Seen>,
    /// The hardware of those that run, do not move and have no open call.
    pub(super) hardware: BTreeMap<VmId, Hardware>,
    /// Those whose migration was interrupted at its end.
    pub(super) stranded: BTreeSet<VmId>,
    /// Whether one of them moves, or has a call of another client. There is no event if that ends without a change.
    pub(super) moves: bool,
}

impl Domains {
    /// Whether a VM may change without an event. `has_call`: whether a call that freezes or thaws a VM lasts. It may store its
    /// mark only after this look, and a snapshot waits for that mark.
    pub(super) fn may_change_silently(&self, has_call: impl Fn(&VmId) -> bool) -> bool {
        self.moves || self.states.iter().any(|(vm, seen)| seen.live.done.frozen || has_call(vm))
    }
}

/// Reads all VMs. Those in `busy` have a late call, for which a question about their job would wait.
pub(super) fn look(connect: &Connect, busy: &BTreeSet<VmId>) -> Result<Domains, Error> {
    let mut found = Domains::default();
    for domain in connect.list_all_domains(0)? {
        match read(&domain, busy, &mut found) {
            // The VM was removed after the list was read.
            Err(error) if error.code() == ErrorNumber::NoDomain => {}
            done => done?,
        }
    }
    Ok(found)
}

fn read(domain: &Domain, busy: &BTreeSet<VmId>, found: &mut Domains) -> Result<(), Error> {
    let xml = domain.get_xml_desc(0)?;
    let Some(start) = definition::start(&xml) else { return Ok(()) };
    let Ok(vm) = VmId::try_from(domain.get_uuid_string()?) else { return Ok(()) };
    let (state, reason) = domain.get_state()?;
    let mut seen = Seen::new(start, state_of(state, reason.cast_unsigned()));
    let is_occupied = !busy.contains(&vm) && seen.state.has_qemu() && job::is_occupied(domain);
    let is_free = !busy.contains(&vm) && !is_occupied;
    found.moves |= is_occupied;
    let paused =
        (state, reason.cast_unsigned()) == (sys::VIR_DOMAIN_PAUSED, sys::VIR_DOMAIN_PAUSED_USER);
    if let Some((live, hardware)) = live::read(&xml) {
        if paused && live.done.control.suspended {
            seen.state = RunState::Running;
        }
        if matches!(seen.state, RunState::Running | RunState::Paused) {
            seen.live = live;
        }
        if is_free && seen.state == RunState::Running && has_job(domain) {
            found.moves = true;
        } else if is_free && seen.state == RunState::Running {
            let asleep = state == sys::VIR_DOMAIN_PMSUSPENDED;
            found.hardware.insert(vm.clone(), Hardware { paused, asleep, ..hardware });
        }
    }
    if (state, reason.cast_unsigned()) == (sys::VIR_DOMAIN_PAUSED, sys::VIR_DOMAIN_PAUSED_MIGRATION)
    {
        found.moves = true;
        found.stranded.extend((is_free && is_stranded(domain)).then(|| vm.clone()));
    }
    seen.live.disk_error =
        (state, reason.cast_unsigned()) == (sys::VIR_DOMAIN_PAUSED, sys::VIR_DOMAIN_PAUSED_IOERROR);
    found.states.insert(vm, seen);
    Ok(())
}

pub(super) fn has_job(domain: &Domain) -> bool {
    domain.get_job_info().is_ok_and(|job| job.r#type.cast_unsigned() != sys::VIR_DOMAIN_JOB_NONE)
}

/// The state of a VM, from `virDomainState` and its reason.
fn state_of(state: sys::virDomainState, reason: u32) -> RunState {
    match state {
        sys::VIR_DOMAIN_SHUTOFF if reason == sys::VIR_DOMAIN_SHUTOFF_FAILED => {
            // Only if the agent did not get the answer to its call, which has the reason.
            RunState::Failed {
                error: "see the VM's log in /var/log/libvirt/qemu on its node".into(),
            }
        }
        sys::VIR_DOMAIN_SHUTOFF => RunState::Ended { why: ended(reason) },
        // A VM that arrives from another node is paused, and so is one whose QEMU has stopped it after an error.
        sys::VIR_DOMAIN_PAUSED | sys::VIR_DOMAIN_CRASHED => RunState::Paused,
        _ => RunState::Running,
    }
}

/// Why QEMU has ended, from `virDomainShutoffReason`. libvirt forgets the reason when its daemon restarts.
fn ended(reason: u32) -> Ended {
    match reason {
        sys::VIR_DOMAIN_SHUTOFF_SHUTDOWN => Ended::Shutdown,
        sys::VIR_DOMAIN_SHUTOFF_DESTROYED => Ended::Stopped,
        sys::VIR_DOMAIN_SHUTOFF_CRASHED => Ended::Crashed,
        sys::VIR_DOMAIN_SHUTOFF_MIGRATED => Ended::Moved,
        _ => Ended::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_freeze_is_followed_before_its_mark_is_stored() {
        let id = VmId::try_from("2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa".to_owned()).unwrap();
        let states = BTreeMap::from([(id.clone(), Seen::new(7, RunState::Running))]);
        let mut found = Domains { states, ..Domains::default() };
        assert!(!found.may_change_silently(|_| false));
        assert!(found.may_change_silently(|vm| *vm == id));
        found.states.get_mut(&id).unwrap().live.done.frozen = true;
        assert!(found.may_change_silently(|_| false));
    }

    /// With libvirt's test driver, whose VMs are shared by all connections of this program.
    #[test]
    fn only_vms_with_the_number_of_a_start_are_listed() {
        let connect = Connect::open(Some("test:///default")).unwrap();
        let id = "2f1f7a5e-0d1c-4c56-9a53-5a1d6ab0c0aa";
        let xml = format!(
            "<domain type='test'><name>ours</name><uuid>{id}</uuid><memory>8192</memory>
             <metadata><t:vm xmlns:t='https://trilith.dev/vm' start='7'/></metadata>
             <os><type>hvm</type></os></domain>"
        );
        let domain = Domain::define_xml(&connect, &xml).unwrap();
        let id = VmId::try_from(id.to_owned()).unwrap();
        let state = |state| BTreeMap::from([(id.clone(), Seen::new(7, state))]);
        let states = || look(&connect, &BTreeSet::new()).unwrap().states;
        domain.create().unwrap();
        assert_eq!(states(), state(RunState::Running));
        domain.suspend().unwrap();
        assert_eq!(states(), state(RunState::Paused));
        domain.destroy().unwrap();
        assert_eq!(states(), state(RunState::Ended { why: Ended::Stopped }));
        domain.undefine().unwrap();
        assert_eq!(states(), BTreeMap::new());
    }
}
