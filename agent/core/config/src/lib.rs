//! Configuration of a cluster and of one node of it.

pub mod bundle; // the signed node bundle
pub mod cluster_file; // the cluster file: YAML text -> merged -> valid Config
pub mod credential; // credentials encrypted by systemd-creds
pub mod edition; // the order of bundles by age
pub mod enrollment; // the cluster and node that a machine is enrolled as
pub mod operators; // certificates, rights and addresses of operators
pub mod pending_bundle; // a node bundle encrypted for a node that did not answer
pub mod recovery; // the recovery code, and the sealed copy of the operator's folder
pub mod sealed_bundle; // a node bundle encrypted for the TPM of one machine
mod secret; // a value that never appears in a log
pub mod secrets; // keys and certificates of one node
