//! The stored types of people, tokens and operators.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_config::operators::Right;
use trilith_config::secrets::sealing::Sealed;
use trilith_types::names::{PersonName, TokenName};
use utoipa::ToSchema;

/// A set of rights in the API. Each role includes those before it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Reads everything.
    Viewer,
    /// Starts, stops and restarts VMs, and opens their consoles.
    User,
    /// Creates, changes and deletes VMs and images.
    Admin,
    /// Gives and takes rights.
    Owner,
}

impl Role {
    /// All roles, each with more rights than the one before.
    pub const ALL: [Self; 4] = [Self::Viewer, Self::User, Self::Admin, Self::Owner];

    /// The name of the role, as in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::User => "user",
            Self::Admin => "admin",
            Self::Owner => "owner",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl From<Right> for Role {
    /// The role of a person with an operator's certificate.
    fn from(right: Right) -> Self {
        match right {
            Right::Look => Self::Viewer,
            Right::Upgrade => Self::Owner,
        }
    }
}

/// The record of a person whose certificates are revoked. Later releases can only add fields: a node that cannot read the
/// record would accept the certificates.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RevokedOperator {
    /// The format of the record.
    pub format: u16,
    /// The name of the person: `alice` for the certificates `operator:alice` and `admin:alice`. `operator` and `admin`
    /// also stand for the certificates without a person's name.
    #[schema(value_type = String)]
    pub name: PersonName,
    /// When the certificates were revoked, in seconds since 1970-01-01 UTC.
    pub created: u64,
    /// The name of the operator or token that revoked them.
    pub creator: String,
}

/// The source of the rights of a token or an account.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The sponsors, the nearest first: `token:NAME~TAG`, `user:NAME`, `oidc:NAME~TAG`, or the name of a certificate.
    pub sponsors: Vec<String>,
    /// The end of the lease of each sponsor from the identity provider, in seconds since 1970-01-01 UTC.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub leases: BTreeMap<String, u64>,
}

/// The record of a person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// The format of the record.
    pub format: u16,
    /// The name.
    pub name: PersonName,
    /// The role.
    pub role: Role,
    /// The time of the first invitation, in seconds since 1970-01-01 UTC.
    pub created: u64,
    /// The name of the owner who has invited the person.
    pub creator: String,
    /// A random text that each reset and each change of the password replaces. Sign-ins with another one are invalid.
    pub generation: String,
    /// The unused invitation.
    pub invitation: Option<Invitation>,
    /// The [`Credentials`] in JSON.
    pub credentials: Option<Sealed>,
    /// The number of unused recovery codes, for nodes that cannot open the credentials.
    pub recovery_codes: usize,
    /// The time of the last accepted code, in seconds since 1970-01-01 UTC.
    pub signed_in: Option<u64>,
    /// The source of the person's rights; `None`: release 0.3 has written the record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,
}

/// An invitation, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitation {
    /// SHA-256 of its secret, in hexadecimal digits.
    pub sha256: String,
    /// Its end, in seconds since 1970-01-01 UTC.
    pub expires: u64,
}

/// The record of a sign-in, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignIn {
    /// The format of the record.
    pub format: u16,
    /// Its random ID.
    pub id: String,
    /// Its holder.
    pub holder: Holder,
    /// SHA-256 of its text, in hexadecimal digits; empty for a confirmed [code](crate::access::login_codes).
    pub sha256: String,
    /// Its beginning, in seconds since 1970-01-01 UTC.
    pub created: u64,
    /// Its end, in seconds since 1970-01-01 UTC.
    pub expires: u64,
}

/// The holder of a sign-in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Holder {
    /// A person with a password.
    User {
        /// The name of the person.
        name: PersonName,
        /// See [`crate::records::stored::access::User::generation`].
        generation: String,
    },
    /// A person of an identity provider.
    Provider {
        /// The provider.
        issuer: String,
        /// The ID of the person at the provider.
        subject: String,
        /// The name for the history.
        name: String,
        /// The role that the groups of the person gave at the sign-in.
        role: Role,
    },
    /// A browser that was given a token.
    Token {
        /// The name of the token.
        name: TokenName,
        /// The hash of the token, which tells it from a later one with this name.
        sha256: String,
    },
}

/// The record of a token, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// The format of the record.
    pub format: u16,
    /// Its name.
    pub name: TokenName,
    /// The role of its holder.
    pub role: Role,
    /// SHA-256 of its text, in hexadecimal digits.
    pub sha256: String,
    /// When it was created, in seconds since 1970-01-01 UTC.
    pub created: u64,
    /// The name of the operator or token that created it.
    pub creator: String,
    /// When it ends, in seconds since 1970-01-01 UTC.
    pub expires: u64,
    /// The source of its rights; `None`: release 0.3 has written the record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,
}
