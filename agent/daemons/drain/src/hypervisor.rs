//! Live migration of VMs by libvirt.
//!
//! The two libvirt daemons migrate a VM between them (peer to peer, over TLS), so a migration continues if this program
//! ends. Two libvirt features are not used: auto-converge, because it slows the VM down, and post-copy, because a
//! network fault during it would lose the VM. A VM whose memory changes faster than the network can copy it stays on
//! this node after a time limit, and the failure is reported.

use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::thread;
use std::time::{Duration, Instant};

use trilith_core::cluster::drain::{Move, Seen, limit};
use trilith_core::node::services::owned::libvirt::SECRETS;
use trilith_core::node::vms::without_profile;
use trilith_libvirt::{News, Session, abort_job, turn_events};
use virt::connect::Connect;
use virt::domain::{Domain, MigrateParameters};
use virt::error::{Error, ErrorNumber};
use virt::sys;

/// The socket of libvirtd on this node. Without it, libvirt would first look for the sockets of the modular daemons.
const HERE: &str = "qemu+unix:///system?socket=/run/libvirt/libvirt-sock";
/// Seconds between two keep-alives on an idle connection, and how many may remain unanswered.
const KEEP_ALIVE: (i32, u32) = (5, 3);
/// How often the progress of a migration is read. libvirt sends no events for it.
const LOOK: Duration = Duration::from_secs(1);

/// libvirtd cannot be reached.
#[derive(Debug)]
pub(crate) struct Away(String);

/// Why a VM was not migrated.
#[derive(Debug)]
pub(crate) enum MoveError {
    /// libvirt refused the migration, for this reason.
    Refused(String),
    /// The VM has stopped in the meantime.
    Ended,
    /// The result is unknown, because the connection to libvirtd ended.
    Lost(Away),
}

/// The job that libvirt runs on a VM, whether this program started it or not.
pub(crate) struct Job {
    /// The progress.
    pub(crate) percent: u64,
    /// The time since its start.
    pub(crate) seconds: u64,
    /// Whether it takes longer than a migration may.
    pub(crate) is_late: bool,
}

/// A connection to libvirtd.
pub(crate) struct Hypervisor {
    session: Session,
    news: Receiver<()>,
}

impl Hypervisor {
    pub(crate) fn connect() -> Result<Self, Away> {
        turn_events().map_err(Away)?;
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

    /// Returns the job that libvirt runs on a VM.
    pub(crate) fn job(&self, uuid: &str) -> Option<Job> {
        let domain = self.domain(uuid).ok()??;
        let job = domain.get_job_info().ok()?;
        let memory = domain.get_info().ok()?.max_mem.saturating_mul(1024);
        let seconds = job.time_elapsed.unwrap_or_default() / 1000;
        let percent = percent(&domain).unwrap_or_default();
        Some(Job { percent, seconds, is_late: seconds > limit(memory) })
    }

    /// Migrates a VM, and calls `progress` with the percentage. In any case the VM then runs on exactly one of the two
    /// nodes.
    pub(crate) fn go(&self, to: &Move, mut progress: impl FnMut(u64)) -> Result<(), MoveError> {
        let refused =
            |error: Error| if gone(&error) { MoveError::Ended } else { self.judge(&error) };
        let domain = self.domain(&to.vm).map_err(refused)?.ok_or(MoveError::Ended)?;
        let flags = flags(domain.is_persistent().map_err(refused)?);
        let memory = domain.get_info().map_err(refused)?.max_mem.saturating_mul(1024);
        let uri = format!("qemu+tls://{}/system?pkipath={SECRETS}", to.to);
        let end = Instant::now() + Duration::from_secs(limit(memory));
        let xml = domain.get_xml_desc(sys::VIR_DOMAIN_XML_MIGRATABLE | sys::VIR_DOMAIN_XML_SECURE);
        let dest_xml = without_profile(&xml.map_err(refused)?);
        let (tell, told) = mpsc::channel();
        let (domain, uri) = (&domain, uri.as_str());
        let moved = thread::scope(|scope| {
            let there = MigrateParameters { dest_xml, ..MigrateParameters::default() };
            scope.spawn(move || tell.send(domain.migrate_to_uri3(Some(uri), there, flags)));
            follow(domain, &told, end, &mut progress)
        });
        match moved {
            Some(Ok(())) => Ok(()),
            Some(Err(_)) if self.look(&to.vm).ok() == Some(Seen::Away) => Err(MoveError::Ended),
            Some(Err(_)) if Instant::now() >= end => {
                let why = format!(
                    "not done after {} s: its memory changes faster than it is copied",
                    limit(memory)
                );
                Err(MoveError::Refused(why))
            }
            Some(Err(error)) => Err(self.judge(&error)),
            None => Err(MoveError::Lost(Away("the thread that calls libvirt has ended".into()))),
        }
    }

    /// Distinguishes a migration that libvirt refused from a lost connection to libvirtd.
    fn judge(&self, error: &Error) -> MoveError {
        let why = error.message().to_owned();
        if self.connection().is_alive() == Ok(true) {
            MoveError::Refused(why)
        } else {
            MoveError::Lost(Away(why))
        }
    }
}

/// Waits for the end of a migration. At the time limit it aborts the migration, which leaves the VM on this node.
fn follow(
    domain: &Domain,
    told: &Receiver<Result<(), Error>>,
    end: Instant,
    progress: &mut impl FnMut(u64),
) -> Option<Result<(), Error>> {
    loop {
        match told.recv_timeout(LOOK) {
            Ok(result) => return Some(result),
            Err(RecvTimeoutError::Disconnected) => return None,
            // The migration may have just ended: then there is nothing to abort.
            Err(RecvTimeoutError::Timeout) if Instant::now() >= end => _ = abort_job(domain),
            Err(RecvTimeoutError::Timeout) => {
                if let Some(percent) = percent(domain) {
                    progress(percent);
                }
            }
        }
    }
}

/// The migration flags. A persistent VM becomes persistent on the other node, and its definition is removed here.
fn flags(persistent: bool) -> u32 {
    let always = sys::VIR_MIGRATE_LIVE
        | sys::VIR_MIGRATE_PEER2PEER
        | sys::VIR_MIGRATE_TLS
        | sys::VIR_MIGRATE_ABORT_ON_ERROR;
    let lasting = sys::VIR_MIGRATE_PERSIST_DEST | sys::VIR_MIGRATE_UNDEFINE_SOURCE;
    if persistent { always | lasting } else { always }
}

fn seen(domain: &Domain) -> Result<Seen, Error> {
    if !domain.is_active()? {
        return Ok(Seen::Away);
    }
    let job = domain.get_job_info()?.r#type.cast_unsigned();
    Ok(if job == sys::VIR_DOMAIN_JOB_NONE { Seen::Here } else { Seen::Busy })
}

/// The progress of the job that libvirt runs on a VM.
fn percent(domain: &Domain) -> Option<u64> {
    let job = domain.get_job_info().ok()?;
    let (total, remaining) = (job.data_total?, job.data_remaining?);
    (total.saturating_sub(remaining) * 100).checked_div(total)
}

/// Whether the VM does not exist or no longer runs.
fn gone(error: &Error) -> bool {
    matches!(error.code(), ErrorNumber::NoDomain | ErrorNumber::OperationInvalid)
}

impl From<Error> for Away {
    fn from(error: Error) -> Self {
        Self(error.message().to_owned())
    }
}

impl std::fmt::Display for Away {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "libvirt does not answer: {}", self.0)
    }
}
