//! The networks of VMs on one node.

pub mod answers; // the data from which the responder answers VMs
