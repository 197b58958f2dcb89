//! A bucket of an S3 store, with AWS Signature Version 4 in a header. The small libraries for it sign URLs, which servers log.

use std::io::{self, ErrorKind};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use reqwest::{Client, Method, RequestBuilder, StatusCode, Url, redirect};
use ring::{digest, hmac};
use roxmltree::{Document, Node};
use tokio::runtime::Runtime;
use trilith_core::types::names::hex;

use super::{Files, Store};
use crate::cipher::LARGEST;

/// The characters that a signature needs encoded.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
/// The headers that are signed.
const SIGNED: &str = "host;x-amz-content-sha256;x-amz-date";
/// The pauses between the tries of a request.
const PAUSES: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(2)];
/// The time limit of a new connection.
const CONNECT: Duration = Duration::from_secs(10);
/// The time limit of a request. Eight blocks at a time take nearly as long at half a Mbit/s.
const LIMIT: Duration = Duration::from_mins(10);

/// A folder in a bucket.
pub struct S3 {
    server: Url,
    bucket: String,
    /// The folder with a slash at its end, or nothing.
    prefix: String,
    region: String,
    access: String,
    secret: String,
    client: Client,
    runtime: Runtime,
}

impl S3 {
    /// `url` is `https://HOST/BUCKET/FOLDER`, and `account` is `ACCESS_KEY:SECRET_KEY`. Sends no request.
    pub fn new(url: &str, region: &str, account: &str) -> Result<Self> {
        let server = Url::parse(url)?;
        let path = percent_decode_str(server.path()).decode_utf8()?.into_owned();
        let mut names = path.split('/').filter(|name| !name.is_empty());
        let (access, secret) = account
            .trim()
            .split_once(':')
            .context("the secret of an S3 store is ACCESS_KEY:SECRET_KEY")?;
        // Without a default provider, reqwest would panic. An error means that there is one already.
        let _present = rustls::crypto::ring::default_provider().install_default();
        let client = Client::builder().no_proxy().redirect(redirect::Policy::none());
        Ok(Self {
            server,
            bucket: names.next().context("the address has no bucket")?.into(),
            prefix: names.flat_map(|name| [name, "/"]).collect(),
            region: region.into(),
            access: access.into(),
            secret: secret.into(),
            client: client.connect_timeout(CONNECT).timeout(LIMIT).build()?,
            runtime: tokio::runtime::Builder::new_multi_thread()
                .worker_threads(1)
                .enable_all()
                .build()?,
        })
    }

    /// A signed request for a file, or for the bucket. `query` is encoded, and sorted by its keys.
    fn request(
        &self,
        method: Method,
        file: Option<&str>,
        query: &str,
        body: Vec<u8>,
    ) -> RequestBuilder {
        let path = format!(
            "/{}{}",
            self.bucket,
            file.map(|it| format!("/{}{it}", self.prefix)).unwrap_or_default()
        );
        let (path, mut url) = (encoded(&path).replace("%2F", "/"), self.server.clone());
        url.set_path(&path);
        url.set_query(Some(query).filter(|it| !it.is_empty()));
        let sha256 = |data: &[u8]| hex(digest::digest(&digest::SHA256, data).as_ref());
        let time = humantime::format_rfc3339_seconds(SystemTime::now())
            .to_string()
            .replace(['-', ':'], "");
        let (content, scope) =
            (sha256(&body), format!("{time:.8}/{}/s3/aws4_request", self.region));
        let headers = format!(
            "host:{}\nx-amz-content-sha256:{content}\nx-amz-date:{time}\n",
            url.authority()
        );
        let request =
            sha256(format!("{method}\n{path}\n{query}\n{headers}\n{SIGNED}\n{content}").as_bytes());
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{request}");
        let sign = |key: Vec<u8>, text: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
        };
        let signature = hex(&scope
            .split('/')
            .chain([&*text])
            .fold(format!("AWS4{}", self.secret).into(), sign));
        let proof = format!(
            "AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={SIGNED}, Signature={signature}",
            self.access
        );
        let request = self.client.request(method, url).header("authorization", proof);
        request.header("x-amz-content-sha256", content).header("x-amz-date", time).body(body)
    }

    /// Sends a request, and repeats it after an error that may pass. Stores refuse some requests even when all is well.
    fn send(&self, request: RequestBuilder) -> io::Result<Vec<u8>> {
        for (pause, copy) in PAUSES.into_iter().filter_map(|it| Some((it, request.try_clone()?))) {
            match self.send_once(copy) {
                #[expect(clippy::disallowed_methods, reason = "gives a busy store time")]
                Err(error) if error.kind() == ErrorKind::Other => std::thread::sleep(pause),
                answer => return answer,
            }
        }
        self.send_once(request)
    }

    fn send_once(&self, request: RequestBuilder) -> io::Result<Vec<u8>> {
        let answer = self.runtime.block_on(exchange(request));
        let (status, body) = answer.map_err(|error| {
            io::Error::other(format!(
                "no answer from {}: {}",
                self.server.authority(),
                error.root_cause()
            ))
        })?;
        if status.is_success() {
            return Ok(body);
        }
        let body = String::from_utf8_lossy(&body);
        let document = Document::parse(&body).ok();
        let code =
            document.as_ref().and_then(|it| text(it.root_element(), "Code")).unwrap_or_default();
        let (kind, advice) = match (code, status.as_u16()) {
            ("NoSuchKey", _) => (ErrorKind::NotFound, ""),
            ("NoSuchBucket", _) => (ErrorKind::InvalidInput, ": create the bucket"),
            ("QuotaExceeded", _) | (_, 507) => (ErrorKind::StorageFull, ""),
            (_, 301 | 401 | 403) => (
                ErrorKind::PermissionDenied,
                ": check the address, the region, the keys and the clocks",
            ),
            _ => (ErrorKind::Other, ""),
        };
        Err(io::Error::new(kind, format!("the S3 store answers {status} {code:.80?}{advice}")))
    }
}

impl Store for S3 {
    fn put(&self, path: &str, content: Vec<u8>) -> io::Result<()> {
        self.send(self.request(Method::PUT, Some(path), "", content)).map(drop)
    }

    fn get(&self, path: &str) -> io::Result<Vec<u8>> {
        self.send(self.request(Method::GET, Some(path), "", Vec::new()))
    }

    fn list(&self, folder: &str) -> io::Result<Files> {
        let (mut files, mut token) = (Files::new(), String::new());
        let unknown = || io::Error::other("the S3 store has sent no valid list");
        loop {
            let query = format!(
                "{token}list-type=2&prefix={}",
                encoded(&format!("{}{folder}/", self.prefix))
            );
            let answer = self.send(self.request(Method::GET, None, &query, Vec::new()))?;
            let list = str::from_utf8(&answer)
                .ok()
                .and_then(|it| Document::parse(it).ok())
                .ok_or_else(unknown)?;
            let list = list.root_element();
            for file in list.children().filter(|it| it.has_tag_name("Contents")) {
                let path = text(file, "Key")
                    .and_then(|it| it.strip_prefix(&self.prefix))
                    .ok_or_else(unknown)?;
                files.insert(
                    path.into(),
                    text(file, "Size").and_then(|it| it.parse().ok()).ok_or_else(unknown)?,
                );
            }
            // With a part of the seals, a deletion would remove the data of the others.
            if text(list, "IsTruncated") == Some("false") {
                return Ok(files);
            }
            token = format!(
                "continuation-token={}&",
                encoded(text(list, "NextContinuationToken").ok_or_else(unknown)?)
            );
        }
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        super::present(self.send(self.request(Method::DELETE, Some(path), "", Vec::new())))
            .map(drop)
    }
}

async fn exchange(request: RequestBuilder) -> Result<(StatusCode, Vec<u8>)> {
    let (mut answer, mut body) = (request.send().await?, Vec::new());
    while let Some(chunk) = answer.chunk().await? {
        body.extend_from_slice(&chunk);
        ensure!(body.len() as u64 <= LARGEST, "the answer is too long");
    }
    Ok((answer.status(), body))
}

fn encoded(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

fn text<'a>(node: Node<'a, '_>, name: &str) -> Option<&'a str> {
    node.children().find(|it| it.has_tag_name(name))?.text()
}
