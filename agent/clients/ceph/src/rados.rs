//! The parts of the crate `ceph` that the programs use. No other module names that crate.

pub(crate) use ceph::ceph::IoCtx;
pub use ceph::ceph::{Rados, connect_to_ceph};
pub(crate) use ceph::rados::{
    rados_buffer_free, rados_conf_set, rados_create_write_op, rados_ioctx_t, rados_mon_command,
    rados_osd_command, rados_read, rados_release_write_op, rados_remove, rados_stat,
    rados_write_op_create, rados_write_op_operate,
};
