//! The site's own certificate for `api.name`. Its files are checked and copied into the secrets file, so that a colleague
//! or a recovery needs only that.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use pem_rfc7468::LineEnding;
use rustls::SignatureScheme;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SigningKey};
use time::OffsetDateTime;
use trilith_config::cluster_file::api::Files;
use trilith_config::cluster_file::{self, Config, Position, Problem, Severity};
use trilith_config::secrets::Secret;
use trilith_config::secrets::certificate::Certificate;
use trilith_config::secrets::services::{Entry, join};

use super::store::ClusterSecrets;
use super::{Cluster, gitignore};
use crate::exit;

#[cfg(test)]
mod tests;

/// A certificate and its encoded form.
type Parsed = (Certificate, CertificateDer<'static>);

/// Copies the files into the secrets. The stored copy stands in for a file that is missing.
pub(super) fn store(
    cluster: &Cluster,
    secrets: &mut ClusterSecrets,
    now: OffsetDateTime,
) -> Result<()> {
    let entry = Entry::SiteCertificate.name();
    let Some((name, files)) = wanted(&cluster.config) else {
        secrets.named.remove(&entry);
        return Ok(());
    };
    let [chain, key] = paths(&cluster.file, files);
    let stored = secrets.named.get(&entry);
    let mut loaded = load(name, &chain, &key, stored);
    // Git brings a colleague's renewal with the certificate and the secrets file, but without the file of the key.
    if loaded.is_err()
        && let Some(copy) = stored
        && let Ok(bytes) = read(&chain, stored)
        && let Ok(found) = combine(name, &bytes, copy.reveal().as_bytes())
    {
        exit::note(&format!("{} does not fit: the key in the secrets file stays", files.key_file));
        loaded = Ok(found);
    }
    let (text, leaf) = loaded.with_context(|| unusable(files))?;
    match check_dates(&leaf, now).with_context(|| unusable(files)) {
        // An expired certificate that the nodes already have must not prevent a repair of the cluster.
        Err(error) if stored == Some(&text) => exit::note(&format!("{error:#}")),
        result => result?,
    }
    if !chain.exists() {
        exit::note(&format!(
            "{} is missing: the certificate in the secrets file stays",
            files.file
        ));
    }
    gitignore::add(&key);
    secrets.named.insert(entry, text);
    Ok(())
}

/// Checks the files for `trilith config check`. That command does not open the secrets file, which may have the key.
pub(super) fn problem(
    file: &Path,
    text: &str,
    config: &Config,
    now: OffsetDateTime,
) -> Option<Problem> {
    let (name, files) = wanted(config)?;
    let [chain, key] = paths(file, files);
    let (severity, reason) = if !chain.exists() {
        let path = chain.display();
        (
            Severity::Warning,
            format!("there is no file {path}: only a copy in the secrets file can be used"),
        )
    } else if key.exists() {
        let error = load(name, &chain, &key, None).and_then(|it| check_dates(&it.1, now)).err()?;
        (Severity::Error, format!("{error:#}"))
    } else {
        return None;
    };
    let position = text.lines().zip(1..).find_map(|(source, line)| {
        let (before, _) = source.split('#').next()?.split_once(&files.file)?;
        Some(Position {
            line,
            column: before.chars().count() + 1,
            length: files.file.chars().count(),
        })
    });
    let position = position.unwrap_or(Position { line: 1, column: 1, length: 0 });
    let path = "api.certificate".to_owned();
    Some(Problem { severity, position, path, reason, value: None, help: None, secret: false })
}

fn wanted(config: &Config) -> Option<(&str, &Files)> {
    let api = config.settings.api.as_ref()?;
    Some((api.name.as_str(), api.certificate.as_ref()?))
}

fn paths(cluster: &Path, files: &Files) -> [PathBuf; 2] {
    let folder = cluster.parent().unwrap_or(Path::new(""));
    [folder.join(&files.file), folder.join(&files.key_file)]
}

fn unusable(files: &Files) -> String {
    format!("cannot use `api.certificate` ({})", files.file)
}

/// Returns the key and the chain in PEM, and the first certificate.
fn load(
    name: &str,
    chain: &Path,
    key: &Path,
    stored: Option<&Secret>,
) -> Result<(Secret, Certificate)> {
    combine(name, &read(chain, stored)?, &read(key, stored)?)
}

/// Whether the key is RSA with 2048, 3072 or 4096 bits, P-256 or P-384. Browsers accept neither
/// Ed25519 nor P-521 in the certificate of a server. Release 0.3 loads no other RSA key, and no
/// key on a curve whose file lacks the public point.
fn is_supported(key: &dyn SigningKey, file: &PrivateKeyDer<'_>) -> bool {
    /// The sizes in DER of public RSA keys with these bits and the usual exponent, 65537.
    const RSA_BYTES: [usize; 3] = [294, 422, 550];
    /// The size of one coordinate on P-256. A public key in DER ends with its point.
    const COORDINATE_BYTES: usize = 32;
    let Some(public) = key.public_key() else { return false };
    if key.choose_scheme(&[SignatureScheme::RSA_PSS_SHA256]).is_some() {
        return RSA_BYTES.contains(&public.len());
    }
    let curves = [SignatureScheme::ECDSA_NISTP256_SHA256, SignatureScheme::ECDSA_NISTP384_SHA384];
    key.choose_scheme(&curves).is_some()
        && file.secret_der().windows(COORDINATE_BYTES).any(|part| public.ends_with(part))
}

fn combine(name: &str, chain: &[u8], key: &[u8]) -> Result<(Secret, Certificate)> {
    let (mut all, key) = (certificates(chain)?, private_key(key)?);
    let signer = rustls::crypto::aws_lc_rs::sign::any_supported_type(&key).ok();
    let Some(signer) = signer.filter(|it| is_supported(it.as_ref(), &key)) else {
        bail!(
            "the key has an unsupported type: use RSA with 2048, 3072 or 4096 bits, P-256 or P-384"
        );
    };
    let has_key = |it: &&Parsed| {
        CertifiedKey::new(vec![it.1.clone()], Arc::clone(&signer)).keys_match().is_ok()
    };
    let Some(leaf) = all.iter().filter(has_key).max_by_key(|it| it.0.not_after).cloned() else {
        ensure!(
            all.iter().any(|it| !it.0.authority || !it.0.names.dns.is_empty()),
            "this is an authority's certificate: `file` needs the certificate for {name}, followed by those of its authorities"
        );
        // Without extensions, `openssl x509 -req` writes version 1, which rustls matches with no key.
        ensure!(
            all.iter().any(|it| !it.0.names.dns.is_empty()),
            "the certificate has no alternative names: request one with `subjectAltName=DNS:{name}`"
        );
        bail!(
            "the key does not belong to the certificate: `key_file` needs the key with which it was requested"
        );
    };
    check_use(name, &leaf)?;
    let mut text = pem("CERTIFICATE", &leaf.1)?;
    let mut last = leaf.0.clone();
    all.retain(|it| it.0.authority && *it != leaf);
    // Each certificate is followed by that of its issuer (RFC 5246, 7.4.2).
    while !all.is_empty() {
        let at = all.iter().position(|it| last.is_signed_by(&it.0)).unwrap_or_default();
        let (issuer, der) = all.remove(at);
        text.push_str(&pem("CERTIFICATE", &der)?);
        last = issuer;
    }
    let label = match key {
        PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
        PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
        _ => "PRIVATE KEY",
    };
    Ok((join(&Secret::from(pem(label, key.secret_der())?), &text), leaf.0))
}

/// Reads a file. PEM loses what editors, mail programs and `cat` do to it.
fn read(path: &Path, stored: Option<&Secret>) -> Result<Vec<u8>> {
    let bytes: Vec<u8> = match (std::fs::read(path), stored) {
        (Err(error), Some(stored)) if error.kind() == ErrorKind::NotFound => stored.reveal().into(),
        (read, _) => read.with_context(|| format!("cannot read {}", path.display()))?,
    };
    let Ok(text) = cluster_file::decode(&bytes) else { return Ok(bytes) };
    let text = text.replace("-----BEGIN", "\n-----BEGIN");
    Ok(text.lines().map(str::trim).collect::<Vec<_>>().join("\n").into_bytes())
}

fn certificates(bytes: &[u8]) -> Result<Vec<Parsed>> {
    let blocks: Result<Vec<CertificateDer<'static>>, _> =
        CertificateDer::pem_slice_iter(bytes).collect();
    let blocks = blocks.ok().filter(|all| !all.is_empty());
    let blocks = blocks.unwrap_or_else(|| vec![CertificateDer::from(bytes.to_vec())]);
    let all: Option<Vec<Parsed>> =
        blocks.into_iter().map(|der| Some((Certificate::from_der(&der).ok()?, der))).collect();
    all.context(
        "the file is no whole certificate in PEM or DER: convert a .pfx with `openssl pkcs12 -nodes -in FILE`, and a .p7b \
         with `openssl pkcs7 -print_certs -in FILE`",
    )
}

fn private_key(bytes: &[u8]) -> Result<PrivateKeyDer<'static>> {
    let text = String::from_utf8_lossy(bytes);
    ensure!(
        !text.contains("BEGIN ENCRYPTED") && !text.contains(",ENCRYPTED"),
        "the key has a passphrase: remove it with `openssl pkey -in FILE -out NEW_FILE`"
    );
    // The parser's errors can contain lines of the key.
    let key = PrivateKeyDer::from_pem_slice(bytes).ok();
    key.or_else(|| PrivateKeyDer::try_from(bytes.to_vec()).ok())
        .context("there is no private key in PEM or DER: name its file with `key_file`")
}

fn check_use(name: &str, (leaf, der): &Parsed) -> Result<()> {
    ensure!(
        !leaf.authority,
        "the certificate is that of an authority, which `trilith login` refuses from a server: create it with \
         `-addext basicConstraints=CA:FALSE`"
    );
    let (parsed, server) = (ParsedCertificate::try_from(der)?, ServerName::try_from(name)?);
    let names: Vec<&str> = leaf.names.dns.iter().map(String::as_str).collect();
    ensure!(
        rustls::client::verify_server_name(&parsed, &server).is_ok(),
        "the certificate is not for {name}, its alternative names are [{}]: request one with this name, or change `api.name`",
        names.join(", ")
    );
    ensure!(
        leaf.server || !leaf.client,
        "the certificate is only for clients: request one for a web server"
    );
    Ok(())
}

fn check_dates(leaf: &Certificate, now: OffsetDateTime) -> Result<()> {
    let from = OffsetDateTime::from_unix_timestamp(leaf.not_before)?;
    let until = OffsetDateTime::from_unix_timestamp(leaf.not_after)?;
    ensure!(now <= until, "the certificate expired on {}: replace its files", until.date());
    ensure!(
        from <= now,
        "the certificate is not valid yet, it begins on {}: wait, or correct the clock of this machine",
        from.date()
    );
    Ok(())
}

fn pem(label: &str, der: &[u8]) -> Result<String> {
    pem_rfc7468::encode_string(label, LineEnding::LF, der).map_err(|error| anyhow!("{error}"))
}
