//! Live migration of VMs by libvirt.
//!
//! On a coordinator, the two libvirt daemons migrate a VM between them (peer to peer, over TLS). For any other node, a
//! coordinator is the client of both ([`trilith_core::cluster::drain::relay`]). A migration continues if this program
//! ends.
//!
//! Post-copy is not used, because a network fault during it would lose the VM.

use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::thread;
use std::time::Duration;

use trilith_core::cluster::drain::relay::Outcome;
use trilith_core::cluster::drain::{Move, Seen};
use trilith_core::node::services::owned::ceph::LOGIN;
use trilith_core::node::services::owned::libvirt::SECRETS;
use trilith_core::node::vms::login::Login;
use trilith_core::node::vms::{definition, without_profile};
use trilith_libvirt::job::Job;
use trilith_libvirt::{News, Session, abort_job, is_stranded, turn_events};
use virt::connect::Connect;
use virt::domain::{Domain, MigrateParameters};
use virt::error::{Error, ErrorNumber};
use virt::sys;

use crate::pilot::Pilot;
use crate::{controller, functions};

/// The socket of libvirtd on this node. Without it, libvirt would first look for the sockets of the modular daemons.
pub(crate) const HERE: &str = "qemu+unix:///system?socket=/run/libvirt/libvirt-sock";
/// Seconds between two keep-alives on an idle connection, and how many may remain unanswered.
const KEEP_ALIVE: (i32, u32) = (5, 3);
/// How often the progress of a migration is read. libvirt sends no events for it.
const LOOK: Duration = Duration::from_secs(1);
/// The connections for the memory, each with its own thread for TLS. The main connection must not carry the memory: two
/// threads use it, and QEMU 10.0 can crash when TLS 1.3 changes its key after about 64 GB.
const CONNECTIONS: i32 = 4;
/// The steps in which QEMU slows down a VM that writes too fast, in percent.
const THROTTLE: i32 = 20;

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

    /// Migrates a VM, and calls `progress` with the percentage and the bytes sent. In any case the VM then runs on exactly
    /// one of the two nodes.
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
            scope.spawn(move || tell.send(migrate(domain, to)));
            follow(&mut pilot, &told, &mut progress)
        });
        match moved {
            Some(Ok(Outcome::Moved)) => Ok(()),
            _ if self.look(&to.vm).ok() == Some(Seen::Away) => Err(MoveError::Ended),
            _ if let Some(verdict) = pilot.verdict.take() => Err(verdict),
            Some(Ok(Outcome::Failed(why))) => Err(self.judge(why)),
            Some(Err(error)) => Err(self.judge(error.message().to_owned())),
            Some(Ok(Outcome::Interrupted(why))) => {
                // If the migration has ended already, there is nothing to abort.
                let _ = abort_job(domain);
                Err(MoveError::Lost(Away(format!("the move was interrupted: {why}"))))
            }
            Some(Ok(Outcome::Direct)) | None => {
                Err(MoveError::Lost(Away("the thread that calls libvirt has ended".into())))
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

/// Migrates a VM of this node, by a coordinator if that is necessary.
fn migrate(domain: &Domain, it: &Move) -> Result<Outcome, Error> {
    match controller::migrate(it) {
        Outcome::Direct => {
            let flags = flags(domain, it.steady)? | sys::VIR_MIGRATE_PEER2PEER;
            domain.migrate_to_uri3(
                Some(&uri(it.to.as_str())),
                parameters(domain, it.steady)?,
                flags,
            )?;
            Ok(Outcome::Moved)
        }
        outcome => Ok(outcome),
    }
}

/// Migrates a VM between two nodes, as a client of both. If this program ends before, the VM stays where it is; only in the
/// last moment it is left stranded ([`is_stranded`]).
pub(crate) fn between(vm: &str, from: &str, to: &str, steady: bool) -> anyhow::Result<()> {
    turn_events().map_err(anyhow::Error::msg)?;
    let open = |node| {
        let connect = Connect::open(Some(&uri(node)))?;
        connect.set_keep_alive(KEEP_ALIVE.0, KEEP_ALIVE.1).map(|_| connect)
    };
    let migrate = || {
        let (old, new) = (open(from)?, open(to)?);
        let domain = Domain::lookup_by_uuid_string(&old, vm)?;
        domain.migrate3(&new, parameters(&domain, steady)?, flags(&domain, steady)?).map(drop)
    };
    migrate().map_err(|error: Error| anyhow::Error::msg(error.message().to_owned()))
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

/// Steers a migration until it ends.
fn follow(
    pilot: &mut Pilot<'_>,
    told: &Receiver<Result<Outcome, Error>>,
    progress: &mut impl FnMut(u64, u64),
) -> Option<Result<Outcome, Error>> {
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

/// The migration flags. A persistent VM becomes persistent on the other node, and its definition is removed here.
fn flags(domain: &Domain, steady: bool) -> Result<u32, Error> {
    let pace = if steady { 0 } else { sys::VIR_MIGRATE_AUTO_CONVERGE };
    let always = pace
        | sys::VIR_MIGRATE_LIVE
        | sys::VIR_MIGRATE_PARALLEL
        | sys::VIR_MIGRATE_TLS
        | sys::VIR_MIGRATE_ABORT_ON_ERROR;
    let lasting = sys::VIR_MIGRATE_PERSIST_DEST | sys::VIR_MIGRATE_UNDEFINE_SOURCE;
    Ok(if domain.is_persistent()? { always | lasting } else { always })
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
