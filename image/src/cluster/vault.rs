//! Files with secrets. Each contains one YAML document, encrypted with age for recipients or with a passphrase.

mod keys; // public keys of recipients, and private keys that open a file

use std::fs::{File, TryLockError};
use std::io::{BufReader, Read as _, Write as _};
use std::path::{Path, PathBuf};

use age::secrecy::SecretString;
use age::{DecryptError, Decryptor, Encryptor, Identity, Recipient, scrypt};
use anyhow::{Context as _, anyhow, bail, ensure};
use clap::Args;
use trilith_types::yaml;
use zeroize::Zeroizing;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{exit, output, terminal};

pub(crate) use crate::output::write_private;

/// The content of an encrypted file.
pub(crate) trait Kept: Serialize + DeserializeOwned {
    /// The name of the file in messages.
    const WHAT: &'static str;
    /// Advice for the message that there is no such file.
    const IF_MISSING: &'static str;
    /// The only version of the format that this program reads and writes, in the key `version`.
    const VERSION: u32;

    /// The age recipients who can decrypt the file. It is encrypted for them again when it is saved. Empty: it is
    /// encrypted with a passphrase, and again with the same one.
    fn recipients(&self) -> &[String];
}

/// How such a file is opened.
#[derive(Debug, Clone, Args)]
pub(crate) struct Unlock {
    /// File with a private key to decrypt with: an age identity or an SSH key;
    /// may be repeated.
    #[arg(long, value_name = "FILE")]
    identity: Vec<PathBuf>,
    /// File whose first line is the passphrase of the secrets, or of the SSH key
    /// [default: ask for it]
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

/// The options that decide who can open a new file.
#[derive(Debug, Args)]
pub(crate) struct Protection {
    /// Encrypt for this public key: an age recipient (age1…) or an SSH key
    /// (ssh-ed25519 …, ssh-rsa …); may be repeated.
    #[arg(long, value_name = "RECIPIENT", conflicts_with = "passphrase_file")]
    recipient: Vec<String>,
    /// Encrypt for the public keys in this file, one per line.
    #[arg(long, value_name = "FILE", conflicts_with = "passphrase_file")]
    recipients_file: Vec<PathBuf>,
    /// Encrypt with the passphrase in the first line of this file [default
    /// without recipients: ask for a passphrase]
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

/// The recipients or the passphrase that a file is encrypted with.
pub(crate) enum Lock {
    /// A passphrase. age derives the key from it with scrypt.
    Passphrase(SecretString),
    /// The recipients' public keys, as text.
    Recipients(Vec<String>),
}

/// Private keys, or a passphrase.
type Identities = Vec<Box<dyn Identity + Send + Sync>>;

/// An open encrypted file. A lock prevents other `trilith` commands from changing it.
pub(crate) struct Vault {
    path: PathBuf,
    /// The locked folder.
    folder: PathBuf,
    lock: Lock,
    /// The private keys or the passphrase that have opened it.
    identities: Identities,
    _held: Option<Held>,
}

/// A lock on the folder of the file. The file itself cannot be locked: it is replaced when it is saved, and a lock
/// would stay with the old one.
struct Held(#[expect(dead_code, reason = "the lock goes when it is closed")] File);

impl Protection {
    /// Returns the recipients or the passphrase to encrypt `what` with. The operator must type a passphrase twice, after
    /// reading `about`, which explains it.
    pub(crate) fn lock(&self, what: &str, about: &str) -> anyhow::Result<Lock> {
        if let Some(file) = &self.passphrase_file {
            return Ok(Lock::Passphrase(passphrase_in(file)?));
        }
        let mut recipients = self.recipient.clone();
        for file in &self.recipients_file {
            let text = std::fs::read_to_string(file);
            let text = text.with_context(|| format!("cannot read {}", file.display()))?;
            let lines = text.lines().map(str::trim);
            recipients.extend(
                lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned),
            );
        }
        if recipients.is_empty() {
            return Ok(Lock::Passphrase(new_passphrase(what, about)?));
        }
        recipients.iter().try_for_each(|text| keys::recipient(text).map(drop))?;
        Ok(Lock::Recipients(recipients))
    }
}

impl Lock {
    /// Returns the recipients' public keys; none for a passphrase.
    pub(crate) fn recipients(&self) -> Vec<String> {
        match self {
            Self::Passphrase(_) => Vec::new(),
            Self::Recipients(recipients) => recipients.clone(),
        }
    }

    /// Returns the content of an encrypted file.
    pub(crate) fn seal<K: Kept>(&self, secrets: &K) -> anyhow::Result<Vec<u8>> {
        let text = yaml::to_string(secrets).map(Zeroizing::new);
        self.encrypt(text.context("cannot write the secrets")?.as_bytes())
    }

    /// Encrypts a text.
    pub(crate) fn encrypt(&self, text: &[u8]) -> anyhow::Result<Vec<u8>> {
        let encryptor = match self {
            Self::Passphrase(passphrase) => Encryptor::with_user_passphrase(passphrase.clone()),
            Self::Recipients(names) => {
                let recipients: anyhow::Result<Vec<Box<dyn Recipient>>> =
                    names.iter().map(|name| keys::recipient(name)).collect();
                let recipients = recipients?;
                let recipients = recipients.iter().map(|key| key.as_ref() as &dyn Recipient);
                Encryptor::with_recipients(recipients)?
            }
        };
        let mut encrypted = Vec::new();
        let mut writer = encryptor.wrap_output(&mut encrypted)?;
        writer.write_all(text)?;
        writer.finish()?;
        Ok(encrypted)
    }
}

impl Unlock {
    /// Whether the command line has one of these options.
    pub(super) fn is_given(&self) -> bool {
        !self.identity.is_empty() || self.passphrase_file.is_some()
    }

    /// Opens an encrypted file.
    pub(crate) fn open<K: Kept>(&self, path: &Path) -> anyhow::Result<(Vault, K)> {
        if matches!(path.try_exists(), Ok(false)) {
            bail!("there is no {} {}; {}", K::WHAT, path.display(), K::IF_MISSING);
        }
        let folder = home(path)?;
        let held = hold(&folder)?;
        self.open_held(path, folder, Some(held))
    }

    /// Opens an encrypted file while `other` is open. If both are in the same folder, that folder is locked already.
    pub(crate) fn open_beside<K: Kept>(
        &self,
        path: &Path,
        other: &Vault,
    ) -> anyhow::Result<(Vault, K)> {
        let folder = home(path)?;
        let held = if folder == other.folder { None } else { Some(hold(&folder)?) };
        self.open_held(path, folder, held)
    }

    fn open_held<K: Kept>(
        &self,
        path: &Path,
        folder: PathBuf,
        held: Option<Held>,
    ) -> anyhow::Result<(Vault, K)> {
        let opening = || format!("cannot open the {} {}", K::WHAT, path.display());
        let file = File::open(path).with_context(opening)?;
        let (text, passphrase, identities) = self.decrypt(file, K::WHAT).with_context(opening)?;
        let secrets: K = parse(&text).with_context(opening)?;
        let lock = match passphrase {
            Some(passphrase) => Lock::Passphrase(passphrase),
            None => Lock::Recipients(secrets.recipients().to_vec()),
        };
        Ok((Vault { path: path.to_owned(), folder, lock, identities, _held: held }, secrets))
    }

    /// Decrypts the file. Also returns the passphrase, if the file is encrypted with one, and the keys that were used.
    fn decrypt(
        &self,
        file: File,
        what: &str,
    ) -> anyhow::Result<(Zeroizing<String>, Option<SecretString>, Identities)> {
        let decryptor = Decryptor::new_buffered(BufReader::new(file))?;
        let mut text = Zeroizing::new(String::new());
        if decryptor.is_scrypt() {
            ensure!(
                self.identity.is_empty(),
                "it is encrypted with a passphrase: leave out --identity"
            );
            let passphrase = match &self.passphrase_file {
                Some(file) => passphrase_in(file)?,
                None => ask(&format!("Passphrase for the {what}: "))?,
            };
            let identity = scrypt::Identity::new(passphrase.clone());
            let opened = decryptor.decrypt(std::iter::once(&identity as &dyn Identity));
            let mut opened = opened.map_err(|error| refused(error, "the passphrase is wrong"))?;
            opened.read_to_string(&mut text)?;
            return Ok((text, Some(passphrase), vec![Box::new(identity)]));
        }
        ensure!(
            !self.identity.is_empty(),
            "it is encrypted for age recipients: give the private key of one with --identity FILE"
        );
        let identities = keys::identities(&self.identity, |key| match &self.passphrase_file {
            Some(file) => passphrase_in(file),
            None => ask(&format!("Passphrase for the SSH key {}: ", key.display())),
        })?;
        let opened = decryptor.decrypt(identities.iter().map(|it| it.as_ref() as &dyn Identity));
        let mut opened = opened.map_err(|error| {
            refused(error, "it is not encrypted for any of the given identities")
        })?;
        opened.read_to_string(&mut text)?;
        Ok((text, None, identities))
    }
}

impl Vault {
    /// Decrypts another file with the same passphrase or private keys. `None`: they do not open it.
    pub(crate) fn decrypt_other(&self, path: &Path) -> Option<Zeroizing<Vec<u8>>> {
        let identities = self.identities.iter().map(|it| it.as_ref() as &dyn Identity);
        let encrypted = BufReader::new(File::open(path).ok()?);
        let mut opened = Decryptor::new_buffered(encrypted).ok()?.decrypt(identities).ok()?;
        let mut content = Zeroizing::new(Vec::new());
        opened.read_to_end(&mut content).ok().map(|_| content)
    }

    /// Replaces the content of the file, for the same recipients or with the same passphrase.
    pub(crate) fn save<K: Kept>(&self, secrets: &K) -> anyhow::Result<()> {
        write_private(&self.path, &self.lock.seal(secrets)?)
            .with_context(|| format!("cannot write {}", self.path.display()))
    }
}

/// Returns the folder that is locked while a file is open. It is the same one for all symbolic links to the file.
fn home(path: &Path) -> anyhow::Result<PathBuf> {
    let folder = output::followed(path).and_then(|file| output::folder(&file).canonicalize());
    folder.with_context(|| format!("cannot find the folder of {}", path.display()))
}

/// Locks the folder. Waits while another `trilith` command uses secrets in it.
fn hold(folder: &Path) -> anyhow::Result<Held> {
    let locking = || format!("cannot lock the folder {}", folder.display());
    let opened = File::open(folder).with_context(locking)?;
    match opened.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            exit::note(&format!("waiting for another `trilith` that uses {}", folder.display()));
            opened.lock().with_context(locking)?;
        }
        // For example, NFS cannot lock folders.
        Err(TryLockError::Error(error)) => {
            exit::note(&format!("{}, so run only one `trilith` at a time: {error}", locking()));
        }
    }
    Ok(Held(opened))
}

/// Converts an error of age. If the key is wrong, `reason` replaces its text.
fn refused(error: DecryptError, reason: &'static str) -> anyhow::Error {
    match error {
        DecryptError::DecryptionFailed
        | DecryptError::KeyDecryptionFailed
        | DecryptError::NoMatchingKeys => anyhow!(reason),
        other => other.into(),
    }
}

/// Parses the decrypted text. The error omits serde's message, which quotes the content.
fn parse<K: Kept>(text: &str) -> anyhow::Result<K> {
    let broken = |_| anyhow!("its content is not what `trilith` writes");
    let any: yaml::Value = yaml::from_str(text).map_err(broken)?;
    let version = any.get("version").and_then(yaml::Value::as_u64);
    if version != Some(K::VERSION.into()) {
        let version = version.map_or("unknown".to_owned(), |version| version.to_string());
        bail!(
            "the version of its format is {version}, and this `trilith` supports {}: use the release that wrote it",
            K::VERSION
        );
    }
    yaml::from_str(text).map_err(broken)
}

fn passphrase_in(file: &Path) -> anyhow::Result<SecretString> {
    let text = std::fs::read_to_string(file).map(Zeroizing::new);
    let text = text.with_context(|| format!("cannot read {}", file.display()))?;
    let line = text.lines().next().unwrap_or_default();
    ensure!(!line.is_empty(), "the first line of {} is empty", file.display());
    Ok(SecretString::from(line.to_owned()))
}

fn new_passphrase(what: &str, about: &str) -> anyhow::Result<SecretString> {
    use age::secrecy::ExposeSecret as _;
    let first = ask(&format!("{about}\nNew passphrase for the {what}: "))?;
    let second = ask("Repeat the passphrase: ")?;
    ensure!(first.expose_secret() == second.expose_secret(), "the two passphrases differ");
    Ok(first)
}

fn ask(prompt: &str) -> anyhow::Result<SecretString> {
    let answer = terminal::hidden(prompt)
        .context("cannot ask for the passphrase without a terminal: use --passphrase-file FILE")?;
    ensure!(!answer.is_empty(), "the passphrase is empty");
    Ok(SecretString::from(answer))
}
