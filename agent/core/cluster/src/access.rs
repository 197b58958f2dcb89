//! Rights in the API: roles, the least role for each route, tokens, and people whose certificates are revoked.

use std::fmt;

pub use crate::records::stored::access::Role;
use serde::{Deserialize, Serialize};
use trilith_config::operators::Right;
use utoipa::ToSchema;

pub mod changes; // the rules for changes of tokens and revoked people
pub mod endings; // takes rights away, with all that has come from them
pub mod login_codes; // the page confirms the sign-in of a command
pub mod oidc; // signing in at the site's identity provider
pub mod operators; // people whose certificates are revoked
pub mod origins; // the people and tokens from which rights have come
pub mod people; // people with a password and a second factor
pub mod quotas; // limits for each operator and token
pub mod routes; // the least role for each route
pub mod sign_ins; // tokens of those who have signed in
pub mod tickets; // tickets for the console of one VM
pub mod tokens; // tokens instead of certificates
