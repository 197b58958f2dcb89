//! Names of secrets, and public SSH keys.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use super::{BadValue, require, text_value};

text_value! {
    /// The name of an entry in the secrets file. The cluster file contains only such names, never a secret.
    SecretName: "string" like "^[a-z][a-z0-9-]{0,62}$",
    str::to_owned,
    |name| require(
        is_secret_name(name),
        "the name of an entry in the secrets file has 1 to 63 characters of a-z, 0-9 and '-', beginning with a letter",
    )
}

text_value! {
    /// A public SSH key as one line of an `authorized_keys` file (sshd(8)), without options.
    SshKey: "string" like r"^(ssh|ecdsa|sk)-\S+ +AAAA\S+",
    // A block in YAML ends with a line feed.
    |key| key.trim_matches(['\n', '\r']).to_owned(),
    check_ssh_key
}

impl SecretName {
    /// Makes the name of an entry that the product itself uses, and that no cluster file refers to: `trilith-` and the
    /// given words.
    pub fn own(words: impl std::fmt::Display) -> Self {
        Self(format!("trilith-{words}"))
    }
}

impl SshKey {
    /// The key itself, without its type and its comment.
    pub fn data(&self) -> &str {
        self.as_str().split_whitespace().nth(1).unwrap_or_default()
    }

    /// Whether it is an ECDSA key. Releases before format 12 cannot parse a file or a record with one.
    pub fn is_ecdsa(&self) -> bool {
        is_ecdsa(self.as_str())
    }
}

/// Whether a line is a whole ECDSA key (RFC 5656, 3.1). That of a security key also names an application.
fn is_ecdsa(key: &str) -> bool {
    let mut words = key.split(' ');
    let kind = words.next().unwrap_or_default();
    let (curve, length, count) = match kind {
        "ecdsa-sha2-nistp256" => ("nistp256", 65, 3),
        "ecdsa-sha2-nistp384" => ("nistp384", 97, 3),
        "ecdsa-sha2-nistp521" => ("nistp521", 133, 3),
        "sk-ecdsa-sha2-nistp256@openssh.com" => ("nistp256", 65, 4),
        _ => return false,
    };
    let bytes = BASE64_STANDARD.decode(words.next().unwrap_or_default()).unwrap_or_default();
    let all = fields(&bytes).unwrap_or_default();
    all.len() == count
        && all.starts_with(&[kind.as_bytes(), curve.as_bytes()])
        && all.get(2).is_some_and(|point| point.len() == length)
}

/// Splits a key into its fields, each of which follows its length. `None`: one is cut short.
fn fields(mut rest: &[u8]) -> Option<Vec<&[u8]>> {
    let mut all = Vec::new();
    while !rest.is_empty() {
        let (length, data) = rest.split_first_chunk::<4>()?;
        let (field, after) = data.split_at_checked(u32::from_be_bytes(*length).try_into().ok()?)?;
        all.push(field);
        rest = after;
    }
    Some(all)
}

fn is_secret_name(name: &str) -> bool {
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    (1..=63).contains(&name.len())
        && name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(allowed)
}

fn check_ssh_key(key: &str) -> Result<(), BadValue> {
    require(
        !key.contains("PRIVATE KEY"),
        "this is a private key, which must stay on your machine; use the line from the .pub file",
    )?;
    require(!key.contains(['\n', '\r']), "an SSH key must be one line")?;
    require(
        !key.split(' ').next().is_some_and(|kind| kind.ends_with("-cert-v01@openssh.com")),
        "this is a certificate: give the key, or its authority with the option `cert-authority`",
    )?;
    require(!key.starts_with("ssh-dss"), "OpenSSH refuses DSA keys; use ssh-ed25519")?;
    require(
        ssh_key::PublicKey::from_openssh(key).is_ok() || is_ecdsa(key),
        "a public SSH key consists of type, base64 and a comment, such as 'ssh-ed25519 AAAA… me@host'",
    )
}
