//! Signed bundles for tests.
#![allow(
    clippy::expect_used,
    clippy::unwrap_used,
    clippy::missing_panics_doc,
    missing_docs,
    reason = "only tests use this"
)]

use trilith_types::names::NodeId;

use super::{Bundle, BundleError};
use crate::edition::Edition;
use crate::secrets::NodeSecrets;
use crate::secrets::sample::AUTHORITY;

/// Makes a bundle with these secrets, signed by the authority of the samples.
pub fn bundle(node: NodeId, cluster: &str, secrets: &NodeSecrets) -> Result<String, BundleError> {
    let edition = Edition::next(Edition::default(), 1_800_000_000);
    Bundle::write(node, cluster, secrets, edition, &AUTHORITY.key())
}

/// Signs the changed text of a bundle again, by the authority of the samples.
pub fn sign(text: &str) -> String {
    let body = text.split_once('\n').filter(|(line, _)| line.starts_with("# signature"));
    super::sign(body.map_or(text, |(_, body)| body), &AUTHORITY.key()).expect("a signature")
}
