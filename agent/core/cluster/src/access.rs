//! Rights in the API: roles, tokens, and people whose certificates are revoked.

pub use crate::records::stored::access::Role;

use crate::records::stored::vms::Vm;

pub mod changes; // the rules for changes of tokens and revoked people
pub mod endings; // takes rights away, with all that has come from them
pub mod login_codes; // the page confirms the sign-in of a command
pub mod oidc; // signing in at the site's identity provider
pub mod operators; // people whose certificates are revoked
pub mod origins; // the people and tokens from which rights have come
pub mod people; // people with a password and a second factor
pub mod quotas; // limits for each operator and token
pub mod sign_ins; // tokens of those who have signed in
pub mod tickets; // tickets for the console of one VM
pub mod tokens; // tokens instead of certificates

/// The least role that changes this VM or opens its console, beside that of the endpoint. The gateway of a share has the
/// disks of other hosts, so it needs the role that changes the share.
pub fn least_for(vm: &Vm) -> Option<Role> {
    vm.spec.share.is_some().then_some(Role::Admin)
}
