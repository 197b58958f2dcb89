//! A bucket of an S3 store.

mod transport; // HTTP, with time limits and the meaning of failures
mod versions; // reads a bucket as it was at an earlier time

use std::error::Error;
use std::io::{self, ErrorKind};
use std::iter::{from_fn, once, successors};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsCredential, Checksum};
use object_store::path::Path;
use object_store::{BackoffConfig, GetOptions, ObjectStore as _, ObjectStoreExt as _};
use object_store::{PutPayload, RetryConfig, StaticCredentialProvider};
use percent_encoding::percent_decode_str;
use reqwest::Url;
use tokio::runtime::Runtime;

use self::transport::Transport;
use self::versions::Past;
use super::{Store, Walk, may_pass, present};

/// The longest silence of a server for a small file. Failed requests are repeated for a little longer, so a silent one is sent
/// twice. After a longer outage, such as a reboot of the store, the job begins the work again.
const PATIENCE: Duration = Duration::from_secs(30);

/// The address of a folder in a bucket, and the access to it.
#[derive(Clone, Copy, Default)]
pub struct Bucket<'a> {
    /// `https://HOST/BUCKET/FOLDER`.
    pub url: &'a str,
    /// The region.
    pub region: &'a str,
    /// `ACCESS_KEY:SECRET_KEY`.
    pub account: &'a str,
    /// The certificates of the only authorities to trust, in PEM; `None`: those of this computer.
    pub authority: Option<&'a str>,
    /// Reads the versions that the files had at this time. Nothing can be changed then.
    pub as_of: Option<SystemTime>,
}

/// A folder in a bucket.
pub struct S3 {
    client: AmazonS3,
    /// A client for stores that know neither checksums nor the deletion of several files in one request.
    plain: AmazonS3,
    /// Whether the store has refused a file with a checksum, and taken it without.
    lacks_checksums: AtomicBool,
    /// The folder with a slash at its end, or nothing.
    prefix: String,
    past: Option<Past>,
    runtime: Runtime,
}

impl S3 {
    /// Checks the settings. Sends no request.
    pub fn new(bucket: Bucket<'_>) -> Result<Self> {
        Self::with_patience(bucket, PATIENCE)
    }

    pub(crate) fn with_patience(bucket: Bucket<'_>, patience: Duration) -> Result<Self> {
        let Bucket { url, region, account, authority, as_of } = bucket;
        let url = Url::parse(url)?;
        let path = percent_decode_str(url.path()).decode_utf8()?;
        let mut names = path.split('/').filter(|name| !name.is_empty());
        let name = names.next().context("the address has no bucket")?;
        let (access, secret) = account
            .trim()
            .split_once(':')
            .context("the secret of an S3 store is ACCESS_KEY:SECRET_KEY")?;
        let account =
            || AwsCredential { key_id: access.into(), secret_key: secret.into(), token: None };
        let (server, transport) =
            (url.origin().ascii_serialization(), Transport::new(&url, authority, patience)?);
        let backoff =
            BackoffConfig { init_backoff: patience / 150, max_backoff: patience / 6, base: 2.0 };
        let builder = AmazonS3Builder::new()
            .with_endpoint(&server)
            .with_allow_http(true)
            .with_bucket_name(name)
            .with_region(region)
            // With these, the library never asks a metadata service for others.
            .with_credentials(Arc::new(StaticCredentialProvider::new(account())))
            .with_retry(RetryConfig {
                backoff,
                max_retries: usize::MAX,
                retry_timeout: patience * 7 / 6,
            })
            .with_http_connector(transport.clone());
        let bucket = Url::parse(&format!("{server}/{name}"))?;
        Ok(Self {
            // A bucket with Object Lock refuses files without a checksum. The signature needs this one anyway.
            client: builder.clone().with_checksum_algorithm(Checksum::SHA256).build()?,
            lacks_checksums: false.into(),
            plain: builder.with_disable_bulk_delete(true).build()?,
            prefix: names.flat_map(|name| [name, "/"]).collect(),
            past: as_of.map(|time| Past {
                time,
                bucket,
                region: region.into(),
                account: account(),
                transport,
            }),
            runtime: tokio::runtime::Builder::new_multi_thread()
                .worker_threads(2)
                .enable_all()
                .build()?,
        })
    }

    fn key(&self, path: &str) -> io::Result<Path> {
        Path::parse(format!("{}{path}", self.prefix))
            .map_err(|it| io::Error::new(ErrorKind::InvalidInput, it))
    }

    fn run<T>(&self, request: impl Future<Output = object_store::Result<T>>) -> io::Result<T> {
        self.runtime.block_on(request).map_err(|error| cause(&error))
    }

    fn read(&self, path: &str, options: GetOptions) -> io::Result<Vec<u8>> {
        let key = self.key(path)?;
        let version =
            self.past.as_ref().map(|past| self.runtime.block_on(past.version(key.as_ref())));
        let options = options.with_version(version.transpose()?);
        self.run(async { self.client.get_opts(&key, options).await?.bytes().await }).map(Vec::from)
    }

    /// The key of a file that may be changed.
    fn changeable(&self, path: &str) -> io::Result<Path> {
        if self.past.is_some() { Err(ErrorKind::ReadOnlyFilesystem.into()) } else { self.key(path) }
    }

    fn relative(&self, key: &str) -> io::Result<String> {
        key.strip_prefix(&self.prefix).map(str::to_owned).ok_or_else(transport::no_list)
    }
}

impl Store for S3 {
    fn put(&self, path: &str, content: Vec<u8>) -> io::Result<()> {
        let (key, content) = (self.changeable(path)?, PutPayload::from(content));
        let put = |client: &AmazonS3| self.run(client.put(&key, content.clone())).map(drop);
        if self.lacks_checksums.load(Relaxed) {
            return put(&self.plain);
        }
        match put(&self.client) {
            Err(error) if error.kind() == ErrorKind::Other => {
                put(&self.plain).map(|()| self.lacks_checksums.store(true, Relaxed)).or(Err(error))
            }
            done => done,
        }
    }

    fn get(&self, path: &str) -> io::Result<Vec<u8>> {
        self.read(path, GetOptions::new())
    }

    fn has(&self, path: &str) -> io::Result<bool> {
        // The answer to HEAD would not tell a missing file from a missing bucket.
        Ok(present(self.read(path, GetOptions::new().with_range(Some(0..1_u64))))?.is_some())
    }

    fn walk(&self, folder: &str) -> Walk<'_> {
        if let Some(past) = &self.past {
            return match self.runtime.block_on(past.files(&format!("{}{folder}/", self.prefix))) {
                Ok(files) => {
                    let files = files.into_iter().filter_map(|(key, it)| Some((key, it.size?)));
                    Box::new(files.map(|(key, size)| Ok((self.relative(&key)?, size))))
                }
                Err(error) => Box::new(once(Err(error))),
            };
        }
        let mut files = match self.key(folder) {
            Ok(key) => self.client.list(Some(&key)),
            Err(error) => return Box::new(once(Err(error))),
        };
        let files = from_fn(move || self.run(files.try_next()).transpose());
        Box::new(
            files.map(|file| {
                file.and_then(|it| Ok((self.relative(it.location.as_ref())?, it.size)))
            }),
        )
    }

    fn folders(&self, folder: &str) -> io::Result<Vec<String>> {
        if self.past.is_some() {
            let name = |path: &str| {
                Some(path.strip_prefix(folder)?.strip_prefix('/')?.split_once('/')?.0.to_owned())
            };
            let names =
                self.walk(folder).map(|file| Ok(name(&file?.0))).filter_map(Result::transpose);
            let mut names = names.collect::<io::Result<Vec<_>>>()?;
            names.dedup();
            return Ok(names);
        }
        let list = self.run(self.client.list_with_delimiter(Some(&self.key(folder)?)))?;
        Ok(list.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect())
    }

    fn remove(&self, paths: &[String]) -> io::Result<()> {
        let keys =
            paths.iter().map(|path| self.changeable(path)).collect::<io::Result<Vec<_>>>()?;
        let together = self.client.delete_stream(stream::iter(keys.clone()).map(Ok).boxed());
        match self.run(together.try_collect::<Vec<_>>()) {
            Err(error) if !may_pass(error.kind()) => {
                keys.iter().try_for_each(|key| present(self.run(self.plain.delete(key))).map(drop))
            }
            done => done.map(drop),
        }
    }
}

/// The error of the [`Transport`] within one of the library.
fn cause(error: &(dyn Error + 'static)) -> io::Error {
    let own =
        successors(Some(error), |it| (*it).source()).find_map(|it| it.downcast_ref::<io::Error>());
    own.map_or_else(
        || io::Error::other(error.to_string()),
        |it| io::Error::new(it.kind(), it.to_string()),
    )
}
