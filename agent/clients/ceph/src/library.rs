//! The functions of librbd that this program uses, as in `librbd.h` of Ceph 16 and 18, and their error numbers.

use std::ffi::{c_char, c_int, c_void};
use std::io;

use libc::{size_t, ssize_t};

use crate::rados::rados_ioctx_t;

/// An open volume (`rbd_image_t`).
pub(super) type Image = *mut c_void;
/// Options of a new volume (`rbd_image_options_t`).
pub(super) type Options = *mut c_void;

/// A function that gets the progress of a call (`librbd_progress_fn_t`).
pub(super) type Progress = unsafe extern "C" fn(u64, u64, *mut c_void) -> c_int;

/// The clients that have a volume open (`rbd_image_watcher_t`). Only their number is used here.
pub(super) type Watchers = *mut c_void;

/// The option `RBD_IMAGE_OPTION_ORDER`.
pub(super) const ORDER: c_int = 2;
/// The option `RBD_IMAGE_OPTION_DATA_POOL`.
pub(super) const DATA_POOL: c_int = 10;
/// The option `RBD_IMAGE_OPTION_CLONE_FORMAT`.
pub(super) const CLONE_FORMAT: c_int = 12;

/// A volume in a list (`rbd_image_spec_t`). Both texts belong to librbd.
#[repr(C)]
#[derive(Clone, Copy)]
pub(super) struct ListEntry {
    pub(super) id: *mut c_char,
    pub(super) name: *mut c_char,
}

/// The flag `RBD_SNAP_CREATE_SKIP_QUIESCE`: do not ask the clients of a volume to prepare for a snapshot.
pub(super) const SKIP_QUIESCE: u32 = 1;

/// `LIBRADOS_OP_FLAG_FADVISE_SEQUENTIAL` and `_NOCACHE`: copies must not displace the data of VMs from the caches of OSDs.
pub(super) const BULK: c_int = 0x8 | 0x40;

/// `LIBRADOS_OPERATION_FULL_FORCE`: the operation may take space in a full pool.
pub(super) const FULL_FORCE: c_int = 128;

/// `RBD_FLAG_OBJECT_MAP_INVALID` and `RBD_FLAG_FAST_DIFF_INVALID`.
pub(super) const INVALID_MAP: u64 = 0b11;

/// A snapshot of a group in a list (`rbd_group_snap_info_t`). The name belongs to librbd.
#[repr(C)]
#[derive(Clone, Copy)]
pub(super) struct GroupSnapshot {
    pub(super) name: *mut c_char,
    pub(super) state: c_int,
}

/// A snapshot of a volume in a list (`rbd_snap_info_t`). The name belongs to librbd.
#[repr(C)]
#[derive(Clone, Copy)]
pub(super) struct SnapshotEntry {
    pub(super) id: u64,
    pub(super) size: u64,
    pub(super) name: *const c_char,
}

/// The snapshot of a group that a snapshot of a volume is part of (`rbd_snap_group_namespace_t`). The names belong to librbd.
#[repr(C)]
pub(super) struct GroupOrigin {
    pub(super) pool: i64,
    pub(super) group: *mut c_char,
    pub(super) snapshot: *mut c_char,
}

/// A volume in a group (`rbd_group_image_info_t`). The name belongs to librbd.
#[repr(C)]
#[derive(Clone, Copy)]
pub(super) struct Member {
    pub(super) name: *mut c_char,
    pub(super) pool: i64,
    pub(super) state: c_int,
}

/// `RBD_TRASH_IMAGE_SOURCE_USER_PARENT`: the volume was removed while it had clones.
pub(super) const REMOVED_PARENT: c_int = 4;

/// A volume in Ceph's trash (`rbd_trash_image_info_t`). Both texts belong to librbd.
#[repr(C)]
#[derive(Clone, Copy)]
pub(super) struct TrashEntry {
    pub(super) names: ListEntry,
    pub(super) source: c_int,
    pub(super) times: [libc::time_t; 2],
}

#[link(name = "rados")]
unsafe extern "C" {
    pub(super) fn rados_set_pool_full_try(pool: rados_ioctx_t);
}

#[link(name = "rbd")]
unsafe extern "C" {
    pub(super) fn rbd_list2(
        pool: rados_ioctx_t,
        images: *mut ListEntry,
        max_images: *mut size_t,
    ) -> c_int;
    pub(super) fn rbd_image_spec_list_cleanup(images: *mut ListEntry, count: size_t);
    pub(super) fn rbd_create4(
        pool: rados_ioctx_t,
        name: *const c_char,
        size: u64,
        options: Options,
    ) -> c_int;
    pub(super) fn rbd_clone3(
        from_pool: rados_ioctx_t,
        from_name: *const c_char,
        from_snapshot: *const c_char,
        pool: rados_ioctx_t,
        name: *const c_char,
        options: Options,
    ) -> c_int;
    pub(super) fn rbd_remove_with_progress(
        pool: rados_ioctx_t,
        name: *const c_char,
        each: Progress,
        argument: *mut c_void,
    ) -> c_int;
    pub(super) fn rbd_trash_list(
        pool: rados_ioctx_t,
        list: *mut TrashEntry,
        count: *mut size_t,
    ) -> c_int;
    pub(super) fn rbd_trash_list_cleanup(list: *mut TrashEntry, count: size_t);
    pub(super) fn rbd_trash_remove_with_progress(
        pool: rados_ioctx_t,
        id: *const c_char,
        force: bool,
        each: Progress,
        argument: *mut c_void,
    ) -> c_int;
    pub(super) fn rbd_list_children3(image: Image, list: *mut c_void, count: *mut size_t) -> c_int;
    pub(super) fn rbd_open_by_id_read_only(
        pool: rados_ioctx_t,
        id: *const c_char,
        image: *mut Image,
        snapshot: *const c_char,
    ) -> c_int;
    pub(super) fn rbd_rename(pool: rados_ioctx_t, from: *const c_char, to: *const c_char) -> c_int;
    pub(super) fn rbd_image_options_create(options: *mut Options);
    pub(super) fn rbd_image_options_destroy(options: Options);
    pub(super) fn rbd_image_options_set_uint64(options: Options, name: c_int, value: u64) -> c_int;
    pub(super) fn rbd_image_options_set_string(
        options: Options,
        name: c_int,
        value: *const c_char,
    ) -> c_int;
    pub(super) fn rbd_open(
        pool: rados_ioctx_t,
        name: *const c_char,
        image: *mut Image,
        snapshot: *const c_char,
    ) -> c_int;
    pub(super) fn rbd_open_read_only(
        pool: rados_ioctx_t,
        name: *const c_char,
        image: *mut Image,
        snapshot: *const c_char,
    ) -> c_int;
    pub(super) fn rbd_flatten_with_progress(
        image: Image,
        each: Progress,
        argument: *mut c_void,
    ) -> c_int;
    pub(super) fn rbd_rebuild_object_map(
        image: Image,
        each: Progress,
        argument: *mut c_void,
    ) -> c_int;
    pub(super) fn rbd_lock_acquire(image: Image, mode: c_int) -> c_int;
    pub(super) fn rbd_metadata_get(
        image: Image,
        key: *const c_char,
        value: *mut c_char,
        length: *mut size_t,
    ) -> c_int;
    pub(super) fn rbd_metadata_set(image: Image, key: *const c_char, value: *const c_char)
    -> c_int;
    pub(super) fn rbd_close(image: Image) -> c_int;
    pub(super) fn rbd_get_size(image: Image, size: *mut u64) -> c_int;
    pub(super) fn rbd_get_id(image: Image, id: *mut c_char, length: size_t) -> c_int;
    pub(super) fn rbd_get_data_pool_id(image: Image) -> i64;
    pub(super) fn rbd_snap_get_timestamp(image: Image, id: u64, time: *mut libc::timespec)
    -> c_int;
    pub(super) fn rbd_get_flags(image: Image, flags: *mut u64) -> c_int;
    pub(super) fn rbd_resize(image: Image, size: u64) -> c_int;
    pub(super) fn rbd_snap_create2(
        image: Image,
        name: *const c_char,
        flags: u32,
        each: Progress,
        argument: *mut c_void,
    ) -> c_int;
    pub(super) fn rbd_snap_remove(image: Image, name: *const c_char) -> c_int;
    pub(super) fn rbd_snap_list(
        image: Image,
        snapshots: *mut SnapshotEntry,
        count: *mut c_int,
    ) -> c_int;
    pub(super) fn rbd_snap_list_end(snapshots: *mut SnapshotEntry);
    pub(super) fn rbd_snap_remove_by_id(image: Image, id: u64) -> c_int;
    pub(super) fn rbd_snap_get_trash_namespace(
        image: Image,
        id: u64,
        name: *mut c_char,
        length: size_t,
    ) -> c_int;
    pub(super) fn rbd_snap_set_by_id(image: Image, id: u64) -> c_int;
    pub(super) fn rbd_snap_get_group_namespace(
        image: Image,
        id: u64,
        origin: *mut GroupOrigin,
        size: size_t,
    ) -> c_int;
    pub(super) fn rbd_snap_group_namespace_cleanup(origin: *mut GroupOrigin, size: size_t)
    -> c_int;
    pub(super) fn rbd_diff_iterate2(
        image: Image,
        from: *const c_char,
        offset: u64,
        length: u64,
        include_parent: u8,
        whole_object: u8,
        each: unsafe extern "C" fn(u64, size_t, c_int, *mut c_void) -> c_int,
        argument: *mut c_void,
    ) -> c_int;
    pub(super) fn rbd_group_image_list(
        pool: rados_ioctx_t,
        group: *const c_char,
        members: *mut Member,
        entry_size: size_t,
        count: *mut size_t,
    ) -> c_int;
    pub(super) fn rbd_group_image_list_cleanup(
        members: *mut Member,
        entry_size: size_t,
        count: size_t,
    ) -> c_int;
    pub(super) fn rbd_watchers_list(
        image: Image,
        watchers: Watchers,
        max_watchers: *mut size_t,
    ) -> c_int;
    pub(super) fn rbd_read2(
        image: Image,
        offset: u64,
        length: size_t,
        buffer: *mut c_char,
        flags: c_int,
    ) -> ssize_t;
    pub(super) fn rbd_write2(
        image: Image,
        offset: u64,
        length: size_t,
        buffer: *const c_char,
        flags: c_int,
    ) -> ssize_t;
    pub(super) fn rbd_write_zeroes(
        image: Image,
        offset: u64,
        length: size_t,
        zero_flags: c_int,
        flags: c_int,
    ) -> ssize_t;
    pub(super) fn rbd_flush(image: Image) -> c_int;
    pub(super) fn rbd_group_create(pool: rados_ioctx_t, name: *const c_char) -> c_int;
    pub(super) fn rbd_group_remove(pool: rados_ioctx_t, name: *const c_char) -> c_int;
    pub(super) fn rbd_group_rename(
        pool: rados_ioctx_t,
        from: *const c_char,
        to: *const c_char,
    ) -> c_int;
    pub(super) fn rbd_group_image_add(
        group_pool: rados_ioctx_t,
        group: *const c_char,
        image_pool: rados_ioctx_t,
        image: *const c_char,
    ) -> c_int;
    pub(super) fn rbd_group_image_remove(
        group_pool: rados_ioctx_t,
        group: *const c_char,
        image_pool: rados_ioctx_t,
        image: *const c_char,
    ) -> c_int;
    pub(super) fn rbd_group_snap_create2(
        pool: rados_ioctx_t,
        group: *const c_char,
        snapshot: *const c_char,
        flags: u32,
    ) -> c_int;
    pub(super) fn rbd_group_snap_remove(
        pool: rados_ioctx_t,
        group: *const c_char,
        snapshot: *const c_char,
    ) -> c_int;
    pub(super) fn rbd_group_snap_rename(
        pool: rados_ioctx_t,
        group: *const c_char,
        from: *const c_char,
        to: *const c_char,
    ) -> c_int;
    pub(super) fn rbd_group_snap_rollback_with_progress(
        pool: rados_ioctx_t,
        group: *const c_char,
        snapshot: *const c_char,
        each: Progress,
        argument: *mut c_void,
    ) -> c_int;
    pub(super) fn rbd_group_snap_list(
        pool: rados_ioctx_t,
        group: *const c_char,
        snapshots: *mut GroupSnapshot,
        entry_size: size_t,
        count: *mut size_t,
    ) -> c_int;
    pub(super) fn rbd_group_snap_list_cleanup(
        snapshots: *mut GroupSnapshot,
        entry_size: size_t,
        count: size_t,
    ) -> c_int;
}

/// The result of a call that returns 0 or a negative error number.
pub(super) fn done(code: c_int) -> io::Result<()> {
    if code < 0 { Err(io::Error::from_raw_os_error(-code)) } else { Ok(()) }
}

/// The result of a call that returns a number of bytes or a negative error number.
pub(super) fn bytes(code: ssize_t) -> io::Result<usize> {
    let error = |_| io::Error::from_raw_os_error(c_int::try_from(-code).unwrap_or(libc::EIO));
    usize::try_from(code).map_err(error)
}
