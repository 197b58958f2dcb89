//! The stages of the initrd that `trilith-initrd` runs.

pub mod bundles; // the node bundles of a medium
#[cfg(test)]
mod consoles; // tests of the script that finds the consoles
pub mod machine; // identity of this machine: NICs, serial number, UUID
mod mirror; // a mirrored /var
pub mod root; // stage `root`: the disk that was booted, and its root
pub mod var; // stage `var`: /var on that disk, or in memory
pub mod var_disk; // disk for /var of a node that is not installed
