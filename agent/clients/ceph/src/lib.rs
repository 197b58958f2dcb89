//! Ceph's pool for VMs and its volumes, through librbd.

mod library; // the functions of librbd
pub mod pool; // the pool and its volumes
