//! Checks that the image has the firmware of every shipped kernel module. Exceptions are in a list, each with its
//! reason.

use std::collections::{BTreeMap, BTreeSet};

/// A firmware file that a module may request and that is not in the image.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Missing {
    /// The path below `/usr/lib/firmware`, as the module names it.
    pub(crate) firmware: String,
    /// The modules that name this file.
    pub(crate) modules: Vec<String>,
}

/// The result of the check: missing firmware, and waivers that are no longer needed.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Report {
    /// Firmware that a module names and that is neither in the image nor waived.
    pub(crate) missing: Vec<Missing>,
    /// Lines of the waiver file that match nothing. They are errors as well, so that the list stays current.
    pub(crate) unused_waivers: Vec<String>,
}

/// A line of the waiver file: `module-or-firmware-pattern  # reason`.
struct Waiver<'a> {
    pattern: &'a str,
    line: &'a str,
}

/// Compares the firmware that modules may request with the files in the image.
///
/// `wanted` has the pairs of module and firmware that `modinfo -F firmware` prints for each shipped module, `files` the
/// paths below `/usr/lib/firmware`, and `waivers` the text of the waiver file. Each of its lines has a pattern, matched
/// against `module:firmware`, in which `*` stands for any text, and a reason after `#`.
///
/// # Errors
/// A waiver has no reason.
pub(crate) fn check(
    wanted: &[(String, String)],
    files: &BTreeSet<String>,
    waivers: &str,
) -> Result<Report, String> {
    let waivers = parse_waivers(waivers)?;
    let mut used = vec![false; waivers.len()];
    let mut missing: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (module, firmware) in wanted.iter().filter(|(_, firmware)| !is_present(firmware, files)) {
        let asked = format!("{module}:{firmware}");
        match waivers.iter().position(|waiver| matches(waiver.pattern, &asked)) {
            Some(i) => used[i] = true,
            None => missing.entry(firmware).or_default().push(module.clone()),
        }
    }
    let unused = waivers.iter().zip(used).filter(|(_, used)| !used).map(|(w, _)| w.line.into());
    Ok(Report {
        missing: missing
            .into_iter()
            .map(|(f, modules)| Missing { firmware: f.into(), modules })
            .collect(),
        unused_waivers: unused.collect(),
    })
}

fn parse_waivers(text: &str) -> Result<Vec<Waiver<'_>>, String> {
    let lines = text.lines().filter(|line| !line.trim().is_empty() && !line.starts_with('#'));
    lines
        .map(|line| match line.split_once('#') {
            Some((pattern, reason)) if !reason.trim().is_empty() => {
                Ok(Waiver { pattern: pattern.trim(), line })
            }
            _ => Err(format!(
                "overlays/firmware-waivers: {line:?} gives no reason: write '{line}  # REASON'"
            )),
        })
        .collect()
}

/// Whether the image has a firmware file. The kernel loads files uncompressed or compressed
/// (`CONFIG_FW_LOADER_COMPRESS`). A module may name a pattern instead of a file.
pub(super) fn is_present(firmware: &str, files: &BTreeSet<String>) -> bool {
    let forms = ["", ".zst", ".xz"].map(|ending| format!("{firmware}{ending}"));
    if firmware.contains('*') {
        return files.iter().any(|file| forms.iter().any(|form| matches(form, file)));
    }
    forms.iter().any(|form| files.contains(form))
}

/// Whether `text` matches `pattern`, in which `*` stands for any text.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == text };
    let Some(text) = text.strip_prefix(start) else { return false };
    text.char_indices().map(|(i, _)| i).chain([text.len()]).any(|i| matches(rest, &text[i..]))
}

#[cfg(test)]
mod tests;
