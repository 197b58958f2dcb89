//! Builds the package layer: Debian with all packages of a node, pruned, as a folder. The image is built on top of it.
//! The layer is reused until the list of packages changes; it does not depend on the version or commit of the image.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};

use super::cross;
use super::debian::{Debian, JDK, JRE, OMITS, ZOOKEEPER};
use super::kernel::Kernel;
use super::key::Key;
use super::mkosi;
use super::other_ceph::{self, OtherCeph};
use super::place::{self, Place};
use super::sbom::{self, Package};
use super::site::Site;
use super::tools::{Tools, version_of};
use crate::exec;
use crate::progress::Progress;

/// The major version of ZooKeeper that Trilith is made for.
const ZOOKEEPER_MAJOR: &str = "3.9";

/// The package layer.
pub(crate) struct Packages {
    /// The release of Debian.
    pub(crate) debian: Debian,
    /// The archive of the kernel.
    pub(crate) kernel: Kernel,
    /// Ceph of the other release, which the image contains as well.
    pub(crate) other_ceph: OtherCeph,
    /// The root folder of the layer.
    pub(crate) root: PathBuf,
    /// Folder with the users and groups that exist before the first package is installed. The initrd gets the same
    /// ones.
    pub(crate) skeleton: PathBuf,
    /// The cache key of the layer. It is part of the keys of everything that is built on top.
    pub(crate) key: String,
    /// The prefix of this key, and of the keys of everything that is built on top.
    form: String,
}

/// The options for the package layer.
pub(crate) struct Wanted<'a> {
    /// The release of Debian.
    pub(crate) debian: Debian,
    /// The archive of the kernel.
    pub(crate) kernel: Kernel,
    /// The operator's own packages.
    pub(crate) site: Option<&'a Site>,
    /// Whether to leave out Debian's updates since its last point release.
    pub(crate) point_release: bool,
    /// Whether to look for newer packages in the archive.
    pub(crate) refresh: bool,
}

impl Wanted<'_> {
    /// Returns a prefix for cache keys. Layers with different prefixes are kept side by side.
    fn form(&self) -> String {
        let site = if self.site.is_some() { "site-" } else { "" };
        let point_release = if self.point_release { "point-" } else { "" };
        let kernel = if self.kernel == Kernel::Backports { "backports-" } else { "" };
        format!("{}{site}{point_release}{kernel}", self.debian.prefix())
    }
}

impl Packages {
    /// Returns the cache key of a result that is built on this layer.
    pub(crate) fn key_on_top(&self, key: Key) -> String {
        self.form.clone() + &key.finish()
    }

    /// Reads the packages of the layer, and those of the other Ceph.
    pub(crate) fn installed(&self) -> Result<Vec<Package>> {
        let mut all = sbom::installed(&self.root, self.debian)?;
        all.extend(sbom::installed(&self.other_ceph.root, self.other_ceph.debian)?);
        Ok(all)
    }
}

/// Builds the layer, or reuses the one of an earlier build.
pub(crate) fn make(
    place: &Place,
    progress: &Progress,
    tools: &Tools,
    wanted: &Wanted<'_>,
) -> Result<Packages> {
    let mut key = Key::new("packages 3").text(&tools.key).tree(&place.overlay("packages"))?;
    let debian = wanted.debian;
    key = key.tree(&place.overlay(&debian.own("packages")))?;
    key = key.tree(&place.of_architecture("packages"))?;
    if let Some(site) = wanted.site {
        key = key.tree(&site.folder().join("mkosi.conf"))?.tree(&site.users())?;
    }
    let kernel = wanted.kernel;
    if kernel == Kernel::Backports {
        key = key.text(&kernel.preferences(place.architecture));
    }
    let form = wanted.form();
    let key = form.clone() + &key.finish();
    let (root, skeleton) = (place.keyed("layer", &key), place.keyed("skeleton", &key));
    let other_ceph = other_ceph::make(place, progress, tools, wanted)?;
    let packages = Packages { debian, kernel, other_ceph, root, skeleton, key, form };
    if packages.root.exists() && !wanted.refresh {
        progress.kept("package layer");
    } else {
        install(place, progress, tools, wanted, &packages)?;
    }
    check_majors(&packages.installed()?)?;
    Ok(Packages { key: with_versions(&packages.key, &packages.root)?, ..packages })
}

/// Checks the major versions of the packages that can come from Debian's testing. Another one would change stored data unasked.
fn check_majors(installed: &[Package]) -> Result<()> {
    for Package { name, version, debian, .. } in installed {
        let major = match name.as_str() {
            "ceph-mon" if *debian == Debian::Forky.number() => Debian::Forky.ceph().to_string(),
            ZOOKEEPER => ZOOKEEPER_MAJOR.to_owned(),
            _ => continue,
        };
        ensure!(
            version.starts_with(&format!("{major}.")),
            "Debian's testing has moved to {name} {version}, and this Trilith is made for version {major}: build a newer \
             Trilith, or use --refresh with a --mirror that has an earlier state of testing"
        );
    }
    Ok(())
}

/// Adds the versions of a layer's packages to its key. `--refresh` replaces a layer under the same name, and everything
/// on top of it must then be built again.
fn with_versions(key: &str, root: &Path) -> Result<String> {
    Ok(Key::new("versions 1").text(key).tree(&root.join("var/lib/dpkg/status"))?.finish())
}

fn install(
    place: &Place,
    progress: &Progress,
    tools: &Tools,
    wanted: &Wanted<'_>,
    packages: &Packages,
) -> Result<()> {
    let Packages { debian, kernel, other_ceph: _, root, skeleton, key, form: _ } = packages;
    let site = wanted.site;
    progress.step("package layer: JRE and placeholder packages");
    make_skeleton(place, tools, site, skeleton)?;
    mkosi::limit_cache(place, *debian)?;
    let own = own_packages(place, tools, *debian)?;
    let minutes = if place.is_cross() { "forty" } else { "three" };
    progress.step(&format!("package layer: mkosi (about {minutes} minutes)"));
    mkosi::write_sources(place, tools, *debian, *kernel, wanted.point_release)?;
    let output = place.fresh("layer")?;
    let mut command = mkosi::command(place, tools, *debian, &place.overlay("packages"));
    command.arg("--skeleton-tree").arg(skeleton).arg("--package-directory").arg(&own);
    command.arg("--include").arg(place.of_architecture("packages/mkosi.conf"));
    let more = Some(place.overlay(&debian.own("packages/mkosi.conf"))).filter(|it| it.is_file());
    for config in more.into_iter().chain(site.and_then(Site::config)) {
        command.arg("--include").arg(config);
    }
    command.arg("--output-dir").arg(&output).args(["--output=layer", "--force", "build"]);
    exec::run(&mut command, &place.log("packages"), mkosi::SHOWN)?;
    place::remove(root)?;
    fs::rename(output.join("layer"), root).context("cannot put the package layer in place")?;
    place::remove(&output)?;
    place.forget_others("skeleton", key)?;
    place.forget_others("layer", key)
}

/// Creates a tree with all users and groups. mkosi copies it into the root before it installs the first package.
fn make_skeleton(place: &Place, tools: &Tools, site: Option<&Site>, to: &Path) -> Result<()> {
    let tree = place.fresh("skeleton")?;
    for file in ["passwd", "group"] {
        // `*` in the master file means that no password is valid; here the passwords are in `/etc/shadow`.
        let master = tools.root().join(format!("usr/share/base-passwd/{file}.master"));
        let text = fs::read_to_string(&master)
            .with_context(|| format!("cannot read {}", master.display()))?;
        place::write(&tree.join("etc").join(file), &text.replace(":*:", ":x:"))?;
    }
    let users = tree.join("usr/lib/sysusers.d");
    copy_files(&place.overlay("packages/users"), &users)?;
    if let Some(site) = site.filter(|site| site.users().is_dir()) {
        copy_files(&site.users(), &users)?;
    }
    let mut command = tools.command("systemd-sysusers");
    // The date of the last password change would otherwise be the date of the build. It is the second day of 1970,
    // because 0, the first day, means that the user has to change the password, and `su` would ask for a new one.
    command.env("SOURCE_DATE_EPOCH", "86400").arg("--root").arg(&tree);
    exec::run(&mut command, &place.log("users"), &[])?;
    for backup in ["passwd-", "group-", "shadow-", "gshadow-", ".pwd.lock"] {
        place::remove(&tree.join("etc").join(backup))?;
    }
    place::remove(to)?;
    fs::rename(&tree, to).context("cannot put the users in place")
}

fn copy_files(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from).with_context(|| format!("cannot read {}", from.display()))? {
        let entry = entry?;
        fs::copy(entry.path(), to.join(entry.file_name()))?;
    }
    Ok(())
}

/// Builds this repository's own packages: ZooKeeper's JRE, and an empty package that provides those that are left out.
fn own_packages(place: &Place, tools: &Tools, debian: Debian) -> Result<PathBuf> {
    let folder = place.fresh("own")?;
    let jre = folder.join(JRE);
    let modules = lines(&place.list(debian, "packages/jre-modules")?).join(",");
    let mut command = tools.command("jlink");
    command.arg("--add-modules").arg(&modules);
    command.args(["--strip-debug", "--no-header-files", "--no-man-pages", "--vm=server"]);
    if place.is_cross() {
        command.args(["--module-path", cross::JAVA_MODULES]);
    }
    let home = jre.join("usr/lib/jvm/trilith");
    fs::create_dir_all(jre.join("usr/lib/jvm"))?;
    exec::run(command.arg("--output").arg(&home), &place.log("jre"), &[])?;
    fs::create_dir_all(jre.join("usr/bin"))?;
    symlink("../lib/jvm/trilith/bin/java", jre.join("usr/bin/java"))?;
    let provides = "default-jre, default-jre-headless, java-runtime-headless";
    pack(
        place,
        tools,
        (&jre, &version_of(tools, JDK)?),
        provides,
        "Java for ZooKeeper, nothing else",
    )?;
    let omits = lines(&place.list(debian, "packages/omits")?);
    let omits = omits.iter().map(|line| omit(line)).collect::<Result<Vec<_>>>()?.join(", ");
    pack(place, tools, (&folder.join(OMITS), "1"), &omits, "Packages that nodes do without")?;
    Ok(folder)
}

/// Converts a line `NAME VERSION REASON…` to an entry of the field `Provides` of the empty package.
fn omit(line: &str) -> Result<String> {
    match line.split_whitespace().collect::<Vec<_>>()[..] {
        [name, version, _, ..] => Ok(format!("{name} (= {version})")),
        _ => bail!("overlays/packages/omits: a line needs name, version and reason: {line}"),
    }
}

/// The lines of a list, without empty lines and comments.
fn lines(text: &str) -> Vec<String> {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    lines.filter(|line| !line.starts_with('#')).map(str::to_owned).collect()
}

/// Builds a Debian package from a tree, beside the tree.
fn pack(
    place: &Place,
    tools: &Tools,
    (tree, version): (&Path, &str),
    provides: &str,
    what: &str,
) -> Result<()> {
    let name = tree
        .file_name()
        .and_then(|name| name.to_str())
        .context("the folder of a package has no name")?;
    let architecture = place.architecture;
    let control = format!(
        "Package: {name}\nVersion: {version}\nArchitecture: {architecture}\nSection: misc\nPriority: optional\n\
         Maintainer: Trilith\nProvides: {provides}\nDescription: {what}\n"
    );
    place::write(&tree.join("DEBIAN/control"), &control)?;
    let mut command = tools.command("dpkg-deb");
    // The fixed time makes the package reproducible. mkosi unpacks it at once, so compression would gain nothing.
    command.env("SOURCE_DATE_EPOCH", "0").args(["--root-owner-group", "-Znone", "--build"]);
    command.arg(tree).arg(tree.with_extension("deb"));
    exec::run(&mut command, &place.log(name), &[])?;
    place::remove(tree)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refreshed_layer_has_another_key_only_if_a_package_has_changed() {
        let root = tempfile::tempdir().unwrap();
        let key = |version: &str| {
            let status = format!("Package: systemd\nVersion: {version}\n");
            place::write(&root.path().join("var/lib/dpkg/status"), &status).unwrap();
            with_versions("layer", root.path()).unwrap()
        };
        assert_eq!(key("257.8-1"), key("257.8-1"));
        assert_ne!(key("257.8-1"), key("257.9-1"));
    }

    #[test]
    fn another_major_version_in_testing_stops_the_build() {
        let check = |name: &str, version: &str, debian| {
            let status = format!(
                "Package: {name}\nStatus: install ok installed\nVersion: {version}\nArchitecture: all\n"
            );
            check_majors(&sbom::packages(&status, debian))
        };
        assert!(check("ceph-mon", "18.2.7+ds-1", Debian::Trixie).is_ok());
        assert!(check("ceph-mon", "20.2.4+ds-2", Debian::Forky).is_ok());
        assert!(check("zookeeper", "3.9.6-2", Debian::Trixie).is_ok());
        let refusal = check("ceph-mon", "21.2.0-1", Debian::Forky).unwrap_err().to_string();
        assert!(refusal.contains("has moved to ceph-mon 21.2.0-1"), "{refusal}");
        assert!(check("zookeeper", "3.10.0-1", Debian::Trixie).is_err());
    }

    #[test]
    fn an_omitted_package_needs_a_version_and_a_reason() {
        assert_eq!(omit("libllvm19  1:19.99  the JIT").unwrap(), "libllvm19 (= 1:19.99)");
        assert!(omit("libllvm19 1:19.99").is_err());
    }
}
