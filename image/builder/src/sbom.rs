//! Lists the content of an image: the package list for people, and the SBOM for scanners (SPDX 2.3, JSON).

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use trilith_common::builds::SITE;
use trilith_types::utc;

use super::debian::Debian;

/// The inputs of an SBOM. The same inputs give the same bytes.
pub(crate) struct Inputs<'a> {
    /// Name and version of the image, as in its file names.
    pub(crate) name: &'a str,
    /// Version of the image.
    pub(crate) version: &'a str,
    /// Seconds since 1970-01-01 UTC: `SOURCE_DATE_EPOCH`.
    pub(crate) epoch: u64,
    /// The Debian packages in the image.
    pub(crate) packages: &'a [Package],
    /// The output of `cargo tree --prefix none --edges normal --format '{p}|{l}'` for the agent.
    pub(crate) crates: &'a str,
    /// The text of the web page's `package-lock.json`.
    pub(crate) npm: &'a str,
    /// Whether the image has the operator's own additions.
    pub(crate) has_site: bool,
}

/// A Debian package that is installed in the image.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Package {
    /// Name of the package, without the architecture.
    pub(crate) name: String,
    /// Version of the package.
    pub(crate) version: String,
    /// Architecture of the package: `amd64` or `all`.
    pub(crate) arch: String,
    /// Name of the source package. Scanners use it to find security advisories.
    pub(crate) source: String,
    /// The number of the release of Debian in whose root it is installed.
    pub(crate) debian: u8,
}

/// Reads the packages that are installed in a root, sorted by name.
pub(crate) fn installed(root: &Path, debian: Debian) -> Result<Vec<Package>> {
    let path = root.join("var/lib/dpkg/status");
    let status =
        fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    Ok(packages(&status, debian))
}

/// Returns the installed packages in a dpkg status file, sorted by name.
pub(crate) fn packages(status: &str, debian: Debian) -> Vec<Package> {
    let mut packages: Vec<_> = status.split("\n\n").filter_map(|it| package(it, debian)).collect();
    packages.sort();
    packages
}

fn package(paragraph: &str, debian: Debian) -> Option<Package> {
    let field = |name: &str| {
        let line = paragraph.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        line.map(str::trim)
    };
    if field("Status")? != "install ok installed" {
        return None;
    }
    let name = field("Package")?;
    // `Source: name (version)` has a version only if it differs from the version of the package.
    let source = field("Source").and_then(|text| text.split(' ').next()).unwrap_or(name);
    Some(Package {
        name: name.into(),
        version: field("Version")?.into(),
        arch: field("Architecture")?.into(),
        source: source.into(),
        debian: debian.number(),
    })
}

/// Formats the package list: name, version and architecture, one package per line. Those from the root of another
/// release have names such as `debian13/ceph-mon`.
pub(crate) fn package_list(packages: &[Package], debian: Debian) -> String {
    let mut list = String::new();
    for package in packages {
        if package.debian != debian.number() {
            list.extend(["debian", &package.debian.to_string(), "/"]);
        }
        list.extend([&package.name, " ", &package.version, " ", &package.arch, "\n"]);
    }
    list
}

/// Formats the SBOM as SPDX 2.3 JSON (<https://spdx.github.io/spdx-spec/v2.3/>).
pub(crate) fn spdx(inputs: &Inputs<'_>) -> String {
    let Inputs { name, version, epoch, packages, crates, npm, has_site } = inputs;
    let mut parts: Vec<Value> = packages.iter().map(debian_part).collect();
    let mut crates: Vec<_> = crates.lines().filter_map(crate_part).collect();
    crates.sort_by_key(|part| part["SPDXID"].to_string());
    crates.dedup();
    parts.extend(crates);
    let lockfile: Value = serde_json::from_str(npm).unwrap_or_default();
    parts.extend(lockfile["packages"].as_object().into_iter().flatten().filter_map(npm_part));
    let relationships: Vec<Value> = std::iter::once(relationship("DOCUMENT", "DESCRIBES", "image"))
        .chain(parts.iter().filter_map(|p| Some(contains(p["SPDXID"].as_str()?))))
        .collect();
    parts.insert(0, image_part(name, version, *has_site));
    let created = utc::format(*epoch);
    let document = json!({
        "spdxVersion": "SPDX-2.3",
        "dataLicense": "CC0-1.0",
        "SPDXID": "SPDXRef-DOCUMENT",
        "name": format!("{name}_{version}"),
        "documentNamespace": format!("urn:trilith:sbom:{name}:{version}:{epoch}"),
        "creationInfo": { "created": created.clone(), "creators": ["Tool: trilith"] },
        "packages": parts,
        "relationships": relationships,
    });
    format!("{document:#}\n")
}

fn relationship(from: &str, kind: &str, to: &str) -> Value {
    json!({
        "spdxElementId": format!("SPDXRef-{from}"),
        "relationshipType": kind,
        "relatedSpdxElement": format!("SPDXRef-{to}"),
    })
}

fn contains(spdx_id: &str) -> Value {
    relationship("image", "CONTAINS", spdx_id.trim_start_matches("SPDXRef-"))
}

fn image_part(name: &str, version: &str, has_site: bool) -> Value {
    json!({
        "SPDXID": "SPDXRef-image",
        "name": name,
        "versionInfo": version,
        "primaryPackagePurpose": "OPERATING_SYSTEM",
        "comment": SITE[usize::from(has_site)],
        "downloadLocation": "NOASSERTION",
        "filesAnalyzed": false,
    })
}

fn debian_part(package: &Package) -> Value {
    let Package { name, version, arch, source, debian } = package;
    let purl = format!(
        "pkg:deb/debian/{}@{}?arch={arch}&distro=debian-{debian}",
        purl(name),
        purl(version)
    );
    // A package can be in the image twice, from two releases.
    let kind =
        if *debian == Debian::Trixie.number() { "deb".into() } else { format!("deb{debian}") };
    json!({
        "SPDXID": spdx_id(&kind, name, arch),
        "name": name,
        "versionInfo": version,
        "supplier": "Organization: Debian",
        "sourceInfo": format!("built from the Debian source package {source}"),
        "downloadLocation": "NOASSERTION",
        "filesAnalyzed": false,
        "externalRefs": [reference(&purl)],
    })
}

/// Parses a line of `cargo tree`: `name v1.2.3[ (path or "proc-macro")]|licence`, with ` (*)` at the end of repeated
/// ones.
fn crate_part(line: &str) -> Option<Value> {
    let (package, licence) = line.split_once('|')?;
    let mut words = package.split(' ');
    let (name, version) = (words.next()?, words.next()?.strip_prefix('v')?);
    let licence = licence.trim_end_matches(" (*)").replace('/', " OR ");
    Some(json!({
        "SPDXID": spdx_id("cargo", name, version),
        "name": name,
        "versionInfo": version,
        "licenseDeclared": if licence.is_empty() { "NOASSERTION" } else { licence.as_str() },
        "downloadLocation": "NOASSERTION",
        "filesAnalyzed": false,
        "externalRefs": [reference(&format!("pkg:cargo/{}@{}", purl(name), purl(version)))],
    }))
}

/// Describes a package of an npm lockfile; `None`: it is a tool or has only types, so it is not in the image.
fn npm_part((path, package): (&String, &Value)) -> Option<Value> {
    let name = path.rsplit_once("node_modules/")?.1;
    let version = package["version"].as_str()?;
    (package["dev"] != true && !name.starts_with("@types/")).then(|| {
        json!({
            "SPDXID": spdx_id("npm", name, version),
            "name": name,
            "versionInfo": version,
            "licenseDeclared": package["license"].as_str().unwrap_or("NOASSERTION"),
            "downloadLocation": "NOASSERTION",
            "filesAnalyzed": false,
            "externalRefs": [reference(&format!("pkg:npm/{}@{}", name.replace('@', "%40"), purl(version)))],
        })
    })
}

fn reference(purl: &str) -> Value {
    json!({
        "referenceCategory": "PACKAGE-MANAGER",
        "referenceType": "purl",
        "referenceLocator": purl,
    })
}

/// Creates an SPDX identifier, which may contain only letters, digits, `.` and `-` (SPDX 2.3, 7.2).
fn spdx_id(kind: &str, name: &str, rest: &str) -> String {
    let allowed = |c: char| c.is_ascii_alphanumeric() || c == '.' || c == '-';
    let text = format!("{kind}-{name}-{rest}");
    let text: String = text.chars().map(|c| if allowed(c) { c } else { '-' }).collect();
    format!("SPDXRef-{text}")
}

/// Percent-encodes a name or version for a package URL, as its specification demands.
fn purl(text: &str) -> String {
    let mut url = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'.' | b'-' | b'_' | b'~' => {
                url.push(byte.into());
            }
            // Writing to a `String` cannot fail.
            _ => _ = write!(url, "%{byte:02X}"),
        }
    }
    url
}

#[cfg(test)]
mod tests;
