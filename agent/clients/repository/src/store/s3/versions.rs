//! Finds the versions that the files in a bucket had at an earlier time. `object_store` reads versions, but cannot list them.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::time::SystemTime;

use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::client::{HttpRequest, HttpRequestBody};
use reqwest::Url;
use roxmltree::{Document, Node};
use tokio::time::sleep;
use trilith_types::utc;

use super::transport::{Transport, no_list, text};
use crate::store::may_pass;

/// The number of times that a request to a silent or busy store is repeated.
const REPEATS: u32 = 7;

/// A bucket at an earlier time.
pub(super) struct Past {
    pub(super) time: SystemTime,
    pub(super) bucket: Url,
    pub(super) region: String,
    pub(super) account: AwsCredential,
    pub(super) transport: Transport,
}

/// A version of a file, or the mark of its deletion.
pub(super) struct Version {
    id: String,
    time: SystemTime,
    /// In bytes; `None`: the file was deleted.
    pub(super) size: Option<u64>,
}

impl Past {
    /// The ID of the version of a file. The error is `NotFound` if it did not exist.
    pub(super) async fn version(&self, key: &str) -> io::Result<String> {
        let found = self.files(key).await?.remove(key).filter(|it| it.size.is_some());
        found.map(|it| it.id).ok_or_else(|| ErrorKind::NotFound.into())
    }

    /// The last version until that time of each file whose key has this beginning.
    pub(super) async fn files(&self, prefix: &str) -> io::Result<BTreeMap<String, Version>> {
        let (mut all, mut markers) = (BTreeMap::<String, Version>::new(), Vec::new());
        loop {
            let mut url = self.bucket.clone();
            url.query_pairs_mut()
                .extend_pairs([("versions", ""), ("prefix", prefix)])
                .extend_pairs(&markers);
            let body = String::from_utf8(self.get(&url).await?).map_err(|_| no_list())?;
            let document = Document::parse(&body).map_err(|_| no_list())?;
            let list = document.root_element();
            self.select(list, &mut all).ok_or_else(no_list)?;
            if text(list, "IsTruncated") == Some("false") {
                return Ok(all);
            }
            markers =
                vec![("key-marker", text(list, "NextKeyMarker").ok_or_else(no_list)?.to_owned())];
            markers.extend(
                text(list, "NextVersionIdMarker").map(|it| ("version-id-marker", it.to_owned())),
            );
        }
    }

    /// Takes those versions from the page of a list that are better than the known ones; `None`: the page is not valid.
    fn select(&self, list: Node<'_, '_>, all: &mut BTreeMap<String, Version>) -> Option<()> {
        for entry in list
            .children()
            .filter(|it| it.has_tag_name("Version") || it.has_tag_name("DeleteMarker"))
        {
            let (key, version) = parse(entry)?;
            // Of two versions with the same time, the newer one is listed first.
            if version.time <= self.time && all.get(key).is_none_or(|it| it.time < version.time) {
                all.insert(key.into(), version);
            }
        }
        Some(())
    }

    async fn get(&self, url: &Url) -> io::Result<Vec<u8>> {
        let mut repeats = 0..REPEATS;
        loop {
            let mut request = HttpRequest::new(HttpRequestBody::empty());
            *request.uri_mut() = url.as_str().parse().map_err(io::Error::other)?;
            AwsAuthorizer::new(&self.account, "s3", &self.region)
                .try_authorize(&mut request, None)?;
            match self.transport.send(request).await {
                Err(error) if may_pass(error.kind()) && repeats.next().is_some() => {}
                answer => return answer.map(|(_, body)| body),
            }
            sleep(self.transport.patience / 6).await;
        }
    }
}

fn parse<'a>(entry: Node<'a, '_>) -> Option<(&'a str, Version)> {
    let time = SystemTime::UNIX_EPOCH + utc::parse(text(entry, "LastModified")?)?;
    let size =
        if entry.has_tag_name("Version") { Some(text(entry, "Size")?.parse().ok()?) } else { None };
    Some((text(entry, "Key")?, Version { id: text(entry, "VersionId")?.into(), time, size }))
}
