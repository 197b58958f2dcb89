//! Steers a migration on the node that the VM leaves: its speed, the permitted pause, and its abort. This works the same
//! for migrations that a coordinator or an earlier process has started.

use std::time::Instant;

use trilith_libvirt::abort_job;
use trilith_libvirt::job::{self, Job};
use trilith_protocol::drain::convergence::{Convergence, Sample};
use trilith_protocol::drain::{Move, ORDERS, Orders};
use trilith_types::yaml;
use virt::domain::Domain;
use virt::sys;

use crate::hypervisor::MoveError;

/// Steers one migration.
pub(crate) struct Pilot<'a> {
    domain: &'a Domain,
    it: &'a Move,
    begin: Instant,
    course: Convergence,
    /// libvirt's limit for this VM before the move, in MiB per second.
    former: Option<u64>,
    /// The limit that replaces it.
    bandwidth: Option<u64>,
    /// Why the migration is aborted.
    pub(crate) verdict: Option<MoveError>,
}

impl<'a> Pilot<'a> {
    /// Sets the speed limit, which holds until the pilot is dropped.
    pub(crate) fn new(domain: &'a Domain, it: &'a Move) -> Self {
        let (begin, course) = (Instant::now(), Convergence::default());
        let former = domain.migrate_get_max_speed(0).ok();
        let mut pilot = Self { domain, it, begin, course, former, bandwidth: None, verdict: None };
        pilot.limit(orders().and_then(|orders| orders.bandwidth));
        pilot
    }

    /// Reads the job of the VM, and acts on it if it is a migration. `None`: there is no job, or it cannot be read.
    pub(crate) fn steer(&mut self) -> Option<Job> {
        let job = job::of(self.domain).ok()??;
        let Job { sent, remaining, iteration, throttle, .. } = job;
        let sample = Sample { sent, remaining, repeats: iteration > 1, throttle: throttle.into() };
        match self.course.advance(self.begin.elapsed().as_secs(), sample) {
            Ok(None) => {}
            Ok(Some(pause)) => self.permit(pause, throttle),
            Err(why) => _ = self.verdict.get_or_insert(MoveError::Refused(why.to_string())),
        }
        if let Some(orders) = orders() {
            self.limit(orders.bandwidth);
            // Some VMs pause for the whole copy, which then has one round.
            let is_early = iteration == 1 && remaining > 0;
            if orders.cancels(self.it) && (is_early || !self.is_in_last_step()) {
                self.verdict = Some(MoveError::Cancelled);
            }
        }
        if job.is_departure && self.verdict.is_some() {
            // The migration may have just ended. If not, the next call tries again.
            let _ = abort_job(self.domain);
        }
        Some(job)
    }

    /// Whether the VM may run on its new node already. Its request then disappears without a cancel.
    fn is_in_last_step(&self) -> bool {
        let paused = (sys::VIR_DOMAIN_PAUSED, sys::VIR_DOMAIN_PAUSED_MIGRATION.cast_signed());
        self.domain.get_state().is_ok_and(|state| state == paused)
    }

    /// Permits a longer pause. After a failed migration, libvirt restores the former one.
    fn permit(&self, pause: u64, throttle: u32) {
        let name = &self.it.name;
        match self.domain.migrate_set_max_downtime(pause, 0) {
            Ok(_) => eprintln!(
                "{name} is busy: it may pause for {pause} ms, and is slowed down by {throttle} %"
            ),
            Err(error) => eprintln!("cannot permit a longer pause of {name}: {}", error.message()),
        }
    }

    fn limit(&mut self, bandwidth: Option<u64>) {
        let Some(speed) = bandwidth.or(self.former).filter(|_| bandwidth != self.bandwidth) else {
            return;
        };
        match self.domain.migrate_set_max_speed(speed, 0) {
            Ok(_) => self.bandwidth = bandwidth,
            Err(error) => {
                eprintln!("cannot set the bandwidth for {}: {}", self.it.name, error.message());
            }
        }
    }
}

impl Drop for Pilot<'_> {
    fn drop(&mut self) {
        if self.domain.is_active() == Ok(true) {
            self.limit(None);
        }
    }
}

/// The present orders. Without any, as during a restart of the controller, a migration continues unchanged.
fn orders() -> Option<Orders> {
    let text = std::fs::read_to_string(ORDERS).ok()?;
    yaml::from_str(&text).inspect_err(|error| eprintln!("cannot parse {ORDERS}: {error}")).ok()
}
