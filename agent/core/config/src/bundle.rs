//! The node bundle: the configuration of one node. It contains the cluster file, the node's ID, and only the secrets
//! that this node needs. The cluster's authority signs it, so that a change on the way from the operator to the node is
//! detected.

use serde::{Deserialize, Serialize};
use trilith_types::names::{NodeId, SecretName};
use trilith_types::problem::Problem;
use trilith_types::yaml;

use crate::cluster_file::{self, Config};
use crate::edition::Edition;
use crate::recovery::Kit;
use crate::secrets::certificate::{Certificate, CertificateError};
use crate::secrets::needs::{Needs, fill_in, unfit};
use crate::secrets::services::Entry;
use crate::secrets::{self, NodeSecrets, Secret};

pub mod reset; // the permission of one medium to erase the node
#[cfg(any(test, feature = "samples"))]
pub mod sample;
mod signature; // the signature in the first line of a bundle
#[cfg(test)]
mod tests;

pub use signature::sign;

/// A valid node bundle: the cluster file is valid and contains the node, and all secrets are present.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bundle {
    /// The ID of the node.
    pub node: NodeId,
    /// The valid cluster file.
    pub config: Config,
    /// The secrets that this node needs.
    pub secrets: NodeSecrets,
    /// The certificate of the authority that has signed the bundle.
    pub signer: Certificate,
    /// The edition of the bundle, which orders the bundles of a node by age.
    pub edition: Edition,
    /// Whether the bundle permits a [`reset`] of the node.
    pub resets: bool,
}

/// Why a text is not a valid bundle. The error never contains values from the text, only names of keys.
#[derive(Debug, thiserror::Error)]
pub enum BundleError {
    /// The text is not YAML with the expected keys.
    #[error("the bundle cannot be read: {0}")]
    Unreadable(String),
    /// The bundle has another version of the format.
    #[error("this program reads version {VERSION} of the node bundle, not {0}: {OTHER_VERSION}")]
    Version(u32),
    /// The bundle has no signature.
    #[error("the bundle is not signed; `trilith cluster bundle` makes one that is")]
    Unsigned,
    /// The signature does not match the text, or does not come from an authority in the bundle.
    #[error(
        "the bundle was changed after the cluster's authority had signed it; make a new one with \
         `trilith cluster bundle`"
    )]
    Changed,
    /// The bundle cannot be signed with this key.
    #[error("cannot sign the bundle with the authority's key")]
    Key(#[from] CertificateError),
    /// The cluster file in the bundle has errors.
    #[error("the cluster file in the bundle has problems, such as: {}", first(.0))]
    BadConfig(Vec<cluster_file::Problem>),
    /// The cluster file in the bundle does not have the node.
    #[error("the cluster file in the bundle has no node {0}")]
    NoSuchNode(NodeId),
    /// Secrets are missing, malformed, or of another node or cluster.
    #[error("the secrets in the bundle have problems, such as: {}", .0.first().map_or_else(String::new, Problem::to_string))]
    BadSecrets(Vec<Problem>),
}

fn first(problems: &[cluster_file::Problem]) -> String {
    let error = problems.iter().find(|problem| problem.severity == cluster_file::Severity::Error);
    match error {
        None => String::new(),
        Some(cluster_file::Problem { path, reason, .. }) if path.is_empty() => reason.clone(),
        Some(cluster_file::Problem { path, reason, .. }) => format!("{path}: {reason}"),
    }
}

const VERSION: u32 = 3;

/// The advice for a bundle with another version.
const OTHER_VERSION: &str = "make it with the `trilith` of the same release";

/// The YAML form of the bundle.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct RawBundle {
    version: u32,
    node: NodeId,
    /// The text of the cluster file, unchanged, so that positions in messages are those in the operator's file.
    cluster: String,
    secrets: NodeSecrets,
}

/// The part of the format that is the same in every version.
#[derive(Deserialize)]
struct AnyVersion {
    version: u32,
}

impl Bundle {
    /// Why this bundle must not follow another one on a running node: its encrypted OSDs would not start again.
    pub fn loses_osds_of(&self, before: &Self) -> Option<&'static str> {
        let [new, old] = [self, before].map(|it| it.secrets.further(Entry::OsdKey));
        (old.is_some() && new != old).then_some(
            "the bundle lacks the key of this node's encrypted OSDs: use the newest `trilith` and the newest secrets.age",
        )
    }

    /// Reads a bundle, and checks its signature and its content.
    pub fn parse(text: &str) -> Result<Self, BundleError> {
        let AnyVersion { version } = yaml::from_str(text).map_err(|e| unreadable(&e))?;
        if version != VERSION {
            return Err(BundleError::Version(version));
        }
        let raw: RawBundle = yaml::from_str(text).map_err(|error| unreadable(&error))?;
        let (signature, body) = signature::split(text).ok_or(BundleError::Unsigned)?;
        let authorities = Certificate::read_all(&raw.secrets.identity.authority);
        let mut authorities = authorities.map_err(|_| BundleError::Changed)?.into_iter();
        let signer = authorities.find(|it| signature::is_by(it, body, &signature));
        let signer = signer.ok_or(BundleError::Changed)?;
        let (node, config, mut secrets) = raw.check()?;
        secrets.recovery = Kit::of(body);
        Ok(Self {
            node,
            config,
            secrets,
            signer,
            edition: Edition::of(body),
            resets: reset::is_in(body),
        })
    }

    /// Writes and signs the bundle of a node. `cluster` is the text of a valid cluster file, `secrets` are all secrets
    /// that the node needs, and `authority` is the key of the cluster's authority.
    pub fn write(
        node: NodeId,
        cluster: &str,
        secrets: &NodeSecrets,
        edition: Edition,
        authority: &Secret,
    ) -> Result<String, BundleError> {
        let raw =
            |secrets| RawBundle { version: VERSION, node, cluster: cluster.to_owned(), secrets };
        let (_, config, mut secrets) = raw(secrets.clone()).check()?;
        let unfit = |(name, secret): (&SecretName, &Secret)| {
            let help = "set another one with `trilith cluster secrets set`";
            let reason = format!("{}: {help}", unfit(&config, name, secret)?);
            Some(Problem { object: format!("secret {name}"), reason })
        };
        let unfit: Vec<Problem> = secrets.named.iter().filter_map(unfit).collect();
        if !unfit.is_empty() {
            return Err(BundleError::BadSecrets(unfit));
        }
        if let Some(node) = config.node(node) {
            fill_in(&config, node, &mut secrets.named);
        }
        let kit = secrets.recovery.as_ref().map_or_default(Kit::comment);
        let body = yaml::to_string(&raw(secrets)).map_err(|error| unreadable(&error))?;
        let text = sign(&edition.mark(&(kit + &body)), authority)?;
        Self::parse(&text)?;
        Ok(text)
    }
}

impl RawBundle {
    /// Checks the content, and returns its parts.
    fn check(self) -> Result<(NodeId, Config, NodeSecrets), BundleError> {
        let raw = self;
        let config = cluster_file::load_bundled(&raw.cluster).map_err(BundleError::BadConfig)?;
        let node = config.node(raw.node).ok_or(BundleError::NoSuchNode(raw.node))?;
        let problems = secrets::check(&raw.secrets, &Needs::of(&config, node));
        if !problems.is_empty() {
            return Err(BundleError::BadSecrets(problems));
        }
        Ok((raw.node, config, raw.secrets))
    }
}

/// Reads the node ID and the cluster file from the text of a bundle. Neither signature nor content are checked, so the
/// result must not be trusted.
pub fn peek(text: &str) -> Option<(NodeId, String)> {
    #[derive(Deserialize)]
    struct Peek {
        node: NodeId,
        cluster: String,
    }
    let Peek { node, cluster } = yaml::from_str(text).ok()?;
    Some((node, cluster))
}

/// Describes where the text cannot be read. Messages of serde can contain values from the text, and so a secret. Only
/// the message about a missing field is safe: it has nothing but names of keys.
fn unreadable(error: &yaml::Error) -> BundleError {
    let words = error.to_string();
    BundleError::Unreadable(match error.location() {
        _ if words.contains("missing field") => words,
        Some(place) => {
            format!("unexpected content at line {}, column {}", place.line(), place.column())
        }
        None => "it is not YAML with the expected keys".to_owned(),
    })
}
