//! Builds the archives of the initrd: its system, the agent's programs, and the kernel modules.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};

use super::agent::Agent;
use super::key::Key;
use super::mkosi;
use super::packages::Packages;
use super::place::{self, Place};
use super::site::Site;
use super::tools::Tools;
use crate::exec;
use crate::progress::Progress;

/// Builds the initrd, or reuses the one of an earlier build. It is rebuilt with the package layer, so that both contain
/// the same versions of their programs.
pub(crate) fn make(
    place: &Place,
    progress: &Progress,
    tools: &Tools,
    packages: &Packages,
) -> Result<PathBuf> {
    let key = Key::new("initrd 1").text(&packages.key);
    let key = key.tree(&place.overlay("initrd"))?.tree(&place.overlay("both"))?;
    let key = packages.key_on_top(key);
    let path = place.keyed("initrd", &key);
    if path.exists() {
        progress.kept("initrd");
        return Ok(path);
    }
    let time = if place.is_cross() { "ten minutes" } else { "a minute" };
    progress.step(&format!("initrd: mkosi (about {time})"));
    let output = place.fresh("initrd")?;
    let mut command = mkosi::command(place, tools, packages.debian, &place.overlay("initrd"));
    command.arg("--skeleton-tree").arg(&packages.skeleton);
    let more = place.overlay(&packages.debian.own("packages/systemd.conf"));
    if more.is_file() {
        command.arg("--include").arg(more);
    }
    // Use the same package index as the package layer.
    command.args(["--cache-only=metadata", "--output=initrd", "--output-dir"]).arg(&output);
    exec::run(command.args(["--force", "build"]), &place.log("initrd"), mkosi::SHOWN)?;
    fs::rename(output.join("initrd.cpio.zst"), &path).context("cannot put the initrd in place")?;
    place::remove(&output)?;
    place.forget_others("initrd", &key)?;
    Ok(path)
}

/// Packs the agent's programs for the initrd into a further archive, which the kernel unpacks over the first. They
/// change often, and building the first archive takes a minute. The same programs give the same bytes. The level of
/// compression is that of `CompressLevel=` in `mkosi.conf`, which nodes repeat when they apply a delta.
pub(crate) fn programs(place: &Place, tools: &Tools, agent: &Agent) -> Result<PathBuf> {
    let archive = place.kept.join("initrd-programs.cpio.zst");
    let script = "cd \"$1\" && find . -exec touch --no-dereference --date @0 {} + && find . | LC_ALL=C sort |
        cpio --quiet --create --format=newc --reproducible --owner=+0:+0 | zstd -q -8 -T0 > \"$2\"";
    let mut command = tools.command("bash");
    command.args(["-o", "pipefail", "-euc", script, "bash"]).arg(&agent.initrd).arg(&archive);
    exec::run(&mut command, &place.log("initrd-programs"), &[])?;
    Ok(archive)
}

/// Packs the kernel modules of the initrd, or reuses those of an earlier build. Returns the folder with the output of `overlays/drivers`.
pub(crate) fn drivers(
    place: &Place,
    tools: &Tools,
    packages: &Packages,
    site: Option<&Site>,
) -> Result<PathBuf> {
    let rootfs = site.and_then(Site::rootfs);
    let mut key = Key::new("drivers 1").text(&packages.key).tree(&place.overlay("drivers"))?;
    if let Some(rootfs) = &rootfs {
        key = key.tree(rootfs)?;
    }
    let key = packages.key_on_top(key);
    let path = place.keyed("drivers", &key);
    if path.exists() {
        return Ok(path);
    }
    let output = place.fresh("drivers")?;
    let mut command = tools.command("bash");
    command.arg(place.overlay("drivers")).arg(&packages.root).arg(&output);
    exec::run(command.args(rootfs), &place.log("drivers"), &[])?;
    fs::rename(output, &path).context("cannot put the kernel modules in place")?;
    place.forget_others("drivers", &key)?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use trilith_golden::repository;

    /// Runs the script `$0` on a layer with two drivers, and prints the archive of disks. The programs of the tools tree
    /// are replaced: no module has dependencies, and an archive is a list of files with their contents.
    const PACK: &str = r#"
        put() { mkdir -p "$(dirname "$1")"; echo "${1%%/*}" > "$1"; }
        kernel=usr/lib/modules/6/kernel
        put layer/$kernel/drivers/ata/ahci.ko
        put layer/$kernel/drivers/net/ethernet/igb.ko
        put layer/usr/lib/modules/6/modules.dep
        put site/$kernel/drivers/ata/ahci.ko
        put site/etc/modprobe.d/a.conf
        put site/usr/lib/modprobe.d/b.conf
        put site/etc/motd
        mkdir bin output
        ln -s /bin/true bin/modinfo
        cpio() { xargs grep --directories=skip --with-filename ''; }
        zstd() { cat; }
        export -f cpio zstd
        PATH=$PWD/bin:$PATH bash "$0" "$PWD/layer" "$PWD/output" "$PWD/site"
        cat output/disks.cpio.zst"#;

    #[test]
    fn the_initrd_has_the_modules_of_a_site_and_their_settings() {
        let folder = tempfile::tempdir().unwrap();
        let mut command = Command::new("bash");
        command.args(["-euc", PACK]).arg(repository("overlays/drivers")).current_dir(folder.path());
        let output = command.output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let expected = [
            "etc/modprobe.d/a.conf:site",
            "usr/lib/modprobe.d/b.conf:site",
            "usr/lib/modules/6/kernel/drivers/ata/ahci.ko:site",
            "usr/lib/modules/6/modules.dep:layer",
        ];
        assert_eq!(String::from_utf8_lossy(&output.stdout).lines().collect::<Vec<_>>(), expected);
    }
}
