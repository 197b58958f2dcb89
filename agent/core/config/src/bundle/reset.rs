//! The permission to erase a node of this cluster, which `--erase-node` gives to one medium.
//!
//! It is a comment in the signed text of the bundle, after the edition. It applies only to data that is older than this
//! edition, so it is used once, however often the medium is booted ([`trilith_lifecycle::disks::erasure`]).

use super::{BundleError, signature};
use crate::secrets::Secret;

/// The line among the comments at the beginning of the signed text.
const MARK: &str = "# erase-node";

/// Adds the permission to a bundle that [`super::Bundle::write`] has made, and signs it again.
pub fn permit(bundle: &str, authority: &Secret) -> Result<String, BundleError> {
    let lines = signature::split(bundle).and_then(|(_, body)| body.split_once('\n'));
    let (edition, rest) = lines.ok_or(BundleError::Unsigned)?;
    Ok(signature::sign(&format!("{edition}\n{MARK}\n{rest}"), authority)?)
}

/// Whether a signed text has the permission.
pub(super) fn is_in(body: &str) -> bool {
    body.lines().take_while(|line| line.starts_with('#')).any(|line| line == MARK)
}
