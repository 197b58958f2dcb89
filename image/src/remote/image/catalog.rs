//! The catalog: the addresses of images that can be added by their name alone. It consists of a built-in list, and of
//! the entries in a file of the site.

mod checksums; // the publishers' lists of digests
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context as _, Result, anyhow};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use trilith_config::cluster_file::sheet::{Sheet, nearest};
use trilith_config::cluster_file::{Problem, decode};
use trilith_types::architecture::Architecture;
use trilith_types::names::ImageName;
use url::{Host, Url};

use super::source::{self, Checksum};
use crate::cluster::file;
use crate::remote::login::store;
use crate::remote::show;

/// The name of a site's own list.
const FILE: &str = "image-catalog.yaml";
const BUILT_IN: &str = include_str!("catalog/images.yaml");

/// The downloads of each image, one for each of its architectures.
#[derive(Debug)]
pub(crate) struct Catalog(BTreeMap<ImageName, Vec<Download>>);

/// The file of an image for one architecture.
#[derive(Debug)]
pub(super) struct Download {
    architecture: Architecture,
    pub(super) url: Url,
    /// The address of the list with its digest.
    pub(super) checksums: Url,
}

/// An image, as a file describes it.
#[derive(Deserialize)]
struct Entry {
    amd64: Option<Addresses>,
    arm64: Option<Addresses>,
}

#[derive(Deserialize, Serialize)]
struct Addresses {
    url: String,
    /// An address that may be relative to `url`.
    checksums: String,
}

impl Catalog {
    /// Reads the catalog. The site's list lies beside the cluster file; for a login, in the tool's configuration folder.
    pub(crate) fn read(cluster_file: Option<&Path>) -> Result<Self> {
        let mut catalog = Self::parse("the built-in catalog", BUILT_IN)?;
        let beside = cluster_file.map(|it| it.with_file_name(FILE));
        let Some(path) = beside.or_else(|| Some(store::config_folder()?.join(FILE))) else {
            return Ok(catalog);
        };
        let reading = || format!("cannot read {}", path.display());
        let bytes = match fs::read(&path) {
            // A broken link must not lead to the built-in addresses.
            Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => {
                return Ok(catalog);
            }
            read => read.with_context(reading)?,
        };
        let text = decode(&bytes).with_context(reading)?;
        catalog.0.extend(Self::parse(&path.display().to_string(), &text)?.0);
        Ok(catalog)
    }

    /// Like [`Self::read`], for commands that need no cluster. `named` is the value of `--cluster`.
    pub(crate) fn without_cluster(named: Option<&Path>) -> Result<Self> {
        let usual = Path::new(file::NAME);
        Self::read(named.or_else(|| usual.exists().then_some(usual)))
    }

    /// Parses a list. The error has a line for each problem.
    fn parse(file: &str, text: &str) -> Result<Self> {
        let refusal = |problems: Vec<Problem>| {
            let lines: Vec<String> = problems.iter().map(|it| located(file, it)).collect();
            anyhow!("the catalog of images has errors:\n{}", lines.join("\n"))
        };
        let sheet = Sheet::parse(text).map_err(refusal)?;
        let mut images = BTreeMap::new();
        for (key, part) in sheet.root().entries().unwrap_or_default() {
            let at = format!("/{key}");
            let name = ImageName::try_from(key.to_owned());
            let name = name.inspect_err(|bad| sheet.report(&at, &bad.0, None)).ok();
            let downloads = part.read::<Entry>(|_| true).map(|it| it.check(&sheet, &at));
            images.extend(name.zip(downloads));
        }
        if sheet.has_errors() { Err(refusal(sheet.problems())) } else { Ok(Self(images)) }
    }

    pub(crate) fn names(&self) -> Vec<&str> {
        self.0.keys().map(ImageName::as_str).collect()
    }

    /// Returns the download of an image. `architecture` is that of the nodes, if their release reports it.
    pub(super) fn find(
        &self,
        name: &ImageName,
        architecture: Option<Architecture>,
    ) -> Result<&Download> {
        let own_file = format!("name a file with `trilith image add {name} FILE|URL`");
        let downloads = self.0.get(name).with_context(|| {
            let names = self.names();
            let guess =
                nearest(name.as_str(), &names).map_or_default(|it| format!(" Did you mean {it}?"));
            let known = names.join(", ");
            format!("the catalog has no image {name}.{guess} Choose one of {known}, or {own_file}")
        })?;
        let architecture = architecture.with_context(|| {
            format!(
                "the release on the nodes does not report their architecture: upgrade them, or \
                 {own_file}. `trilith image catalog --json` shows the addresses"
            )
        })?;
        downloads.iter().find(|it| it.architecture == architecture).with_context(|| {
            format!("the catalog has no {name} for {architecture}, which the nodes are: {own_file}")
        })
    }

    /// Formats the catalog as a table.
    pub(super) fn table(&self) -> String {
        let row = |(name, downloads): (&ImageName, &Vec<Download>)| {
            let architectures: Vec<String> =
                downloads.iter().map(|it| it.architecture.to_string()).collect();
            let mut hosts: Vec<&str> =
                downloads.iter().filter_map(|it| it.url.host_str()).collect();
            hosts.dedup();
            [name.to_string(), architectures.join(", "), hosts.join(", ")]
        };
        show::list(["name", "architectures", "from"], self.0.iter().map(row), "no images")
    }

    /// Returns the catalog in the form of its files, with absolute addresses.
    pub(super) fn json(&self) -> serde_json::Value {
        let mut all = serde_json::json!({});
        for (name, downloads) in &self.0 {
            for Download { architecture, url, checksums } in downloads {
                let addresses =
                    Addresses { url: url.to_string(), checksums: checksums.to_string() };
                all[name.as_str()][architecture.to_string()] = serde_json::json!(addresses);
            }
        }
        all
    }
}

/// Returns the command that adds a missing image, for a message.
pub(crate) fn command(name: &ImageName, cluster_file: Option<&Path>) -> String {
    // The command itself reports the errors of a catalog.
    let is_known = Catalog::read(cluster_file).is_ok_and(|it| it.0.contains_key(name));
    let source = if is_known { "" } else { " FILE" };
    format!("trilith image add {name}{source}{}", cluster_file.map_or_default(file::typed))
}

impl Download {
    /// Downloads the publisher's list, and returns the digest of the file.
    pub(super) fn checksum(&self) -> Result<Checksum> {
        let Self { url, checksums: list, architecture: _ } = self;
        let name = url.path().rsplit('/').next().unwrap_or_default();
        let name = percent_decode_str(name).decode_utf8_lossy();
        let is_own = list.path().strip_prefix(url.path()).is_some_and(|it| it.starts_with('.'));
        source::text(list.as_str())
            .and_then(|text| checksums::find(&text, &name, is_own))
            .with_context(|| {
                format!("cannot get the digest (if the image has moved, put its address into {FILE}): {list}")
            })
    }
}

impl Entry {
    /// Returns the valid downloads, and reports the others. `at` is the JSON pointer of the entry.
    fn check(self, sheet: &Sheet, at: &str) -> Vec<Download> {
        if self.amd64.is_none() && self.arm64.is_none() {
            sheet.report(at, "the image has no address", Some("add amd64 or arm64".to_owned()));
        }
        let download = |(architecture, addresses): (Architecture, Option<Addresses>)| {
            let Addresses { url, checksums } = addresses?;
            let report = |key: &str, reason: &str| {
                sheet.report(&format!("{at}/{architecture}/{key}"), reason, None);
            };
            let url = web_address(Url::parse(&url)).inspect_err(|it| report("url", it)).ok()?;
            let checksums = web_address(url.join(&checksums)).and_then(authentic);
            let checksums = checksums.inspect_err(|it| report("checksums", it)).ok()?;
            Some(Download { architecture, url, checksums })
        };
        let both = [(Architecture::Amd64, self.amd64), (Architecture::Arm64, self.arm64)];
        both.into_iter().filter_map(download).collect()
    }
}

/// Accepts an address on a web server that messages may show.
fn web_address(parsed: Result<Url, url::ParseError>) -> Result<Url, &'static str> {
    match parsed {
        Ok(url) if !url.username().is_empty() || url.password().is_some() => {
            Err("an address must not contain a user or a password")
        }
        Ok(url) if source::is_url(url.as_str()) => Ok(url),
        _ => Err("this is no address on a web server: it must begin with https://"),
    }
}

/// Accepts an address whose content nobody on the network can replace.
fn authentic(url: Url) -> Result<Url, &'static str> {
    let is_loopback = match url.host() {
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        Some(Host::Domain(_)) | None => false,
    };
    if is_loopback || url.scheme() == "https" {
        Ok(url)
    } else {
        Err("digests prove nothing without encryption: write an address that begins with https://")
    }
}

/// Formats a problem with its file and line.
fn located(file: &str, problem: &Problem) -> String {
    let Problem { position, reason, help, .. } = problem;
    let help = help.as_ref().map_or_default(|it| format!(": {it}"));
    format!("{file}:{}: {reason}{help}", position.line)
}
