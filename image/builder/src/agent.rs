//! Builds the agent's programs in the tools tree, with the host's Rust toolchain and Debian 13's libraries.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use super::cross;
use super::modes;
use super::place::{self, Place};
use super::tools::Tools;
use super::web;
use crate::exec;
use crate::progress::Progress;

/// The agent's programs and their folders in the image. Only `trilithd` is in the `PATH`; the others are called by
/// services.
const PROGRAMS: [(&str, &str); 23] = [
    ("trilithd", "usr/bin"),
    ("trilith-rados", "usr/lib/trilith"),
    ("trilith-rbd", "usr/lib/trilith"),
    ("trilith-osd", "usr/lib/trilith"),
    ("trilith-console", "usr/lib/trilith"),
    ("trilith-tpm", "usr/lib/trilith"),
    ("trilith-install", "usr/lib/trilith"),
    ("trilith-mirror", "usr/lib/trilith"),
    ("trilith-boot-entries", "usr/lib/trilith"),
    ("trilith-health-check", "usr/lib/trilith"),
    ("trilith-update", "usr/lib/trilith"),
    ("trilith-versions", "usr/lib/trilith"),
    ("trilith-drain", "usr/lib/trilith"),
    ("trilith-share", "usr/lib/trilith"),
    ("trilith-controller", "usr/lib/trilith"),
    ("trilith-keeper", "usr/lib/trilith"),
    ("trilith-monitor", "usr/lib/trilith"),
    ("trilith-network", "usr/lib/trilith"),
    ("trilith-responder", "usr/lib/trilith"),
    ("trilith-backup", "usr/lib/trilith"),
    ("trilith-replica", "usr/lib/trilith"),
    ("trilith-gateway", "usr/lib/trilith"),
    ("trilith-api", "usr/lib/trilith"),
];

/// The crates that contain these programs.
const CRATES: [&str; 21] = [
    "trilith-agent",
    "trilith-api",
    "trilith-backup",
    "trilith-ceph",
    "trilith-console",
    "trilith-controller",
    "trilith-drain",
    "trilith-gateway",
    "trilith-health-check",
    "trilith-initrd",
    "trilith-installer",
    "trilith-keeper",
    "trilith-monitor",
    "trilith-netboot",
    "trilith-network",
    "trilith-osd",
    "trilith-replica",
    "trilith-responder",
    "trilith-tpm",
    "trilith-updater",
    "trilith-versions",
];

/// The agent's programs in the initrd, and their folders there.
const INITRD: [(&str, &str); 2] =
    [("trilith-initrd", "usr/lib/trilith"), ("trilith-netboot", "usr/lib/trilith")];

/// The result of the agent's build.
pub(crate) struct Agent {
    /// Folder tree with the programs of the initrd.
    pub(crate) initrd: PathBuf,
    /// Folder tree with the agent's programs, which is copied over the root.
    pub(crate) tree: PathBuf,
    /// The crates in these programs with their licences, as `cargo tree` prints them.
    pub(crate) crates: String,
    /// The lockfile of the web page, which is in the tree as well.
    pub(crate) npm: String,
}

/// The list of the agent's crates, beside its compiled programs.
const CRATE_LIST: &str = "crates.txt";

/// Compiles the agent, or takes the programs in the folder `compiled`.
pub(crate) fn build(
    place: &Place,
    progress: &Progress,
    tools: &mut Tools,
    compiled: Option<&Path>,
) -> Result<Agent> {
    let (folder, crates) = match compiled {
        Some(folder) => {
            progress.step(&format!("agent: programs from {}", folder.display()));
            let crates = match fs::read_to_string(folder.join(CRATE_LIST)) {
                Ok(list) => list,
                Err(_) => list_crates(place, tools, &Cargo::of_the_host()?)?,
            };
            (strip(place, tools, folder)?, crates)
        }
        None => compile(place, progress, tools)?,
    };
    let tree = place.kept.join("agent-tree");
    install_all(&folder, &PROGRAMS, &tree)?;
    let initrd = place.kept.join("initrd-tree");
    install_all(&folder, &INITRD, &initrd)?;
    let npm = web::install(place, progress, tools, &tree)?;
    Ok(Agent { initrd, tree, crates, npm })
}

/// Compiles the agent, and returns the folder of its programs and the list of its crates. cargo recompiles only what has
/// changed, so a second run takes a moment.
fn compile(place: &Place, progress: &Progress, tools: &mut Tools) -> Result<(PathBuf, String)> {
    progress.step("agent: cargo build --release");
    let cargo = Cargo::of_the_host()?;
    cargo.show_in(tools);
    let mut command = cargo.command(place, tools);
    command.args(["build", "--release", "--locked"]).args(packages());
    exec::run(&mut command, &place.log("agent"), &["Compiling", "error", "Finished"])?;
    let crates = list_crates(place, tools, &cargo)?;
    let target = if place.is_cross() { cross::TARGET } else { "" };
    let folder = place.kept.join("agent").join(target).join("release");
    place::write(&folder.join(CRATE_LIST), &crates)?;
    Ok((folder, crates))
}

/// Lists the agent's crates with their licences.
fn list_crates(place: &Place, tools: &mut Tools, cargo: &Cargo) -> Result<String> {
    cargo.show_in(tools);
    let mut list = cargo.command(place, tools);
    list.args(["tree", "--locked", "--prefix", "none"]).args(packages());
    list.args(["--edges", "normal", "--format", "{p}|{l}"]);
    exec::output(&mut list)
}

/// Copies compiled programs without their debug information, which would fill most of the root.
fn strip(place: &Place, tools: &mut Tools, compiled: &Path) -> Result<PathBuf> {
    let compiled = compiled
        .canonicalize()
        .with_context(|| format!("there is no folder {}", compiled.display()))?;
    tools.bind(&compiled, false);
    let stripped = place.fresh("stripped")?;
    for (program, _) in PROGRAMS.iter().chain(&INITRD) {
        let path = compiled.join(program);
        if !path.is_file() {
            bail!("there is no {}: run `cargo build --workspace --bins`", path.display());
        }
        let mut command = tools.command("strip");
        command.arg("--strip-debug").arg("-o").arg(stripped.join(program)).arg(&path);
        exec::run(&mut command, &place.log("strip"), &[])?;
    }
    Ok(stripped)
}

/// The `--package` options for cargo.
fn packages() -> impl Iterator<Item = &'static str> {
    CRATES.iter().flat_map(|name| ["--package", name])
}

/// Replaces `tree` by one with the programs in their folders.
fn install_all(compiled: &Path, programs: &[(&str, &str)], tree: &Path) -> Result<()> {
    place::remove(tree)?;
    for (program, below) in programs {
        let folder = tree.join(below);
        fs::create_dir_all(&folder)?;
        modes::copy(&compiled.join(program), &folder.join(program))?;
    }
    Ok(())
}

/// The host's Rust installation: the folder of the toolchain and cargo's home folder.
pub(crate) struct Cargo {
    pub(crate) toolchain: PathBuf,
    home: PathBuf,
}

impl Cargo {
    pub(crate) fn of_the_host() -> Result<Self> {
        let sysroot = exec::output(Command::new("rustc").args(["--print", "sysroot"]))
            .context("a Rust toolchain is needed: install one with rustup")?;
        let toolchain = PathBuf::from(sysroot.trim());
        if toolchain == Path::new("/usr") || !toolchain.join("bin/cargo").exists() {
            bail!(
                "the Rust toolchain in {} does not work in the tools tree: install one with rustup",
                toolchain.display()
            );
        }
        let home = env::var_os("CARGO_HOME").map(PathBuf::from);
        let home = home.or_else(|| Some(Path::new(&env::var_os("HOME")?).join(".cargo")));
        let home = home.context("neither CARGO_HOME nor HOME is set")?;
        fs::create_dir_all(&home).with_context(|| format!("cannot create {}", home.display()))?;
        Ok(Self { toolchain, home })
    }

    /// Shows the toolchain and cargo's home folder in the tools tree.
    fn show_in(&self, tools: &mut Tools) {
        tools.bind(&self.toolchain, false);
        tools.bind(&self.home, true);
    }

    /// Returns a command that runs cargo in the tools tree. Paths of this machine are remapped, so that the same
    /// sources give the same bytes in any folder.
    fn command(&self, place: &Place, tools: &Tools) -> Command {
        let (top, target) = (&*place.top, place.kept.join("agent"));
        let mut command = tools.command("cargo");
        let maps = [(top, "/trilith"), (&*self.home, "/cargo"), (&*self.toolchain, "/rust")];
        let flags: Vec<_> = maps
            .iter()
            .map(|(from, to)| format!("--remap-path-prefix={}={to}", from.display()))
            .collect();
        // cargo splits the flags at this character, so that paths may contain blanks.
        command.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\u{1f}"));
        command.env("CARGO_HOME", &self.home).env("CARGO_TARGET_DIR", target);
        command.env("CARGO_TERM_COLOR", "never");
        // As in `.cargo/config.toml`, which is not among the sources that `trilith` carries.
        command.env("AWS_LC_SYS_NO_JITTER_ENTROPY", "1");
        let programs = self.toolchain.join("bin");
        command.env("PATH", format!("{}:/usr/bin:/usr/sbin", programs.display()));
        if place.is_cross() {
            cross::extend_cargo(&mut command);
        }
        command
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_with_former_names_are_removed() {
        let folder = tempfile::tempdir().unwrap();
        let [compiled, tree] = ["compiled", "tree"].map(|name| folder.path().join(name));
        fs::create_dir(&compiled).unwrap();
        for name in ["old", "new"] {
            fs::write(compiled.join(name), name).unwrap();
        }
        install_all(&compiled, &[("old", "usr/bin")], &tree).unwrap();
        install_all(&compiled, &[("new", "usr/bin")], &tree).unwrap();
        let names = fs::read_dir(tree.join("usr/bin")).unwrap().map(|it| it.unwrap().file_name());
        assert_eq!(names.collect::<Vec<_>>(), ["new"]);
    }
}
