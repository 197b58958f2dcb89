//! A service's own copy of the node's certificate. Each service runs as its own user and cannot read the files of
//! others.

use trilith_config::secrets::Identity;

use crate::services::{Desired, File, Owner};

/// The subject of a certificate for access lists. It consists only of a common name, so that Java, GnuTLS and OpenSSL
/// format it the same way.
pub(super) fn subject(common: &str) -> String {
    format!("CN={common}")
}

/// File names of the node's certificates and key in a service's folder of secrets.
pub(super) struct Names<'a> {
    /// The certificates of the cluster's authority.
    pub(super) authority: Option<&'a str>,
    /// The node's certificate.
    pub(super) certificates: &'a [&'a str],
    /// Its key.
    pub(super) keys: &'a [&'a str],
}

impl Names<'_> {
    /// The names for every service that permits any.
    pub(super) const USUAL: Self =
        Self { authority: Some("authority.pem"), certificates: &["node.pem"], keys: &["node.key"] };
}

/// Writes authority, certificate and key to separate files.
pub(super) fn apart(
    identity: &Identity,
    folder: &str,
    owner: &Owner,
    names: &Names<'_>,
) -> Desired {
    let mut desired = Desired::default();
    let mut add = |name: &str, pem: &str| {
        let file = File::secret(ended(pem), owner.clone());
        desired.files.insert(format!("{folder}/{name}"), file);
    };
    if let Some(name) = names.authority {
        add(name, &identity.authority);
    }
    for name in names.certificates {
        add(name, &identity.certificate);
    }
    for name in names.keys {
        add(name, identity.key.reveal());
    }
    desired
}

/// Joins key and certificate in one text, in the order in which ZooKeeper reads them.
pub(super) fn key_and_certificate(identity: &Identity) -> String {
    ended(identity.key.reveal()) + &ended(&identity.certificate)
}

/// Ends a PEM text with a line break, so that another one may follow.
fn ended(pem: &str) -> String {
    let mut text = pem.trim_end().to_owned();
    text.push('\n');
    text
}
