//! Reads files from the web server of a download, and continues a large one after an interruption.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use aws_lc_rs::digest::{Context, SHA256};
use reqwest::header::{CONTENT_RANGE, RANGE};
use reqwest::{Client, Response, StatusCode};
use trilith_common::folders::remove;
use trilith_types::names::hex;
use url::Url;

use super::manifest::Entry;
use crate::host;
use crate::progress::{Bytes, Progress};
use crate::release::block_on;

/// Timeout of a connection, and of each of its packets.
const SILENCE: Duration = Duration::from_secs(30);
/// The time without a new byte after which a download is not tried again.
const PATIENCE: Duration = Duration::from_mins(2);
/// The longest pause between two tries.
const LONGEST_PAUSE: Duration = Duration::from_secs(15);

/// Parses the address of a download.
pub(super) fn address(text: &str) -> Result<Url> {
    let url = text.parse::<Url>().ok().filter(|it| matches!(it.scheme(), "https" | "http"));
    let mut url = url.context("an address begins with https:// or http://")?;
    ensure!(
        url.username().is_empty() && url.password().is_none() && url.query().is_none(),
        "an address names a folder, without a user, a password or a query"
    );
    // Names are resolved against a folder only if its path ends with a slash.
    let folder = format!("{}/", url.path().trim_end_matches('/'));
    url.set_path(&folder);
    Ok(url)
}

/// A folder on a web server.
pub(super) struct Server {
    pub(super) address: Url,
    client: Client,
}

/// A failure that another try may not have.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Interrupted(String);

impl Server {
    /// Creates a client that follows redirects and uses the proxies in the environment.
    pub(super) fn new(address: Url) -> Result<Self> {
        let client = host::http_client(&address)?
            .connect_timeout(SILENCE)
            .read_timeout(SILENCE)
            // Each request has a runtime of its own, which its connection does not outlive.
            .pool_max_idle_per_host(0)
            .https_only(address.scheme() == "https")
            .user_agent("trilith")
            .build()?;
        Ok(Self { address, client })
    }

    /// Downloads a small file of at most `limit` bytes.
    pub(super) fn read(&self, name: &str, limit: u64) -> Result<Vec<u8>> {
        let content = block_on(self.content(name, limit));
        content.with_context(|| format!("cannot download {}{name}", self.address))
    }

    async fn content(&self, name: &str, limit: u64) -> Result<Vec<u8>> {
        let mut response = self.request(name, 0).await?;
        let mut content = Vec::new();
        while let Some(piece) = response.chunk().await.map_err(failure)? {
            content.extend_from_slice(&piece);
            ensure!(
                content.len() as u64 <= limit,
                "it is longer than the {limit} bytes that it may have"
            );
        }
        Ok(content)
    }

    /// Asks for a file from the byte `start` on. A server may send the whole file instead.
    async fn request(&self, name: &str, start: u64) -> Result<Response> {
        let mut request = self.client.get(self.address.join(name)?);
        if start > 0 {
            request = request.header(RANGE, format!("bytes={start}-"));
        }
        let response = request.send().await.map_err(failure)?;
        let status = response.status();
        if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
            bail!(Interrupted(format!("the server answered {status}")));
        }
        ensure!(status != StatusCode::RANGE_NOT_SATISFIABLE, cut(start));
        ensure!(status.is_success(), "the server answered {status}: check the address");
        Ok(response)
    }

    /// Downloads a large file to `path`, which may have its beginning, and verifies it. A changed file is removed.
    pub(super) fn fetch(
        &self,
        name: &str,
        entry: &Entry,
        path: &Path,
        progress: Progress,
    ) -> Result<()> {
        let mut partial = Partial::open(path, entry.size, progress)
            .with_context(|| format!("cannot open {}", path.display()))?;
        if partial.length > 0 {
            progress.step(&format!("continuing after {} MiB", partial.length >> 20));
        }
        let completed = self.complete(name, &mut partial, progress);
        if partial.length == 0 {
            remove(path)?;
        }
        completed.with_context(|| format!("cannot download {}{name}", self.address))?;
        let checked = entry.check(&hex(partial.digest.finish().as_ref()));
        if checked.is_err() {
            remove(path)?;
        }
        checked.with_context(|| format!("{name} is refused"))
    }

    /// Repeats the request until the file has at least its size, or no byte has arrived for [`PATIENCE`].
    fn complete(&self, name: &str, partial: &mut Partial, progress: Progress) -> Result<()> {
        while partial.length < partial.size {
            let before = partial.length;
            let Err(error) = block_on(self.append(name, partial)) else {
                ensure!(partial.length > before, cut(before));
                continue;
            };
            if !error.is::<Interrupted>() {
                return Err(error);
            }
            let stalled = partial.grown_at.elapsed();
            ensure!(stalled < PATIENCE, "{error}; run the command again to continue");
            progress.step(&format!("{error}; trying again"));
            thread::sleep(stalled.clamp(Duration::from_secs(1), LONGEST_PAUSE));
        }
        Ok(())
    }

    /// Appends the bytes of one response.
    async fn append(&self, name: &str, partial: &mut Partial) -> Result<()> {
        let mut response = self.request(name, partial.length).await?;
        let start = first_byte(&response).filter(|it| *it <= partial.length);
        let mut position =
            start.context("the server has sent another part of the file than the requested one")?;
        while let Some(piece) = response.chunk().await.map_err(failure)? {
            let known = usize::try_from(partial.length.saturating_sub(position))?;
            position += piece.len() as u64;
            if let Some(new) = piece.get(known..).filter(|it| !it.is_empty()) {
                partial.append(new)?;
            }
            if position > partial.size {
                break;
            }
        }
        Ok(())
    }
}

/// Returns the position in the file at which a response begins (RFC 9110, 14.4).
fn first_byte(response: &Response) -> Option<u64> {
    if response.status() != StatusCode::PARTIAL_CONTENT {
        return Some(0);
    }
    let range = response.headers().get(CONTENT_RANGE)?.to_str().ok()?;
    range.strip_prefix("bytes ")?.split_once('-')?.0.parse().ok()
}

/// The message about a file that has at most this length on the server.
fn cut(length: u64) -> String {
    format!(
        "the file on the server is cut: it has nothing after byte {length}; try again later, or use another address"
    )
}

/// Converts the failure of a request. The URL is left out, because that of a redirect can contain a token.
fn failure(error: reqwest::Error) -> anyhow::Error {
    let is_lasting = error.is_redirect() || error.is_builder();
    let error = anyhow::Error::new(error.without_url());
    if is_lasting { error } else { Interrupted(format!("{error:#}")).into() }
}

/// The beginning of a large file, and its digest.
struct Partial {
    file: File,
    digest: Context,
    /// The number of bytes in the digest.
    length: u64,
    /// The size of the complete file.
    size: u64,
    grown_at: Instant,
    shown: Bytes,
}

impl Partial {
    /// Opens or creates the file, and reads the bytes of an earlier run.
    fn open(path: &Path, size: u64, progress: Progress) -> Result<Self> {
        let mut file = File::options().read(true).append(true).create(true).open(path)?;
        let (mut digest, mut length) = (Context::new(&SHA256), 0);
        let mut piece = vec![0; 1 << 20];
        while let count @ 1.. = file.read(&mut piece)? {
            digest.update(&piece[..count]);
            length += count as u64;
        }
        let shown = progress.bytes("downloading", size.saturating_sub(length));
        Ok(Self { file, digest, length, size, grown_at: Instant::now(), shown })
    }

    /// Appends bytes. Those beyond the size only enter the digest, which then refuses the file.
    fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.digest.update(bytes);
        self.length += bytes.len() as u64;
        self.grown_at = Instant::now();
        if self.length <= self.size {
            self.file.write_all(bytes).context("cannot write the download")?;
            self.shown.add(bytes.len());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_a_folder_without_secrets() {
        for text in ["https://example.net/a", "https://example.net/a/"] {
            assert_eq!(
                address(text).unwrap().join("b").unwrap().as_str(),
                "https://example.net/a/b"
            );
        }
        for text in [
            "example.net",
            "file:///a",
            "https://me:word@example.net",
            "https://example.net/?token=1",
        ] {
            assert!(address(text).is_err(), "{text}");
        }
    }
}
