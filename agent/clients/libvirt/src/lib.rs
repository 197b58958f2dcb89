//! Extends the crate `virt` (0.4.3) for libvirt: events about VMs and secrets, the end of a connection, secret values
//! that are wiped from memory, the end of a job, limits, and the guest agent.
//!
//! The `unsafe` code is a few calls of C functions with callbacks, each with the reason why it is sound.

use std::ffi::{CStr, c_int, c_void};
use std::sync::{Arc, OnceLock};
use std::{mem, ptr, slice, thread};

use virt::connect::Connect;
use virt::domain::Domain;
use virt::error::{Error, ErrorNumber, clear_error_callback};
use virt::event::{event_register_default_impl, event_run_default_impl};
use virt::secret::Secret;
use virt::sys;
use zeroize::{Zeroize as _, Zeroizing};

pub mod block; // the disks of a running VM
pub mod guest; // the guest agent in a VM
pub mod job; // the progress of a migration
pub mod limits; // limits of a running VM

/// An event from libvirt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum News {
    /// A VM was defined, started, stopped, …
    Machine {
        /// Name of the VM.
        name: String,
        /// What happened, as text for people.
        what: &'static str,
    },
    /// A secret was created, changed or removed.
    Secret,
    /// The connection has ended, with the reason as text for people. No more events follow.
    Closed(&'static str),
}

/// The receiver of events. It runs in the thread of libvirt's event loop, and must not block there. If the connection
/// ends during a call, [`News::Closed`] comes in the calling thread.
pub type Listener = dyn Fn(News) + Send + Sync;

/// Why libvirt's event loop has ended.
static ENDED: OnceLock<String> = OnceLock::new();

/// Starts libvirt's event loop in a thread of its own, which runs until the program ends. Must be called before each
/// connection; later calls only check that the loop still runs. The error says why there is no loop.
pub fn turn_events() -> Result<(), String> {
    static STARTED: OnceLock<Result<(), String>> = OnceLock::new();
    STARTED.get_or_init(start_to_turn).clone()?;
    ENDED.get().map_or(Ok(()), |why| Err(why.clone()))
}

fn start_to_turn() -> Result<(), String> {
    clear_error_callback(); // else every error is also printed
    event_register_default_impl().map_err(|error| error.message().to_owned())?;
    let turn = || {
        let error = loop {
            if let Err(error) = event_run_default_impl() {
                break error;
            }
        };
        let _first = ENDED.set(error.message().to_owned());
    };
    let thread = thread::Builder::new().name("libvirt-events".into());
    thread.spawn(turn).map(drop).map_err(|error| error.to_string())
}

/// A connection with events about VMs, secrets and its own end.
#[derive(Debug)]
pub struct Session {
    connect: Connect,
    /// IDs of the callbacks for secrets.
    secrets: Vec<c_int>,
}

/// The data of a callback. It is boxed, because a C pointer has no room for the vtable of a trait object.
type Hearer = Box<Listener>;

impl Session {
    /// Connects. `listener` gets all events from now on. [`turn_events`] must be called before.
    pub fn open(uri: &str, listener: Box<Listener>) -> Result<Self, Error> {
        // The connection is closed when it is dropped, also if a registration fails.
        let mut session = Self { connect: Connect::open(Some(uri))?, secrets: Vec::new() };
        let listener = Arc::new(listener);
        session.hear_of_the_end(Arc::clone(&listener))?;
        session.hear_of_machines(Arc::clone(&listener))?;
        session.hear_of_secrets(&listener)?;
        Ok(session)
    }

    /// The connection, for all other calls.
    pub fn connect(&self) -> &Connect {
        &self.connect
    }

    fn hear_of_the_end(&self, listener: Arc<Hearer>) -> Result<(), Error> {
        let opaque = given(listener);
        // SAFETY: the connection is open. `closed` receives the pointer from `given`, and libvirt calls `release` with
        // it once, when it will not call `closed` any more.
        let code = unsafe {
            sys::virConnectRegisterCloseCallback(
                self.connect.as_ptr(),
                Some(closed),
                opaque,
                Some(release),
            )
        };
        taken(code, opaque)
    }

    /// Registers for events about VMs. The older of two functions takes this callback as it is; the newer one needs a
    /// cast from another type.
    fn hear_of_machines(&self, listener: Arc<Hearer>) -> Result<(), Error> {
        let opaque = given(listener);
        // SAFETY: as above, with `happened`.
        let code = unsafe {
            sys::virConnectDomainEventRegister(
                self.connect.as_ptr(),
                Some(happened),
                opaque,
                Some(release),
            )
        };
        taken(code, opaque)
    }

    /// Registers for events about secrets, if the driver supports them.
    fn hear_of_secrets(&mut self, listener: &Arc<Hearer>) -> Result<(), Error> {
        type Changed = unsafe extern "C" fn(sys::virConnectPtr, sys::virSecretPtr, *mut c_void);
        // SAFETY: this is libvirt's own way to register callbacks of different types with one function (the macro
        // VIR_SECRET_EVENT_CALLBACK): it calls the callback for this event with all five arguments.
        let lifecycle = unsafe { mem::transmute::<SecretLifecycle, Changed>(secret_came_or_went) };
        let events = [
            (sys::VIR_SECRET_EVENT_ID_LIFECYCLE, lifecycle),
            (sys::VIR_SECRET_EVENT_ID_VALUE_CHANGED, secret_changed as Changed),
        ];
        for (event, callback) in events {
            let opaque = given(Arc::clone(listener));
            // SAFETY: as above; a null pointer stands for all secrets.
            let code = unsafe {
                sys::virConnectSecretEventRegisterAny(
                    self.connect.as_ptr(),
                    ptr::null_mut(),
                    event.cast_signed(),
                    Some(callback),
                    opaque,
                    Some(release),
                )
            };
            match taken(code, opaque) {
                Ok(()) => self.secrets.push(code),
                Err(error) if error.code() == ErrorNumber::NoSupport => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// The callback for created and removed secrets.
type SecretLifecycle = unsafe extern "C" fn(
    sys::virConnectPtr,
    sys::virSecretPtr,
    event: c_int,
    detail: c_int,
    *mut c_void,
);

/// Closes the connection. On a broken one these calls fail at once, and the errors are ignored.
impl Drop for Session {
    fn drop(&mut self) {
        let connection = self.connect.as_ptr();
        // SAFETY: the connection is open, or broken and not yet closed. For a callback that is not registered, the call
        // only returns an error.
        let _code = unsafe { sys::virConnectDomainEventDeregister(connection, Some(happened)) };
        // SAFETY: as above.
        let _code = unsafe { sys::virConnectUnregisterCloseCallback(connection, Some(closed)) };
        for number in &self.secrets {
            // SAFETY: as above.
            let _code = unsafe { sys::virConnectSecretEventDeregisterAny(connection, *number) };
        }
        let _references = self.connect.close();
    }
}

/// Converts a reference to the listener into a pointer for C.
fn given(listener: Arc<Hearer>) -> *mut c_void {
    Arc::into_raw(listener).cast_mut().cast()
}

/// Checks the result of a registration, and releases the pointer if it failed.
fn taken(code: c_int, opaque: *mut c_void) -> Result<(), Error> {
    if code >= 0 {
        return Ok(());
    }
    let error = Error::last_error();
    // SAFETY: after a failed registration libvirt does not call `release`, so this is the only call.
    unsafe { release(opaque) };
    Err(error)
}

/// # Safety
/// `opaque` is from [`given`], and this is the only call of this function with it.
unsafe extern "C" fn release(opaque: *mut c_void) {
    // SAFETY: see the caller's obligations.
    drop(unsafe { Arc::from_raw(opaque.cast::<Hearer>()) });
}

/// # Safety
/// `opaque` is from [`given`] and not released; `machine` is a VM or null.
unsafe extern "C" fn happened(
    _connection: sys::virConnectPtr,
    machine: sys::virDomainPtr,
    event: c_int,
    detail: c_int,
    opaque: *mut c_void,
) -> c_int {
    // SAFETY: see the caller's obligations; the listener lives at least until this call ends.
    let listener = unsafe { &*opaque.cast::<Hearer>() };
    // SAFETY: for a null pointer, libvirt returns null.
    let name = unsafe { sys::virDomainGetName(machine) };
    let name = if name.is_null() {
        String::new()
    } else {
        // SAFETY: the text is part of the VM's object, which lives at least until this call ends.
        unsafe { CStr::from_ptr(name) }.to_string_lossy().into_owned()
    };
    listener(News::Machine { name, what: what(event, detail) });
    0
}

/// # Safety
/// `opaque` is from [`given`] and not released.
unsafe extern "C" fn secret_came_or_went(
    connection: sys::virConnectPtr,
    secret: sys::virSecretPtr,
    _event: c_int,
    _detail: c_int,
    opaque: *mut c_void,
) {
    // SAFETY: see the caller's obligations.
    unsafe { secret_changed(connection, secret, opaque) };
}

/// # Safety
/// `opaque` is from [`given`] and not released.
unsafe extern "C" fn secret_changed(
    _connection: sys::virConnectPtr,
    _secret: sys::virSecretPtr,
    opaque: *mut c_void,
) {
    // SAFETY: see the caller's obligations.
    let listener = unsafe { &*opaque.cast::<Hearer>() };
    listener(News::Secret);
}

/// # Safety
/// `opaque` is from [`given`] and not released.
unsafe extern "C" fn closed(_connection: sys::virConnectPtr, reason: c_int, opaque: *mut c_void) {
    // SAFETY: see the caller's obligations.
    let listener = unsafe { &*opaque.cast::<Hearer>() };
    listener(News::Closed(match reason.cast_unsigned() {
        sys::VIR_CONNECT_CLOSE_REASON_EOF => "the daemon closed the connection",
        sys::VIR_CONNECT_CLOSE_REASON_KEEPALIVE => "the daemon does not answer any more",
        sys::VIR_CONNECT_CLOSE_REASON_CLIENT => "closed by this program",
        _ => "connection error",
    }));
}

/// Describes an event about a VM (`virDomainEventType` and its details).
fn what(event: c_int, detail: c_int) -> &'static str {
    match (event.cast_unsigned(), detail.cast_unsigned()) {
        (sys::VIR_DOMAIN_EVENT_DEFINED, _) => "was defined",
        (sys::VIR_DOMAIN_EVENT_UNDEFINED, _) => "is no longer defined",
        (sys::VIR_DOMAIN_EVENT_STARTED, sys::VIR_DOMAIN_EVENT_STARTED_MIGRATED) => {
            "was migrated from another node"
        }
        (sys::VIR_DOMAIN_EVENT_STARTED, _) => "has started",
        (sys::VIR_DOMAIN_EVENT_SUSPENDED, _) => "was paused",
        (sys::VIR_DOMAIN_EVENT_RESUMED, _) => "was resumed",
        (sys::VIR_DOMAIN_EVENT_STOPPED, sys::VIR_DOMAIN_EVENT_STOPPED_SHUTDOWN) => "has shut down",
        (sys::VIR_DOMAIN_EVENT_STOPPED, sys::VIR_DOMAIN_EVENT_STOPPED_DESTROYED) => {
            "was switched off"
        }
        (sys::VIR_DOMAIN_EVENT_STOPPED, sys::VIR_DOMAIN_EVENT_STOPPED_CRASHED)
        | (sys::VIR_DOMAIN_EVENT_CRASHED, _) => "has crashed",
        (sys::VIR_DOMAIN_EVENT_STOPPED, sys::VIR_DOMAIN_EVENT_STOPPED_MIGRATED) => {
            "was migrated to another node"
        }
        (sys::VIR_DOMAIN_EVENT_STOPPED, sys::VIR_DOMAIN_EVENT_STOPPED_FAILED) => "has failed",
        (sys::VIR_DOMAIN_EVENT_STOPPED, _) => "has stopped",
        (sys::VIR_DOMAIN_EVENT_SHUTDOWN, _) => "shuts down",
        _ => "has changed",
    }
}

/// Aborts the present job of a VM, such as its migration to another node. The VM stays as it was before.
pub fn abort_job(machine: &Domain) -> Result<(), Error> {
    // SAFETY: the VM's object is valid as long as it is borrowed.
    done(unsafe { sys::virDomainAbortJob(machine.as_ptr()) })
}

/// Whether a migration has paused the VM for its last step, and has ended without a result. libvirt leaves a VM like this if
/// the daemon or the client of the migration fails at that moment, because the VM may run on the other node.
pub fn is_stranded(machine: &Domain) -> bool {
    // For a VM that is arriving, the call fails.
    let is_idle = || {
        machine
            .get_job_info()
            .is_ok_and(|job| job.r#type.cast_unsigned() == sys::VIR_DOMAIN_JOB_NONE)
    };
    let is_paused = || {
        let paused = (sys::VIR_DOMAIN_PAUSED, sys::VIR_DOMAIN_PAUSED_MIGRATION.cast_signed());
        machine.get_state().is_ok_and(|state| state == paused)
    };
    // A migration that fails resumes the VM before its job ends.
    is_paused() && is_idle() && is_paused()
}

/// The result of a call that returns a negative number after an error.
fn done(code: c_int) -> Result<(), Error> {
    if code < 0 { Err(Error::last_error()) } else { Ok(()) }
}

/// Reads the value of a secret. libvirt's own copy is wiped and freed; [`Secret::get_value`] keeps one in memory
/// forever.
pub fn value_of(secret: &Secret) -> Result<Zeroizing<Vec<u8>>, Error> {
    let mut size = 0;
    // SAFETY: the secret is valid as long as it is borrowed, and `size` is written only during the call.
    let bytes = unsafe { sys::virSecretGetValue(secret.as_ptr(), &raw mut size, 0) };
    if bytes.is_null() {
        return Err(Error::last_error());
    }
    // SAFETY: libvirt returned this number of bytes, which nothing else uses.
    let given = unsafe { slice::from_raw_parts_mut(bytes, size) };
    let value = Zeroizing::new(given.to_vec());
    given.zeroize();
    // SAFETY: virSecretGetValue(3): the caller frees the memory; nothing refers to it any more.
    unsafe { libc::free(bytes.cast()) };
    Ok(value)
}
