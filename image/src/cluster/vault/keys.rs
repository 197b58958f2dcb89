//! Keys of encrypted files: the public keys of recipients, and the private keys that open a file. Both are keys of age,
//! or SSH keys.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};

use age::secrecy::SecretString;
use age::ssh::ParseRecipientKeyError;
use age::{DecryptError, Identity, IdentityFile, Recipient, ssh, x25519};
use anyhow::{Context as _, anyhow, bail};

/// How to get a key that can be a recipient.
const NEW: &str = "`age-keygen -o key.txt` creates a private key and prints its recipient, which begins with age1";

/// Parses the public key of a recipient: one of age, or an SSH key of the type ed25519 or rsa.
#[expect(deprecated, reason = "operators have X25519 and SSH keys")]
pub(super) fn recipient(text: &str) -> anyhow::Result<Box<dyn Recipient>> {
    let text = text.trim();
    if text.starts_with("ssh-ed25519 ") || text.starts_with("ssh-rsa ") {
        let parsed = text.parse::<ssh::Recipient>();
        return Ok(Box::new(parsed.map_err(|error| anyhow!(no_ssh_recipient(text, &error)))?));
    }
    let parsed = text.parse::<x25519::Recipient>();
    Ok(Box::new(parsed.map_err(|reason| anyhow!(no_recipient(text, reason)))?))
}

/// Returns the message that an SSH key cannot be a recipient.
fn no_ssh_recipient(text: &str, error: &ParseRecipientKeyError) -> String {
    let reason = match error {
        ParseRecipientKeyError::RsaModulusTooSmall => "has fewer than 2048 bits",
        ParseRecipientKeyError::RsaModulusTooLarge => "has more than 8192 bits",
        _ => "is not a whole SSH key",
    };
    format!("{text:?} {reason}: use another SSH key, or {NEW}")
}

/// Returns the message that a text is not a recipient, and how to get one.
fn no_recipient(text: &str, reason: &str) -> String {
    // Do not repeat a private key.
    if text.to_ascii_uppercase().starts_with("AGE-") {
        return "a private key is given as recipient: `age-keygen -y FILE` prints the recipient of the key in FILE"
            .to_owned();
    }
    if text.starts_with("ssh-") || text.starts_with("ecdsa-") || text.starts_with("sk-") {
        return format!(
            "{text:?} is an SSH key that can only sign: use one of the type ssh-ed25519 or ssh-rsa, or {NEW}"
        );
    }
    if Path::new(text).is_file() {
        return format!("{text:?} is a file: use --recipients-file if it contains recipients");
    }
    format!("{text:?} is not an age recipient ({reason}): {NEW}")
}

/// Reads the private keys in these files. `passphrase` returns the passphrase of an SSH key that has one.
pub(super) fn identities(
    files: &[PathBuf],
    passphrase: impl Fn(&Path) -> anyhow::Result<SecretString>,
) -> anyhow::Result<Vec<Box<dyn Identity + Send + Sync>>> {
    let mut all: Vec<Box<dyn Identity + Send + Sync>> = Vec::new();
    for file in files {
        let reading = || format!("cannot read the identity file {}", file.display());
        let mut opened = BufReader::new(File::open(file).with_context(reading)?);
        let start = opened.fill_buf().with_context(reading)?;
        let is_ssh = start.starts_with(b"-----BEGIN ") && !start.starts_with(b"-----BEGIN AGE ");
        if is_ssh {
            let read = ssh::Identity::from_buffer(opened, None).with_context(reading)?;
            let key = decrypted(read, || passphrase(file)).with_context(reading)?;
            all.push(Box::new(key));
        } else {
            let read = IdentityFile::from_buffer(opened).with_context(reading)?;
            all.extend(read.into_identities().with_context(reading)?);
        }
    }
    Ok(all)
}

/// Decrypts an SSH key, if it has a passphrase.
fn decrypted(
    key: ssh::Identity,
    passphrase: impl Fn() -> anyhow::Result<SecretString>,
) -> anyhow::Result<ssh::Identity> {
    match key {
        ssh::Identity::Unencrypted(_) => Ok(key),
        ssh::Identity::Encrypted(locked) => match locked.decrypt(passphrase()?) {
            Ok(open) => Ok(open.into()),
            Err(DecryptError::KeyDecryptionFailed) => bail!("the passphrase is wrong"),
            Err(error) => Err(error.into()),
        },
        ssh::Identity::Unsupported(ssh::UnsupportedKey::EncryptedPem) => {
            bail!("its format is too old: `ssh-keygen -p -f FILE` writes the present one")
        }
        ssh::Identity::Unsupported(_) => {
            bail!("only SSH keys of the types ed25519 and rsa can open files")
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};

    use age::{Decryptor, Encryptor};

    use super::*;

    /// An SSH key that exists only for this test.
    const PUBLIC: &str =
        "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJTW7Ht/Tsv7+lDwTVReT0tU+U6Ln8vClxVbNtoNNjoc test";
    /// Its private key, encrypted with the passphrase `passphrase`.
    const PRIVATE: &str = "\
-----BEGIN OPENSSH PRIVATE KEY-----
b3BlbnNzaC1rZXktdjEAAAAACmFlczI1Ni1jdHIAAAAGYmNyeXB0AAAAGAAAABBMoFQ0SE
ex3tbRgsXWNRd6AAAAAQAAAAEAAAAzAAAAC3NzaC1lZDI1NTE5AAAAIJTW7Ht/Tsv7+lDw
TVReT0tU+U6Ln8vClxVbNtoNNjocAAAAkGC+9IeeOdycVCIM5tnhxqG2wFFgxQB5A/3vO1
RMdPVRiYnYMt+HjHQE1e3nqiAhZUJQxpN2PE2C/SIzApdyRKbEh4s++4h+nV6bfrTX8cwk
2vrbSNuSoAralTwygprETBVsfotv245BGqjQnUUFsntHzVI9efSg/9nYiciPhYQXSffEol
G6/YmhVapprdtjTw==
-----END OPENSSH PRIVATE KEY-----
";

    #[test]
    fn a_file_for_an_ssh_key_opens_with_its_passphrase() {
        let recipient = recipient(PUBLIC).unwrap();
        let encryptor =
            Encryptor::with_recipients(std::iter::once(recipient.as_ref() as &dyn Recipient));
        let mut encrypted = Vec::new();
        let mut writer = encryptor.unwrap().wrap_output(&mut encrypted).unwrap();
        writer.write_all(b"secrets").unwrap();
        writer.finish().unwrap();

        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("id_ed25519");
        std::fs::write(&file, PRIVATE).unwrap();
        let open = |passphrase: &str| {
            let files = [file.clone()];
            identities(&files, |_| Ok(SecretString::from(passphrase.to_owned())))
        };
        let keys = open("passphrase").unwrap();
        let keys = keys.iter().map(|key| key.as_ref() as &dyn Identity);
        let mut text = String::new();
        let mut opened = Decryptor::new(&encrypted[..]).unwrap().decrypt(keys).unwrap();
        opened.read_to_string(&mut text).unwrap();
        assert_eq!(text, "secrets");
        let error = format!("{:#}", open("other").err().unwrap());
        assert!(error.ends_with("the passphrase is wrong"), "{error}");
    }

    #[test]
    fn a_wrong_recipient_gets_advice_without_private_keys() {
        for (given, advice) in [
            ("ssh-ed25519 AAAA alice", "is not a whole SSH key"),
            ("ecdsa-sha2-nistp256 AAAA alice", "is an SSH key that can only sign"),
            ("AGE-SECRET-KEY-1QQ", "`age-keygen -y FILE` prints the recipient"),
            ("Cargo.toml", "use --recipients-file"),
            ("age1qq", "is not an age recipient"),
            ("", "is not an age recipient"),
        ] {
            let error = recipient(given).err().unwrap().to_string();
            assert!(error.contains(advice), "{error}");
            assert!(!error.contains("SECRET"), "{error}");
        }
    }
}
