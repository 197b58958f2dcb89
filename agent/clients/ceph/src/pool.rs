//! The pool for VMs and its volumes. Errors keep librbd's error number, such as `NotFound`.

use std::ffi::{CStr, CString, c_char, c_int};
use std::io;
use std::ptr;
use std::sync::Arc;

use trilith_node::services::owned::ceph::CONFIG;
use trilith_types::vms::volumes::POOL;

use super::library::{self, BULK, Image, ListEntry, Options, bytes, done};
pub use meter::Meter;
use removal::verified;

use crate::rados::{IoCtx, Rados, connect_to_ceph, rados_conf_set, rados_ioctx_t, rados_remove};

mod groups; // groups of volumes, and their snapshots
mod maps; // object maps: the used space, and invalid ones
mod meter; // the progress of long calls
mod removal; // removals that are verified, also in a full pool
mod replicas; // locks, metadata and whole objects of a volume
mod room; // stops bulk writes before the pool is full
mod snapshots; // reads snapshots, and lists their differences
mod trash; // removed volumes that Ceph has kept for their clones

/// The size of the objects of new volumes, as a power of two: 4 MiB, Ceph's default.
pub const ORDER: u8 = 22;

/// The settings of librbd.
const SETTINGS: [(&CStr, &CStr); 2] = [
    // Keeps a removed volume in Ceph's trash until the last volume that was cloned from it is removed.
    (c"rbd_move_parent_to_trash_on_remove", c"true"),
    // The cache confirms a write at once. If the write then fails, as in a full pool, a later flush can still succeed.
    (c"rbd_cache", c"false"),
];

/// An entry that librbd has not filled in.
const NO_ENTRY: ListEntry = ListEntry { id: ptr::null_mut(), name: ptr::null_mut() };

/// The pool of all volumes. Threads may use it at the same time.
pub struct Pool {
    connection: Arc<Connection>,
    /// The progress of removals and rollbacks.
    pub meter: Meter,
}

struct Connection {
    context: IoCtx,
    /// The connection, which ends after the context.
    cluster: Rados,
    allowances: room::Allowances,
}

// SAFETY: a connection of librados is not bound to the thread that has opened it.
unsafe impl Send for Connection {}

/// An open volume.
pub struct Volume<'a> {
    image: Image,
    pool: &'a Pool,
    name: CString,
}

// SAFETY: librbd has a lock for the state of each volume, and takes calls from any thread.
unsafe impl Sync for Volume<'_> {}
// SAFETY: the same holds for the call that closes it.
unsafe impl Send for Volume<'_> {}

/// How a volume is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Only for reading: other clients do not see that it is open.
    Read,
    /// For changes.
    Write,
}

impl Pool {
    /// Connects as this client.
    pub fn open(user: &str) -> Result<Self, String> {
        let cluster = connect_to_ceph(user, CONFIG)
            .map_err(|error| format!("cannot connect to the monitors: {error}"))?;
        for (key, value) in SETTINGS {
            set(&cluster, key, value).map_err(|error| format!("cannot set {key:?}: {error}"))?;
        }
        let context = cluster
            .get_rados_ioctx(POOL)
            .map_err(|error| format!("cannot open the pool {POOL}: {error}"))?;
        // Without this, every change waits while the pool is full, also a removal. With it, only changes that need more
        // space fail.
        // SAFETY: the context is open.
        unsafe { library::rados_set_pool_full_try(*context.inner()) };
        let connection = Connection { context, cluster, allowances: room::Allowances::default() };
        Ok(Self { connection: Arc::new(connection), meter: Meter::default() })
    }

    /// The same connection with a meter of its own.
    #[must_use]
    pub fn with_new_meter(&self) -> Self {
        Self { connection: Arc::clone(&self.connection), meter: Meter::default() }
    }

    fn context(&self) -> rados_ioctx_t {
        *self.connection.context.inner()
    }

    /// Creates an empty volume. `data`: another pool for its data.
    pub fn create(&self, name: &str, size: u64, data: Option<&str>) -> io::Result<()> {
        let (name, options) = (CString::new(name)?, NewOptions::new(data)?);
        // SAFETY: the pool's context and the options are valid, and the name ends with a zero and outlives the call.
        done(unsafe { library::rbd_create4(self.context(), name.as_ptr(), size, options.0) })
    }

    /// Creates a volume with the content of another one's snapshot, which needs no copy. The snapshot is not protected:
    /// Ceph counts its clones (clone format 2).
    pub fn clone(&self, from: (&str, &str), name: &str, data: Option<&str>) -> io::Result<()> {
        let (from, snapshot, name) =
            (CString::new(from.0)?, CString::new(from.1)?, CString::new(name)?);
        let options = NewOptions::new(data)?;
        options.set(library::CLONE_FORMAT, 2)?;
        let pool = self.context();
        // SAFETY: the pool's context and the options are valid, and all names end with a zero and outlive the call.
        done(unsafe {
            library::rbd_clone3(
                pool,
                from.as_ptr(),
                snapshot.as_ptr(),
                pool,
                name.as_ptr(),
                options.0,
            )
        })
    }

    /// Renames a volume. Fails if the new name is taken.
    pub fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let (from, to) = (CString::new(from)?, CString::new(to)?);
        // SAFETY: the pool's context is open, and both names end with a zero and outlive the call.
        done(unsafe { library::rbd_rename(self.context(), from.as_ptr(), to.as_ptr()) })
    }

    /// Removes the object that leads from a name to a volume. An interrupted rename leaves one for a name that is not listed.
    pub fn free_name(&self, name: &str) -> io::Result<()> {
        let object = CString::new(format!("rbd_id.{name}"))?;
        // SAFETY: the pool's context is open, and the name ends with a zero and outlives the call.
        done(unsafe { rados_remove(self.context(), object.as_ptr()) })
    }

    /// The names of all volumes.
    pub fn names(&self) -> io::Result<Vec<String>> {
        let mut list = vec![NO_ENTRY; 1024];
        let count = loop {
            let mut count = list.len();
            // SAFETY: `list` has room for `count` entries, which librbd fills in (librbd.h, rbd_list2).
            let code =
                unsafe { library::rbd_list2(self.context(), list.as_mut_ptr(), &raw mut count) };
            match done(code) {
                Ok(()) => break count,
                // The list is too short, and `count` is the needed length.
                Err(error) if error.raw_os_error() == Some(libc::ERANGE) => {
                    list.resize(count, NO_ENTRY);
                }
                Err(error) => return Err(error),
            }
        };
        let names = list.iter().take(count).map(|entry| text(entry.name)).collect();
        // SAFETY: librbd has allocated the texts of the first `count` entries, and nothing refers to them any more.
        unsafe { library::rbd_image_spec_list_cleanup(list.as_mut_ptr(), count) };
        Ok(names)
    }

    /// Opens a volume; `None`: it does not exist.
    pub fn volume(&self, name: &str, mode: Mode) -> io::Result<Option<Volume<'_>>> {
        self.open_volume(CString::new(name)?, None, mode)
    }

    fn open_volume(
        &self,
        name: CString,
        snapshot: Option<&CStr>,
        mode: Mode,
    ) -> io::Result<Option<Volume<'_>>> {
        let snapshot = snapshot.map_or(ptr::null(), CStr::as_ptr);
        let mut image: Image = ptr::null_mut();
        let open = match mode {
            Mode::Read => library::rbd_open_read_only,
            Mode::Write => library::rbd_open,
        };
        // SAFETY: the pool's context is open, the names end with a zero, and `image` is a variable of this function.
        let code = unsafe { open(self.context(), name.as_ptr(), &raw mut image, snapshot) };
        match done(code) {
            Ok(()) => Ok(Some(Volume { image, pool: self, name })),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Changes a setting, for the volumes that are opened from now on.
fn set(cluster: &Rados, key: &CStr, value: &CStr) -> io::Result<()> {
    // SAFETY: the connection is open as long as `cluster` lives. Both texts end with a zero, and librados copies them
    // (librados.h, rados_conf_set).
    done(unsafe { rados_conf_set(*cluster.inner(), key.as_ptr(), value.as_ptr()) })
}

/// Copies a text of librbd.
fn text(start: *const c_char) -> String {
    if start.is_null() {
        return String::new();
    }
    // SAFETY: texts of librbd end with a zero, and this one is freed only after this function.
    unsafe { CStr::from_ptr(start) }.to_string_lossy().into_owned()
}

/// The options of a new volume.
struct NewOptions(Options);

impl NewOptions {
    /// `data`: another pool for the data.
    fn new(data: Option<&str>) -> io::Result<Self> {
        let mut options: Options = ptr::null_mut();
        // SAFETY: librbd stores the address of the new options in a variable of this function.
        unsafe { library::rbd_image_options_create(&raw mut options) };
        let options = Self(options);
        options.set(library::ORDER, ORDER.into())?;
        if let Some(pool) = data.map(CString::new).transpose()? {
            // SAFETY: the options exist until they are dropped. The name ends with a zero, and librbd copies it.
            done(unsafe {
                library::rbd_image_options_set_string(options.0, library::DATA_POOL, pool.as_ptr())
            })?;
        }
        Ok(options)
    }

    fn set(&self, option: c_int, value: u64) -> io::Result<()> {
        // SAFETY: the options exist until they are dropped.
        done(unsafe { library::rbd_image_options_set_uint64(self.0, option, value) })
    }
}

impl Drop for NewOptions {
    fn drop(&mut self) {
        // SAFETY: the options are destroyed once, and nothing uses them any more.
        unsafe { library::rbd_image_options_destroy(self.0) };
    }
}

impl Volume<'_> {
    /// The size in bytes.
    pub fn size(&self) -> io::Result<u64> {
        let mut size = 0;
        // SAFETY: the volume is open, and `size` is a variable of this function.
        done(unsafe { library::rbd_get_size(self.image, &raw mut size) })?;
        Ok(size)
    }

    /// Changes the size. A smaller size removes data.
    pub fn resize(&self, size: u64) -> io::Result<()> {
        // SAFETY: the volume is open.
        done(unsafe { library::rbd_resize(self.image, size) })
    }

    /// Creates a snapshot. Fails if the name is taken (`AlreadyExists`) or the pool is full (`StorageFull`).
    pub fn snapshot(&self, snapshot: &str) -> io::Result<()> {
        let name = CString::new(snapshot)?;
        let (each, meter) = self.pool.meter.callback();
        // SAFETY: the volume is open, the name ends with a zero, and it and the meter outlive the call.
        let taken = done(unsafe {
            library::rbd_snap_create2(self.image, name.as_ptr(), library::SKIP_QUIESCE, each, meter)
        });
        let exists =
            taken.as_ref().err().is_none_or(|it| it.kind() == io::ErrorKind::AlreadyExists);
        // In a full pool, librbd reports success for a snapshot without an object map, which can never be cloned.
        if exists && self.pool.open_volume(self.name.clone(), Some(&name), Mode::Read)?.is_none() {
            self.remove_snapshot(snapshot)?;
            return Err(io::ErrorKind::StorageFull.into());
        }
        taken
    }

    /// Removes a snapshot, which may be missing. While it has clones, Ceph keeps its data.
    pub fn remove_snapshot(&self, snapshot: &str) -> io::Result<()> {
        let name = CString::new(snapshot)?;
        // SAFETY: the volume is open, and the name ends with a zero and outlives the call.
        let removed = done(unsafe { library::rbd_snap_remove(self.image, name.as_ptr()) });
        verified(removed, || Ok(self.snapshots()?.contains_key(snapshot)))
    }

    /// The number of clients that have the volume open for changes, with this one if it has.
    pub fn watchers(&self) -> io::Result<usize> {
        let mut count = 0;
        // SAFETY: the volume is open. With a length of 0, librbd only writes the needed length to `count`, and fails
        // with ERANGE if it is not 0.
        let code =
            unsafe { library::rbd_watchers_list(self.image, ptr::null_mut(), &raw mut count) };
        match done(code) {
            Err(error) if error.raw_os_error() != Some(libc::ERANGE) => Err(error),
            _ => Ok(count),
        }
    }

    /// Reads data from this position, and returns its length. It is shorter than `data` at the end of the volume.
    pub fn read(&self, from: u64, data: &mut [u8]) -> io::Result<usize> {
        // SAFETY: the volume is open, and librbd writes at most `data.len()` bytes to `data`.
        bytes(unsafe {
            library::rbd_read2(self.image, from, data.len(), data.as_mut_ptr().cast(), BULK)
        })
    }

    /// Writes data at this position, and waits until Ceph has it.
    pub fn write(&self, to: u64, data: &[u8]) -> io::Result<()> {
        // SAFETY: the volume is open, and librbd reads `data.len()` bytes of `data` before it returns.
        bytes(unsafe {
            library::rbd_write2(self.image, to, data.len(), data.as_ptr().cast(), BULK)
        })?;
        Ok(())
    }

    /// Fills this range of less than 2 GiB with zeros, which take no space.
    pub fn write_zeros(&self, to: u64, length: usize) -> io::Result<()> {
        // SAFETY: the volume is open.
        bytes(unsafe { library::rbd_write_zeroes(self.image, to, length, 0, 0) }).map(drop)
    }

    /// Waits until all written data is safe.
    pub fn flush(&self) -> io::Result<()> {
        // SAFETY: the volume is open.
        done(unsafe { library::rbd_flush(self.image) })
    }
}

impl Drop for Volume<'_> {
    fn drop(&mut self) {
        // SAFETY: the volume is closed once, and nothing uses it any more. An error is ignored: written data was
        // flushed before.
        unsafe { library::rbd_close(self.image) };
    }
}
