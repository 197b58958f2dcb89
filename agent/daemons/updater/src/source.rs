//! Reads releases from a source: a web server or the cluster, by range requests, or a folder.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use hyper::body::Bytes;
use reqwest::header::RANGE;
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Response, StatusCode};
use tokio::fs::File;
use tokio::io::{AsyncReadExt as _, AsyncSeekExt as _};
use trilith_lifecycle::update::source;
use trilith_types::backoff::Backoff;
use trilith_types::names;
use url::Url;

use crate::peers::AGENT;

/// The read timeout of a connection.
const SILENCE: Duration = Duration::from_secs(30);
/// The time for connecting. All addresses of a name share it, and those of the other IP version are tried at the same
/// time (RFC 8305), so that a silent address does not use up the time of one that answers.
const CONNECT: Duration = Duration::from_secs(20);
/// The largest number of redirects for one request.
const REDIRECTS: usize = 5;
/// The number of failures in a row, without any data in between, that ends a download.
const TRIES: u32 = 6;
/// The number of bytes to read from a file at a time.
const PIECE: usize = 256 << 10;

/// The data differs from the signed release. Another request would not help.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Bad(pub(crate) String);

/// The source does not have the file.
#[derive(Debug, thiserror::Error)]
#[error("the source has no file {0}")]
pub(crate) struct NotThere(pub(crate) String);

/// The server does not support range requests (optional by RFC 9110, 14), so only whole files can be downloaded.
#[derive(Debug, thiserror::Error)]
#[error("the server {0} does not support range requests")]
pub(crate) struct NoRanges(String);

/// A source of releases.
#[derive(Debug, Clone)]
pub(crate) struct Source {
    base: Base,
    fetched: Arc<AtomicU64>,
}

#[derive(Debug, Clone)]
enum Base {
    Folder(PathBuf),
    Server(Server),
}

/// A web server with releases in a folder.
#[derive(Debug, Clone)]
struct Server {
    client: Client,
    folder: Url,
}

impl Source {
    /// Opens the source that the request names.
    pub(crate) fn new(named: &names::Source) -> Result<Self> {
        let base = match named {
            names::Source::Cluster => {
                let agent = client()?.unix_socket(AGENT);
                Base::Server(Server::new(&format!("http://cluster{}", source::PATH), agent)?)
            }
            names::Source::Folder(path) => Base::Folder(path.into()),
            names::Source::Url(url) => Base::Server(Server::new(&url.to_string(), client()?)?),
        };
        Ok(Self { base, fetched: Arc::default() })
    }

    /// Returns the number of bytes read so far.
    pub(crate) fn fetched(&self) -> u64 {
        self.fetched.load(Ordering::Relaxed)
    }

    /// Reads a whole file of at most `most` bytes.
    pub(crate) async fn short(&self, path: &str, most: u64) -> Result<Vec<u8>> {
        let mut body = self.open(path, None).await?;
        let mut content = Vec::new();
        while let Some(bytes) = body.next().await? {
            content.extend(bytes);
            ensure!(content.len() as u64 <= most, "{path} is longer than {most} bytes");
        }
        Ok(content)
    }

    /// Reads a range of a file, piece by piece.
    pub(crate) fn stretch<'a>(&'a self, path: &'a str, from: u64, size: u64) -> Stretch<'a> {
        let backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
        Stretch { source: self, path, at: from, end: from + size, body: None, backoff, tries: 0 }
    }

    /// Reads a range of a file into memory.
    pub(crate) async fn range(&self, path: &str, from: u64, size: u64) -> Result<Vec<u8>> {
        let mut content = Vec::with_capacity(usize::try_from(size)?);
        let mut stretch = self.stretch(path, from, size);
        while let Some(bytes) = stretch.next().await? {
            content.extend(bytes);
        }
        Ok(content)
    }

    async fn open(&self, path: &str, range: Option<(u64, u64)>) -> Result<Body> {
        let kind = match &self.base {
            Base::Folder(folder) => Kind::File(file(&folder.join(path), range).await?),
            Base::Server(server) => Kind::Http(server.get(path, range).await?),
        };
        let left = range.map_or(u64::MAX, |(from, to)| to - from);
        Ok(Body { kind, left, fetched: Arc::clone(&self.fetched) })
    }
}

impl Server {
    fn new(url: &str, client: ClientBuilder) -> Result<Self> {
        let mut folder: Url = url.parse().with_context(|| format!("{url} is not a URL"))?;
        ensure!(folder.has_host(), "{url} names no server");
        folder.set_query(None);
        // Names are resolved against a folder only if its path ends with a slash.
        folder.set_path(&format!("{}/", folder.path().trim_end_matches('/')));
        Ok(Self { client: client.build().context("cannot create an HTTP client")?, folder })
    }

    async fn get(&self, path: &str, range: Option<(u64, u64)>) -> Result<Response> {
        let host = self.folder.host_str().unwrap_or_default();
        let mut request = self.client.get(self.folder.join(path)?);
        if let Some((from, to)) = range {
            request = request.header(RANGE, format!("bytes={from}-{}", to - 1));
        }
        let response = request.send().await.map_err(reqwest::Error::without_url);
        let response = response.with_context(|| format!("the request to {host} failed"))?;
        let status = response.status();
        // A server without range support sends the file from its start, which is enough for a range at the start.
        let from_the_beginning = range.is_none_or(|(from, _)| from == 0);
        match status {
            StatusCode::PARTIAL_CONTENT => Ok(response),
            StatusCode::OK if from_the_beginning => Ok(response),
            StatusCode::OK => Err(NoRanges(host.to_owned()).into()),
            StatusCode::NOT_FOUND => Err(NotThere(path.to_owned()).into()),
            _ => bail!("{host} answered {status} to the request for {path}"),
        }
    }
}

/// The HTTP client of all servers, with its limits.
fn client() -> Result<ClientBuilder> {
    let policy = Policy::custom(|attempt| match may_follow(attempt.previous(), attempt.url()) {
        Ok(()) => attempt.follow(),
        Err(reason) => attempt.error(reason),
    });
    // The signatures of a release verify every download, so any server may provide it.
    let client =
        Client::builder().tls_backend_preconfigured(trilith_tls::unchecked::config()?).no_proxy();
    Ok(client.redirect(policy).referer(false).connect_timeout(CONNECT).read_timeout(SILENCE))
}

/// Decides whether a redirect is followed, after the URLs that led to it. Any server may provide releases, because they
/// are signed. A source with https must stay encrypted, because the cluster file asks for that.
fn may_follow(before: &[Url], next: &Url) -> Result<(), String> {
    if before.len() > REDIRECTS {
        return Err(format!("more than {REDIRECTS} redirects, the last one to {next}"));
    }
    let secure = before.last().is_some_and(|last| last.scheme() == "https");
    if secure && next.scheme() != "https" {
        return Err(format!("a redirect from https to {next}, which is not encrypted"));
    }
    Ok(())
}

async fn file(path: &Path, range: Option<(u64, u64)>) -> Result<File> {
    // Opening a named pipe on removable media would block for ever.
    if tokio::fs::metadata(path).await.is_ok_and(|about| !about.is_file()) {
        bail!("{} is not a regular file", path.display());
    }
    let mut file = match File::open(path).await {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            return Err(NotThere(path.display().to_string()).into());
        }
        file => file.with_context(|| format!("cannot open {}", path.display()))?,
    };
    if let Some((from, _)) = range {
        file.seek(std::io::SeekFrom::Start(from)).await?;
    }
    Ok(file)
}

/// The content of a file or response.
struct Body {
    kind: Kind,
    left: u64,
    fetched: Arc<AtomicU64>,
}

enum Kind {
    File(File),
    Http(Response),
}

impl Body {
    /// Returns the next bytes. `None`: the end.
    async fn next(&mut self) -> Result<Option<Bytes>> {
        if self.left == 0 {
            return Ok(None);
        }
        let mut bytes = match &mut self.kind {
            Kind::File(file) => {
                let mut piece = vec![0; PIECE];
                let length = file.read(&mut piece).await.context("cannot read the source")?;
                piece.truncate(length);
                Bytes::from(piece)
            }
            Kind::Http(response) => {
                let chunk = response.chunk().await.map_err(reqwest::Error::without_url);
                chunk.context("the connection broke")?.unwrap_or_default()
            }
        };
        bytes.truncate(usize::try_from(self.left).unwrap_or(usize::MAX));
        self.left -= bytes.len() as u64;
        self.fetched.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        Ok(Some(bytes).filter(|bytes| !bytes.is_empty()))
    }
}

/// A range of a file that is being read. After a broken connection it continues at the same byte.
pub(crate) struct Stretch<'a> {
    source: &'a Source,
    path: &'a str,
    at: u64,
    end: u64,
    body: Option<Body>,
    backoff: Backoff,
    tries: u32,
}

impl Stretch<'_> {
    /// Returns the next bytes. `None`: the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>> {
        while self.at < self.end {
            match self.step().await {
                Ok(bytes) => {
                    self.at += bytes.len() as u64;
                    self.tries = 0;
                    self.backoff.reset();
                    return Ok(Some(bytes));
                }
                Err(error) => self.broke(error).await?,
            }
        }
        Ok(None)
    }

    async fn step(&mut self) -> Result<Bytes> {
        let body = match &mut self.body {
            Some(body) => body,
            none => none.insert(self.source.open(self.path, Some((self.at, self.end))).await?),
        };
        body.next().await?.ok_or_else(|| anyhow!("the file ends too early"))
    }

    async fn broke(&mut self, error: anyhow::Error) -> Result<()> {
        self.body = None;
        self.tries += 1;
        if self.tries >= TRIES || error.is::<NotThere>() || error.is::<NoRanges>() {
            return Err(
                error.context(format!("the download of {} broke at byte {}", self.path, self.at))
            );
        }
        let pause = self.backoff.next_pause();
        eprintln!(
            "the download of {} broke at byte {} and continues: {error:#}",
            self.path, self.at
        );
        tokio::time::sleep(pause).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
