//! Codes with which a person who is signed in on the page lets `trilith login` sign in too.
//!
//! The command chooses a secret, and its code is a hash of that. So strangers store nothing, and the code is useless
//! without the secret. A confirmation is a sign-in without a text, which the command exchanges once for a real one.
//!
//! A stranger could ask a person to confirm the stranger's code. So a confirmation counts only for one address: that of
//! the browser, unless the person enters another one.

use std::net::IpAddr;

use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::BASE32_NOPAD;
use serde::{Deserialize, Serialize};
use trilith_config::secrets::Secret;
use trilith_types::names::hex;
use utoipa::ToSchema;

use super::sign_ins::{self, DIGITS, SignIn};
use super::tokens::hash;
use crate::records::stored::vms::Fault;
use crate::records::{Key, Refusal, Snapshot, Transaction};

/// The bytes of a code that come from the secret.
const BODY: usize = 8;
/// The further bytes, which show a typing error or another address.
const CHECK: usize = 2;
/// The fewest characters of a secret.
const SHORTEST: usize = 32;

/// The request of a command for its code, or for its sign-in.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct AskLogin {
    /// A random text of at least 32 characters, which the command has chosen.
    #[schema(value_type = String)]
    pub secret: Secret,
}

/// A code that is not yet confirmed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoginCode {
    /// The code that the person types into the page.
    pub code: String,
    /// The address of the command, as the cluster sees it.
    #[schema(value_type = String)]
    pub address: IpAddr,
}

/// A request to let a command sign in as the client.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct ConfirmLogin {
    /// The code that the command shows.
    pub code: String,
    /// The address of the command; without this field, that of the client.
    #[schema(value_type = Option<String>)]
    pub address: Option<IpAddr>,
}

fn short_hash(text: &str, length: usize) -> Vec<u8> {
    digest(&SHA256, text.as_bytes()).as_ref().iter().copied().take(length).collect()
}

/// The code for the beginning of a secret's hash.
fn text(body: &[u8], address: IpAddr) -> String {
    let check = short_hash(&format!("login check {} {}", hex(body), address.to_canonical()), CHECK);
    let text = BASE32_NOPAD.encode(&[body, &check].concat());
    [&text[..4], &text[4..8], &text[8..12], &text[12..]].join("-")
}

impl LoginCode {
    /// The code of a command at this address.
    pub fn new(request: &AskLogin, from: IpAddr) -> Result<Self, Refusal> {
        let secret = request.secret.reveal();
        if secret.len() < SHORTEST {
            let reason = "the secret has at least 32 random characters";
            return Err(Refusal::Faults(vec![Fault::new("/secret", reason)]));
        }
        let code = text(&short_hash(&format!("login code {secret}"), BODY), from);
        Ok(Self { code, address: from.to_canonical() })
    }

    /// The code that a person has typed in a browser at this address.
    pub fn typed(request: &ConfirmLogin, from: IpAddr) -> Result<Self, Refusal> {
        let address = request.address.unwrap_or(from).to_canonical();
        // Base32 has neither 0 nor 1.
        let plain = request.code.to_ascii_uppercase().replace('0', "O").replace('1', "I");
        let plain = plain.replace([' ', '-'], "");
        let bytes = BASE32_NOPAD.decode(plain.as_bytes()).unwrap_or_default();
        let code = bytes.get(..BODY).map(|body| text(body, address));
        let code = code.filter(|it| it.replace('-', "") == plain).ok_or_else(|| {
            Refusal::Wrong(format!(
                "no command at {address} shows this code: check your typing. If somebody has sent you the code, \
                 stop here, because that person would get your rights"
            ))
        })?;
        Ok(Self { code, address })
    }

    /// The ID of its confirmation.
    fn id(&self) -> String {
        let mut id = hash(&format!("login {} {}", self.code, self.address));
        id.truncate(DIGITS);
        id
    }

    /// Confirms it with a sign-in. The command's sign-in ends with that one, so a sign-in cannot renew itself.
    pub fn confirm(
        &self,
        records: &Snapshot,
        own: &SignIn,
        now: u64,
    ) -> Result<Transaction, Refusal> {
        let waiting = SignIn { id: self.id(), sha256: String::new(), created: now, ..own.clone() };
        if records.contains(&Key::of(&waiting)) {
            return Err(Refusal::conflict(
                "this code is confirmed already: run `trilith login` again",
            ));
        }
        Ok(sign_ins::create(records, &waiting))
    }

    /// Exchanges its confirmation for a new sign-in with its text; `None`: there is no valid confirmation.
    pub fn redeem(
        &self,
        records: &Snapshot,
        random: &[u8; 32],
        now: u64,
    ) -> Option<(Transaction, SignIn, Secret)> {
        let waiting = &records.sign_ins.get(self.id().as_str())?.value;
        waiting.view(records, now)?;
        let (new, secret) = SignIn::new(waiting.holder.clone(), random, now);
        let new = SignIn { expires: waiting.expires, ..new };
        Some((records.delete(&Key::of(waiting)).and(Transaction::create(&new)), new, secret))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::Role;
    use crate::access::sign_ins::Holder;

    fn shown(secret: &str, host: u8) -> LoginCode {
        let request = AskLogin { secret: secret.repeat(SHORTEST).into() };
        LoginCode::new(&request, [192, 0, 2, host].into()).unwrap()
    }

    fn typed(code: &str, host: Option<u8>) -> Result<LoginCode, Refusal> {
        let address = host.map(|it| [192, 0, 2, it].into());
        let browser = "::ffff:192.0.2.1".parse().unwrap();
        LoginCode::typed(&ConfirmLogin { code: code.to_owned(), address }, browser)
    }

    #[test]
    fn code_from_another_address_is_refused_unless_the_person_enters_that_address() {
        let (own, other) = (shown("a", 1), shown("a", 9));
        assert_eq!(typed(&own.code.to_lowercase().replace('-', " "), None), Ok(own.clone()));
        assert_eq!(typed(&other.code, Some(9)), Ok(other.clone()));
        for wrong in [other.code.as_str(), &own.code[1..], &own.code[..15], "", "ä"] {
            assert!(typed(wrong, None).is_err(), "{wrong}");
        }
    }

    #[test]
    fn confirmation_gives_one_sign_in_soon_and_does_not_renew_the_first() {
        let (issuer, subject, name) = ("https://id".into(), "1".into(), "bob".into());
        let holder = Holder::Provider { issuer, subject, name, role: Role::User };
        let (browser, code) = (SignIn::new(holder, &[1; 32], 0).0, shown("a", 1));
        let empty = Snapshot::default();
        let records = empty.after(&code.confirm(&empty, &browser, 100).unwrap()).unwrap();
        let moved = LoginCode { address: [192, 0, 2, 9].into(), ..code.clone() };
        for (code, now) in [(&moved, 100), (&shown("b", 1), 100), (&code, 220)] {
            assert!(code.redeem(&records, &[2; 32], now).is_none(), "{code:?}");
        }
        let (changes, _, secret) = code.redeem(&records, &[2; 32], 219).unwrap();
        let after = records.after(&changes).unwrap();
        assert_eq!(sign_ins::find(&after, secret.reveal()).unwrap().expires, browser.expires);
        assert!(code.redeem(&after, &[3; 32], 219).is_none());
    }
}
