//! Ceph's pool for VMs and its volumes, through librbd; and commands to its monitors.

pub mod command; // sends one command through librados
mod library; // the functions of librbd
pub mod pool; // the pool and its volumes
pub mod rados; // connections and functions of librados
