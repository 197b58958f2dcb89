//! Adds the web page to the agent's tree. The host's npm downloads its libraries and checks them against the lockfile; no
//! code of theirs runs. The tools tree compresses the files, so that every host gets the same bytes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use super::key::Key;
use super::place::{self, Place};
use super::tools::Tools;
use crate::exec;
use crate::progress::Progress;

/// The folder of the page in the sources.
const SOURCE: &str = "agent/web";
const LOCKFILE: &str = "package-lock.json";

/// Writes the page below `tree`, and returns the text of its lockfile.
pub(super) fn install(
    place: &Place,
    progress: &Progress,
    tools: &Tools,
    tree: &Path,
) -> Result<String> {
    let source = place.top.join(SOURCE);
    let lockfile = fs::read_to_string(source.join(LOCKFILE));
    let lockfile = lockfile.with_context(|| format!("cannot read {SOURCE}/{LOCKFILE}"))?;
    let (libraries, page) =
        (libraries(place, progress, &lockfile)?, tree.join("usr/share/trilith/web"));
    place::remove(&page)?;
    let mut command = tools.command("bash");
    command.arg(source.join("assemble")).arg(libraries).arg(page);
    exec::run(&mut command, &place.log("web"), &[])?;
    Ok(lockfile)
}

/// Downloads the libraries, unless an earlier build has done so, and returns their folder.
fn libraries(place: &Place, progress: &Progress, lockfile: &str) -> Result<PathBuf> {
    let key = Key::new("npm 1").text(lockfile).finish();
    let folder = place.keyed("npm", &key);
    if !folder.exists() {
        progress.step("web page: npm ci");
        let new = place.fresh("npm")?;
        for name in [".npmrc", "package.json", LOCKFILE] {
            fs::copy(place.top.join(SOURCE).join(name), new.join(name))?;
        }
        let mut command = Command::new("npm");
        command.args(["ci", "--ignore-scripts", "--omit=dev"]).current_dir(&new);
        exec::run(&mut command, &place.log("npm"), &[]).context(
            "cannot download the libraries of the web page, which needs Node.js 26 with its npm",
        )?;
        fs::rename(&new, &folder).context("cannot put the libraries in place")?;
        place.forget_others("npm", &key)?;
    }
    Ok(folder.join("node_modules"))
}
