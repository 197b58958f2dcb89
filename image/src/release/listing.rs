//! Selects the files of a folder of releases that the coordinators need to serve one release.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use tough::schema::Target;
use trilith_lifecycle::release::{Manifest, Part};
use trilith_lifecycle::update::source::{File, Listing, TIMESTAMP};
use trilith_types::names::{Sha256, hex};
use trilith_types::version::Version;

use super::repository::DESCRIPTIONS;
use super::{channel, files};

/// Lists the metadata, all manifests and the downloads of a release, after verifying the signatures. Chunks are left out: they
/// are as large as the whole files, and save nothing on the cluster's own network. The descriptions of this release and of
/// the `running` ones are added, for the recovery of a lost folder.
pub(crate) fn listing(
    folder: &Path,
    trust: &Sha256,
    version: &Version,
    running: &[&Version],
) -> Result<Listing> {
    let signed = channel::read_folder(folder, trust)?;
    let all = &signed.targets().signed.targets;
    let targets: BTreeMap<_, _> = all.iter().map(|(name, it)| (name.raw(), it)).collect();
    let lacks = || {
        format!("{} does not have {version}: publish it with `trilith release`", folder.display())
    };
    let name = Manifest::target(version);
    let (path, _) = entry(&name, targets.get(name.as_str()).with_context(lacks)?)?;
    let text =
        fs::read_to_string(folder.join(&path)).with_context(|| format!("cannot read {path}"))?;
    let manifest = Manifest::parse(&text).with_context(|| format!("cannot parse {path}"))?;

    let mut files = BTreeMap::new();
    let manifests = targets.keys().copied().filter(|it| it.strip_suffix(".yaml").is_some());
    for name in manifests.chain(downloads(&manifest)) {
        let deleted = || format!("the images of {version} are deleted: name a newer version");
        files.extend([entry(name, targets.get(name).with_context(deleted)?)?]);
    }
    for release in running.iter().copied().chain([version]) {
        for name in DESCRIPTIONS.map(|end| format!("{}.{end}", release.label())) {
            files.extend(targets.get(name.as_str()).map(|it| entry(&name, it)).transpose()?);
        }
    }
    let roots =
        (1..=signed.root().signed.version.get()).map(|it| format!("metadata/{it}.root.json"));
    for path in roots.chain([
        format!("metadata/{}.targets.json", signed.targets().signed.version),
        format!("metadata/{}.snapshot.json", signed.snapshot().signed.version),
        TIMESTAMP.to_owned(),
    ]) {
        let (digest, size) = files::digest(&folder.join(&path))?;
        files.insert(path, File { sha256: hex(&digest).try_into()?, size });
    }
    for (path, file) in &files {
        let size = folder.join(path).metadata().map(|it| it.len()).ok();
        ensure!(
            size == Some(file.size),
            "{} is missing or incomplete",
            folder.join(path).display()
        );
    }
    let sent = jiff::Timestamp::now().as_second().cast_unsigned();
    Ok(Listing { version: signed.timestamp().signed.version.get(), sent, files })
}

/// The path and the content of a target.
fn entry(name: &str, target: &Target) -> Result<(String, File)> {
    let sha256 = Sha256::try_from(hex(&target.hashes.sha256))?;
    Ok((format!("targets/{sha256}.{name}"), File { sha256, size: target.length }))
}

/// The targets that an updater may download.
fn downloads(manifest: &Manifest) -> impl Iterator<Item = &str> {
    let parts: [&Part; 3] = [&manifest.uki, &manifest.root, &manifest.verity];
    let ways =
        parts.into_iter().flat_map(|it| it.deltas.iter().map(|it| &it.download).chain([&it.whole]));
    ways.chain([&manifest.loader]).chain(&manifest.root_signature).map(|it| it.target.as_str())
}
