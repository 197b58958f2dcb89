//! Tests of what is left for VMs.
