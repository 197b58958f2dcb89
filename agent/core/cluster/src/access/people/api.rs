//! The requests and answers of the API about people and their sign-ins.

use serde::{Deserialize, Serialize};
use trilith_config::secrets::Secret;
use trilith_types::names::PersonName;
use utoipa::ToSchema;

use crate::access::Role;
use crate::access::endings::Dependent;

fn usual() -> u64 {
    3 * 86_400
}

/// A request to add a person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InviteUser {
    /// The name of the person.
    #[schema(value_type = String)]
    pub name: PersonName,
    /// The role.
    pub role: Role,
    /// The lifetime of the link in seconds, at most 30 days; without this field, 3 days.
    #[serde(default = "usual")]
    pub lifetime: u64,
}

/// A request for a new invitation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ResetUser {
    /// The lifetime of the link in seconds, at most 30 days; without this field, 3 days.
    #[serde(default = "usual")]
    pub lifetime: u64,
}

/// A request to change a person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChangeUser {
    /// The role.
    pub role: Role,
}

/// Whether a person can sign in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum UserState {
    /// The invitation is open.
    Invited,
    /// The invitation has expired unused.
    Expired,
    /// The person has a password and a second factor.
    Active,
}

/// A person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UserView {
    /// The name of the person.
    #[schema(value_type = String)]
    pub name: PersonName,
    /// The role.
    pub role: Role,
    /// The state.
    pub state: UserState,
    /// The time of the first invitation, in seconds since 1970-01-01 UTC.
    pub created: u64,
    /// The name of the owner who has invited the person.
    pub creator: String,
    /// The end of the invitation, in seconds since 1970-01-01 UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<u64>,
    /// The last sign-in, in seconds since 1970-01-01 UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signed_in: Option<u64>,
    /// The number of unused recovery codes.
    pub recovery_codes: usize,
    /// The link of the invitation. Only the answer to its creation has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub link: Option<Secret>,
    /// The people who granted the rights of the account, the nearest first. The account ends when one of them loses those rights.
    #[serde(default)]
    pub sponsors: Vec<String>,
    /// When the account stops working unless its sponsor signs in at the identity provider again, in seconds since
    /// 1970-01-01 UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lapses: Option<u64>,
    /// The tokens, accounts and invitations that a reset or a change of the role affects. Only its answer has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dependents: Option<Vec<Dependent>>,
}

/// A list of people, sorted by name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UserList {
    /// The people.
    pub users: Vec<UserView>,
}

/// A request to show an invitation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OpenInvitation {
    /// The secret in the link, after `#invitation=`.
    #[schema(value_type = String)]
    pub invitation: Secret,
}

/// A valid invitation, with a new key for the second factor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UserInvitation {
    /// The name of the person.
    #[schema(value_type = String)]
    pub name: PersonName,
    /// The role.
    pub role: Role,
    /// The key for TOTP, in base32.
    #[schema(value_type = String)]
    pub totp: Secret,
    /// The key as a link for an authenticator app.
    #[schema(value_type = String)]
    pub uri: Secret,
}

/// The credentials that an invited person has chosen.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AcceptInvitation {
    /// The secret in the link, after `#invitation=`.
    #[schema(value_type = String)]
    pub invitation: Secret,
    /// The password, with 12 to 256 characters.
    #[schema(value_type = String)]
    pub password: Secret,
    /// The key for TOTP, as it was shown with the invitation.
    #[schema(value_type = String)]
    pub totp: Secret,
    /// The six digits that the app shows for this key.
    #[schema(value_type = String)]
    pub code: Secret,
    /// Whether the token goes into a cookie instead of the answer.
    #[serde(default)]
    pub cookie: bool,
}

/// A request to sign in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SignInRequest {
    /// The name of the person.
    pub name: String,
    /// The password.
    #[schema(value_type = String)]
    pub password: Secret,
    /// The six digits of the app, or a recovery code.
    #[schema(value_type = String)]
    pub code: Secret,
    /// Whether the token goes into a cookie instead of the answer.
    #[serde(default)]
    pub cookie: bool,
}

/// A request to change one's password.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChangePassword {
    /// The present password.
    #[schema(value_type = String)]
    pub password: Secret,
    /// The six digits of the app, or a recovery code.
    #[schema(value_type = String)]
    pub code: Secret,
    /// The new password, with 12 to 256 characters.
    #[schema(value_type = String)]
    pub new_password: Secret,
}

/// A new sign-in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SignedIn {
    /// The name in the history: `user:NAME`, `oidc:NAME~TAG` or `token:NAME`.
    pub name: String,
    /// The role.
    pub role: Role,
    /// Its end, in seconds since 1970-01-01 UTC.
    pub expires: u64,
    /// The token for the header `Authorization: Bearer TOKEN`, unless it is in a cookie.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub token: Option<Secret>,
    /// The recovery codes. Only the answer to an accepted invitation has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>)]
    pub recovery_codes: Vec<Secret>,
}

/// A valid sign-in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SignInView {
    /// The name in the history: `user:NAME`, `oidc:NAME~TAG` or `token:NAME`.
    pub name: String,
    /// The role.
    pub role: Role,
    /// Its beginning, in seconds since 1970-01-01 UTC.
    pub created: u64,
    /// Its end, in seconds since 1970-01-01 UTC.
    pub expires: u64,
}

/// A list of sign-ins, the oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SignInList {
    /// The sign-ins.
    pub sign_ins: Vec<SignInView>,
}
