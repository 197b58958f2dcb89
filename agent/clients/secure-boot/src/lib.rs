//! Creates and verifies the signatures that firmware and kernel check at boot: those of UEFI programs, of Secure Boot
//! variables and of root hashes.

mod check; // verifies the signatures of a program like firmware
mod pkcs7; // creates signatures
mod program; // the digest and the signatures in a PE file
mod sign; // signs programs and root hashes
#[cfg(test)]
mod tests;
mod variable; // signed Secure Boot variables

pub use check::check;
pub use pkcs7::Signer;
pub use sign::{sign_program, sign_root_hash};
pub use variable::{Variable, certificate_list};
