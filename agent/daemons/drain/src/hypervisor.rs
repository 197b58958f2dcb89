//! Live migration of VMs by libvirt.
//!
//! A controller runs the client of libvirt on both nodes ([`crate::between`], [`trilith_protocol::drain::relay`]), so a
//! migration continues if this program ends.

use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::thread;
use std::time::Duration;

use trilith_libvirt::job::Job;
use trilith_libvirt::{News, Session, abort_job, is_stranded, turn_events};
use trilith_node::vms::definition;
use trilith_protocol::drain::relay::Outcome;
use trilith_protocol::drain::{Move, Seen};
use virt::connect::Connect;
use virt::domain::Domain;
use virt::error::{Error, ErrorNumber};
use virt::sys;

use crate::pilot::Pilot;
use crate::{controller, functions};

/// The socket of libvirtd on this node. Without it, libvirt would first look for the sockets of the modular daemons.
pub(crate) const HERE: &str = "qemu+unix:///system?socket=/run/libvirt/libvirt-sock";
/// Seconds between two keep-alives on an idle connection, and how many may remain unanswered.
pub(crate) const KEEP_ALIVE: (i32, u32) = (5, 3);
/// How often the progress of a migration is read. libvirt sends no events for it.
const LOOK: Duration = Duration::from_secs(1);

/// Why a stranded VM does not move.
const STRANDED: &str = "an earlier move was interrupted at its end. If the VM runs on the other node, end it here with \
    `virsh destroy`; if it has never run there, continue it with `virsh resume`";

/// libvirtd or the coordinator of a migration cannot be reached.
#[derive(Debug)]
pub(crate) struct Away(String);

/// Why a VM was not migrated.
#[derive(Debug)]
pub(crate) enum MoveError {
    /// libvirt refused the migration, for this reason.
    Refused(String),
    /// A person has taken the request back.
    Cancelled,
    /// The VM has stopped in the meantime.
    Ended,
    /// The result is unknown, because the connection to libvirtd or to the coordinator ended.
    Lost(Away),
}

/// A connection to libvirtd.
pub(crate) struct Hypervisor {
    session: Session,
    news: Receiver<()>,
}

impl Hypervisor {
    pub(crate) fn connect() -> Result<Self, Away> {
        turn_events().map_err(|why| Away::of_libvirt(&why))?;
        // One event that is still in the channel stands for all later ones.
        let (tell, news): (SyncSender<()>, _) = mpsc::sync_channel(1);
        let listener = Box::new(move |_: News| _ = tell.try_send(()));
        let session = Session::open(HERE, listener)?;
        session.connect().set_keep_alive(KEEP_ALIVE.0, KEEP_ALIVE.1)?;
        Ok(Self { session, news })
    }

    fn connection(&self) -> &Connect {
        self.session.connect()
    }

    /// Waits until a VM starts, stops or migrates, up to a time limit.
    pub(crate) fn wait(&self, at_most: Duration) {
        // The kind of event does not matter: all VMs are looked up again.
        let _news = self.news.recv_timeout(at_most);
    }

    /// Returns whether a VM runs on this node.
    pub(crate) fn look(&self, uuid: &str) -> Result<Seen, Away> {
        let looked =
            self.domain(uuid).and_then(|domain| domain.as_ref().map_or(Ok(Seen::Away), seen));
        match looked {
            // The VM has stopped in the meantime.
            Err(error) if gone(&error) => Ok(Seen::Away),
            looked => Ok(looked?),
        }
    }

    /// Returns the VM, if libvirt has it on this node.
    fn domain(&self, uuid: &str) -> Result<Option<Domain>, Error> {
        match Domain::lookup_by_uuid_string(self.connection(), uuid) {
            Ok(domain) => Ok(Some(domain)),
            Err(error) if gone(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Follows a job that this process has not started, until it ends or is given up. A migration is steered like an own
    /// one. Other jobs, such as a dump, are never aborted.
    pub(crate) fn adopt(&self, it: &Move, mut progress: impl FnMut(u64, u64)) -> Option<MoveError> {
        let domain = self.domain(&it.vm).ok()??;
        let mut pilot = Pilot::new(&domain, it);
        while let Some(job) =
            pilot.steer().filter(|job| job.is_departure || pilot.verdict.is_none())
        {
            progress(percent(job), job.sent);
            self.wait(LOOK);
        }
        pilot.verdict.take().filter(|_| self.look(&it.vm).ok() != Some(Seen::Away))
    }

    /// Migrates a VM, and calls `progress` with the percentage and the bytes sent. The VM never runs on both nodes.
    pub(crate) fn go(&self, to: &Move, progress: impl FnMut(u64, u64)) -> Result<(), MoveError> {
        let refused = |error| self.refused(&error);
        let domain = self.domain(&to.vm).map_err(refused)?.ok_or(MoveError::Ended)?;
        if is_stranded(&domain) {
            return Err(MoveError::Refused(STRANDED.into()));
        }
        let functions = functions::of(&domain).map_err(refused)?;
        let moved = match functions::remove(&domain, &functions, || self.wait(LOOK)) {
            Ok(true) => self.transfer(&domain, to, progress),
            Ok(false) => {
                Err(MoveError::Refused("its OS has not released a virtual function".into()))
            }
            Err(error) => Err(refused(error)),
        };
        if moved.is_err() {
            functions::restore(&domain, &functions);
        }
        moved
    }

    fn refused(&self, error: &Error) -> MoveError {
        if gone(error) { MoveError::Ended } else { self.judge(error.message().to_owned()) }
    }

    fn transfer(
        &self,
        domain: &Domain,
        to: &Move,
        mut progress: impl FnMut(u64, u64),
    ) -> Result<(), MoveError> {
        let mut pilot = Pilot::new(domain, to);
        let (tell, told) = mpsc::channel();
        let moved = thread::scope(|scope| {
            scope.spawn(move || tell.send(controller::migrate(to)));
            follow(&mut pilot, &told, &mut progress)
        });
        match moved {
            Some(Outcome::Moved) => Ok(()),
            _ if self.look(&to.vm).ok() == Some(Seen::Away) => Err(MoveError::Ended),
            _ if let Some(verdict) = pilot.verdict.take() => Err(verdict),
            Some(Outcome::Failed(why)) => Err(self.judge(why)),
            Some(Outcome::Interrupted(why)) => {
                // If the migration has ended already, there is nothing to abort.
                let _ = abort_job(domain);
                Err(MoveError::Lost(Away(format!("the move was interrupted: {why}"))))
            }
            None => {
                Err(MoveError::Lost(Away("the thread that asks the controller has ended".into())))
            }
        }
    }

    /// Distinguishes a migration that libvirt refused from a lost connection to libvirtd.
    fn judge(&self, why: String) -> MoveError {
        if self.connection().is_alive() == Ok(true) {
            MoveError::Refused(why)
        } else {
            MoveError::Lost(Away::of_libvirt(&why))
        }
    }
}

/// Steers a migration until it ends.
fn follow(
    pilot: &mut Pilot<'_>,
    told: &Receiver<Outcome>,
    progress: &mut impl FnMut(u64, u64),
) -> Option<Outcome> {
    loop {
        match told.recv_timeout(LOOK) {
            Ok(result) => return Some(result),
            Err(RecvTimeoutError::Disconnected) => return None,
            Err(RecvTimeoutError::Timeout) => {
                if let Some(job) = pilot.steer() {
                    progress(percent(job), job.sent);
                }
            }
        }
    }
}

fn seen(domain: &Domain) -> Result<Seen, Error> {
    if !domain.is_active()? {
        return Ok(Seen::Away);
    }
    let job = domain.get_job_info()?.r#type.cast_unsigned();
    // The agent ends a stranded VM that it has started.
    let ends = is_stranded(domain) && definition::start(&domain.get_xml_desc(0)?).is_some();
    Ok(if job == sys::VIR_DOMAIN_JOB_NONE && !ends { Seen::Here } else { Seen::Busy })
}

/// The progress of the job that libvirt runs on a VM.
fn percent(Job { total, remaining, .. }: Job) -> u64 {
    (total.saturating_sub(remaining) * 100).checked_div(total).unwrap_or_default()
}

/// Whether the VM does not exist or no longer runs.
fn gone(error: &Error) -> bool {
    matches!(error.code(), ErrorNumber::NoDomain | ErrorNumber::OperationInvalid)
}

impl From<Error> for Away {
    fn from(error: Error) -> Self {
        Self::of_libvirt(error.message())
    }
}

impl Away {
    fn of_libvirt(why: &str) -> Self {
        Self(format!("libvirt does not answer: {why}"))
    }
}

impl std::fmt::Display for Away {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}
