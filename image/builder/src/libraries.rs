//! Checks that every program and library of the image finds the shared libraries that it needs.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};
use object::Endianness;
use object::elf::{DT_NEEDED, DT_RPATH, DT_RUNPATH, FileHeader64};
use object::read::elf::{Dyn as _, FileHeader as _};

use super::check::files_below;

/// The default search path of the dynamic linker (ld.so(8) and Debian's `/etc/ld.so.conf.d`).
const LINKER_PATH: &[&str] =
    &["usr/lib/x86_64-linux-gnu", "usr/lib/aarch64-linux-gnu", "usr/lib", "usr/lib64"];

/// The dynamic section of an ELF file.
#[derive(Debug, Default)]
struct Dynamic {
    needed: Vec<String>,
    /// RPATH and RUNPATH; `$ORIGIN` stands for the folder of the file.
    paths: Vec<String>,
}

/// Checks all ELF files below the roots, which are laid over one another. Returns one problem for each missing library.
///
/// `waivers` has one exception per line: the path of the file below the root, which may end in `*` for any text, and
/// the reason after `#`.
///
/// # Errors
/// A file cannot be read, or a waiver has no reason.
pub(crate) fn check(roots: &[&Path], waivers: &str) -> Result<Vec<String>> {
    let waivers = parse_waivers(waivers)?;
    let mut names = BTreeSet::new();
    let mut files = BTreeMap::new();
    for root in roots {
        for name in files_below(root)? {
            if name.starts_with("usr/") {
                files.insert(name.clone(), root.join(&name));
            }
            names.insert(name);
        }
    }
    let mut faults = Vec::new();
    for (name, path) in files.iter().filter(|(name, _)| !is_waived(name, &waivers)) {
        // Symbolic links are skipped: their targets are checked.
        if path.is_symlink() {
            continue;
        }
        let bytes = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        let Some(dynamic) = dynamic(&bytes) else { continue };
        for library in dynamic.needed.iter().filter(|l| !is_found(name, l, &dynamic, &names)) {
            faults.push(format!("/{name} needs {library}, which is not in the image"));
        }
    }
    Ok(faults)
}

fn parse_waivers(text: &str) -> Result<Vec<&str>> {
    let lines = text.lines().map(str::trim);
    lines
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(|line| match line.split_once('#') {
            Some((path, reason)) if !reason.trim().is_empty() => Ok(path.trim()),
            _ => bail!("overlays/library-waivers: this line has no reason after '#': {line}"),
        })
        .collect()
}

fn is_waived(name: &str, waivers: &[&str]) -> bool {
    waivers.iter().any(|waiver| match waiver.strip_suffix('*') {
        Some(start) => name.starts_with(start),
        None => name == *waiver,
    })
}

fn is_found(name: &str, library: &str, dynamic: &Dynamic, names: &BTreeSet<String>) -> bool {
    let origin = name.rsplit_once('/').map_or("", |(folder, _)| folder);
    let own = dynamic.paths.iter().map(|path| {
        let path = path.replace("$ORIGIN", origin).replace("${ORIGIN}", origin);
        normalize(&path)
    });
    let linker = LINKER_PATH.iter().map(|path| (*path).to_owned());
    // The file's own folder counts as well: a program that loads a plugin from there also loads its private libraries.
    let mut folders = own.chain(linker).chain([origin.to_owned()]);
    folders.any(|folder| names.contains(&format!("{folder}/{library}")))
}

/// Normalizes a path below the root: without `.`, `..` and the leading slash, and with /lib as the symbolic link that
/// it is.
fn normalize(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    match parts.first() {
        Some(&("lib" | "lib64" | "bin" | "sbin")) => format!("usr/{}", parts.join("/")),
        _ => parts.join("/"),
    }
}

/// Reads the dynamic section. Returns `None` if the file is not a 64-bit ELF file or needs no libraries.
fn dynamic(bytes: &[u8]) -> Option<Dynamic> {
    let header = FileHeader64::<Endianness>::parse(bytes).ok()?;
    let endian = header.endian().ok()?;
    let sections = header.sections(endian, bytes).ok()?;
    let (entries, strings) = sections.dynamic(endian, bytes).ok()??;
    let strings = sections.strings(endian, bytes, strings).ok()?;
    let mut dynamic = Dynamic::default();
    for entry in entries {
        let text =
            || Some(String::from_utf8_lossy(entry.string(endian, strings).ok()?).into_owned());
        match entry.d_tag(endian) {
            DT_NEEDED => dynamic.needed.extend(text()),
            DT_RPATH | DT_RUNPATH => {
                dynamic.paths.extend(text()?.split(':').map(str::to_owned));
            }
            _ => {}
        }
    }
    Some(dynamic)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_test_program_needs_the_c_library() {
        let me = fs::read(std::env::current_exe().unwrap()).unwrap();
        let dynamic = dynamic(&me).unwrap();
        assert!(dynamic.needed.iter().any(|name| name == "libc.so.6"), "{dynamic:?}");
        assert!(super::dynamic(b"#!/bin/sh\n").is_none());
    }

    #[test]
    fn libraries_are_found_by_linker_path_rpath_and_own_folder() {
        let names = ["usr/lib/x86_64-linux-gnu/a.so", "usr/lib/x/b.so", "usr/libexec/y/c.so"];
        let names: BTreeSet<_> = names.iter().map(|name| (*name).to_owned()).collect();
        let dynamic = Dynamic { needed: vec![], paths: vec!["$ORIGIN/../lib/x".into()] };
        let found = |library| is_found("usr/bin/p", library, &dynamic, &names);
        assert!(found("a.so") && found("b.so") && !found("c.so"));
        assert!(is_found("usr/libexec/y/p", "c.so", &Dynamic::default(), &names));
    }

    #[test]
    fn paths_are_normalized_relative_to_the_root() {
        assert_eq!(normalize("/lib/x86_64-linux-gnu"), "usr/lib/x86_64-linux-gnu");
        assert_eq!(normalize("usr/bin/../lib/./x"), "usr/lib/x");
    }

    #[test]
    fn a_waiver_needs_a_reason() {
        assert!(is_waived("usr/lib/a/b", &parse_waivers("usr/lib/a/* # why").unwrap()));
        assert!(parse_waivers("usr/lib/a").is_err());
    }
}
