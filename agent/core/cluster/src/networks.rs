//! The networks of VMs as objects of the cluster. Their records are in [`trilith_types::networks`].
//!
//! The API changes the records by the functions in [`changes`] and [`ports`]. On each node, the controller joins them with
//! the VMs to a catalog, from which `trilith-network` sets up the kernel.

pub mod api; // requests and answers of the API
pub mod cards; // checks the settings of cards
pub mod changes; // creates and removes tenants, networks, groups and public addresses
pub mod explain; // the way of a packet
pub mod join; // joins the records with the VMs
pub mod ports; // gives the cards of VMs their ports
pub mod publish; // the names of VMs in the site's DNS
#[cfg(any(test, feature = "samples"))]
pub mod sample; // records for tests
pub mod settings; // the domain, the reserved addresses and the ACL of a network
#[cfg(test)]
mod tests;
