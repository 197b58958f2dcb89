//! Checks that every kernel module in the finished UKI has its dependencies, soft dependencies and firmware there. A
//! driver that lacks one in the initrd fails, and is not tried again in the root.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use object::read::pe::PeFile64;
use object::{Object as _, ObjectSection as _};
use zstd::zstd_safe::find_frame_compressed_size;

use super::check::{Module, files_below};
use super::firmware::is_present;
use super::tools::Tools;
use crate::exit::Exit;

/// The first bytes of an entry in a cpio archive (the kernel's `early-userspace/buffer-format.rst`).
const MAGIC: &[u8] = b"070701";
/// The size of an entry's header: the magic, and 13 numbers of eight hexadecimal digits.
const HEADER: usize = 110;

/// Check the drivers in a UKI, as a build does.
#[derive(Debug, clap::Args)]
pub struct CheckUki {
    /// UKI of a build
    #[arg(value_name = "FILE")]
    uki: PathBuf,
    /// Package layer that the UKI was made from
    #[arg(long, value_name = "DIR")]
    layer: PathBuf,
    /// Tools tree [default: target/tools]
    #[arg(long, value_name = "DIR")]
    tools: Option<PathBuf>,
}

/// Runs the check without a build.
///
/// # Errors
/// The UKI cannot be read or is not complete, or the layer or the tools tree is missing.
pub fn check_uki(options: &CheckUki) -> Result<Exit> {
    let layer = options.layer.canonicalize();
    let layer = layer.with_context(|| format!("cannot read {}", options.layer.display()))?;
    let tools = Tools::existing(options.tools.as_deref(), &layer)?;
    check(&tools, &layer, &options.uki).map(|()| Exit::Ok)
}

/// Compares the initrd in a UKI with the package layer that it was made from.
///
/// # Errors
/// The UKI cannot be read, or a module in it lacks something that the layer has.
pub(super) fn check(tools: &Tools, layer: &Path, uki: &Path) -> Result<()> {
    let files =
        files(uki).with_context(|| format!("cannot read the initrd in {}", uki.display()))?;
    let firmware = files_below(&layer.join("usr/lib/firmware"))?;
    let faults = faults(&Module::all(tools, layer)?, &firmware, &files);
    ensure!(
        faults.is_empty(),
        "the initrd in the UKI is not complete; correct overlays/drivers:\n  {}",
        faults.join("\n  ")
    );
    Ok(())
}

/// The paths in the initrd of a UKI.
fn files(uki: &Path) -> Result<BTreeSet<String>> {
    let bytes = fs::read(uki)?;
    let program = PeFile64::parse(&*bytes)?;
    let initrd = program.section_by_name(".initrd").context("there is none")?;
    let mut files = BTreeSet::new();
    list(initrd.data()?, &mut files)?;
    Ok(files)
}

/// Collects the paths in a series of cpio archives, which may be compressed and padded with zeros.
fn list(mut rest: &[u8], files: &mut BTreeSet<String>) -> Result<()> {
    while let Some(start) = rest.iter().position(|byte| *byte != 0) {
        rest = &rest[start..];
        let size = if rest.starts_with(MAGIC) {
            let (name, size) = entry(rest).context("an archive is damaged")?;
            files.insert(name);
            size
        } else {
            let size = find_frame_compressed_size(rest).ok().context("it is not cpio or zstd")?;
            list(&zstd::decode_all(&rest[..size])?, files)?;
            size
        };
        rest = rest.get(size..).context("an archive is cut off")?;
    }
    Ok(())
}

/// The path in the first entry of an archive, and the size of the entry in bytes.
fn entry(archive: &[u8]) -> Option<(String, usize)> {
    let number = |index: usize| {
        let digits = archive.get(MAGIC.len() + 8 * index..)?.get(..8)?;
        usize::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
    };
    let (content, name_end) = (number(6)?, HEADER + number(11)?);
    let name = String::from_utf8_lossy(archive.get(HEADER..name_end - 1)?);
    Some((name.trim_start_matches("./").to_owned(), name_end.next_multiple_of(4) + content))
}

/// Lists what the modules among the `files` of an initrd lack, of the `modules` and the `firmware` of the layer.
fn faults(
    modules: &[Module],
    firmware: &BTreeSet<String>,
    files: &BTreeSet<String>,
) -> Vec<String> {
    let name =
        |file: &String| Some(file.strip_suffix(".ko")?.rsplit('/').next()?.replace('-', "_"));
    let packed: BTreeSet<String> = files.iter().filter_map(name).collect();
    if packed.is_empty() {
        return vec!["it has no kernel modules".into()];
    }
    let packed_firmware = files.iter().filter_map(|file| file.strip_prefix("usr/lib/firmware/"));
    let packed_firmware: BTreeSet<String> = packed_firmware.map(str::to_owned).collect();
    let is_lost =
        |file: &&String| is_present(file, firmware) && !is_present(file, &packed_firmware);
    let mut faults = Vec::new();
    for module in modules.iter().filter(|module| packed.contains(&module.name)) {
        let user = &module.name;
        let hard = module.depends.iter().map(|name| ("dependency", name));
        let soft = module.soft.iter().flat_map(|name| providers(modules, name));
        let needed = hard.chain(soft.map(|name| ("soft dependency", name)));
        let lost = needed.filter(|(_, name)| !packed.contains(*name));
        faults.extend(lost.map(|(kind, name)| format!("{user} lacks its {kind} {name}")));
        let lost = module.firmware.iter().filter(is_lost);
        faults.extend(lost.map(|file| format!("{user} lacks its firmware {file}")));
    }
    faults
}

/// The modules that `modprobe` loads for a name or an alias. There are none if the kernel has it built in, or lacks it.
fn providers<'a>(modules: &'a [Module], name: &str) -> Vec<&'a String> {
    if let Some(module) = modules.iter().find(|module| module.name == name) {
        return vec![&module.name];
    }
    let found = modules.iter().filter(|module| module.aliases.iter().any(|alias| alias == name));
    found.map(|module| &module.name).collect()
}

#[cfg(test)]
mod tests {
    use super::super::check::parse_modinfo;
    use super::*;

    const LAYER: &str = "filename: /m/r8169.ko\0depends=libphy\0softdep=pre: realtek built-in crypto-crc\0\
                         firmware=rtl/a.fw\0firmware=rtl/waived.fw\0filename: /m/libphy.ko\0\
                         filename: /m/realtek.ko\0filename: /m/crc-fast.ko\0alias=crypto-crc\0";

    fn set(names: &[&str]) -> BTreeSet<String> {
        names.iter().copied().map(str::to_owned).collect()
    }

    fn lacking(files: &[&str]) -> Vec<String> {
        faults(&parse_modinfo(LAYER), &set(&["rtl/a.fw"]), &set(files))
    }

    fn archive(name: &str, content: &str) -> Vec<u8> {
        let (before, between) = ("0".repeat(48), "0".repeat(32));
        let (size, length) = (content.len(), name.len() + 1);
        let mut bytes =
            format!("070701{before}{size:08X}{between}{length:08X}00000000{name}\0").into_bytes();
        bytes.resize(bytes.len().next_multiple_of(4), 0);
        bytes.extend(content.bytes());
        bytes.resize(512, 0);
        bytes
    }

    #[test]
    fn a_driver_needs_all_that_the_layer_has_for_it() {
        let expected = [
            "r8169 lacks its dependency libphy",
            "r8169 lacks its soft dependency realtek",
            "r8169 lacks its soft dependency crc_fast",
            "r8169 lacks its firmware rtl/a.fw",
        ];
        assert_eq!(lacking(&["m/r8169.ko"]), expected);
        let firmware = "usr/lib/firmware/rtl/a.fw";
        let all = ["m/r8169.ko", "m/libphy.ko", "m/realtek.ko", "m/crc-fast.ko", firmware];
        assert_eq!(lacking(&all), [""; 0]);
        assert_eq!(lacking(&["init"]), ["it has no kernel modules"]);
    }

    #[test]
    fn plain_and_compressed_archives_are_listed() {
        let packed = |name: &str| zstd::encode_all(&archive(name, "070701")[..], 1).unwrap();
        let initrd = [packed("a"), vec![0; 3], archive("./usr/b", "x"), packed("cd")].concat();
        let mut files = BTreeSet::new();
        list(&initrd, &mut files).unwrap();
        assert_eq!(files, set(&["a", "usr/b", "cd"]));
        assert!(list(&initrd[..initrd.len() - 1], &mut files).is_err());
        assert!(list(MAGIC, &mut files).is_err());
    }
}
