//! Packs the sources of the image into a release build of `trilith`, so that it builds images outside the repository.
//! A debug build is used in the repository and gets an empty archive, so that a change elsewhere does not recompile it.

use std::env;
use std::error::Error;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

/// The sources of an image. Cargo needs all crates of the workspace, but not the data of their tests.
const SOURCES: [&str; 8] =
    ["Cargo.toml", "Cargo.lock", "LICENSE", "mkosi.conf", "agent", "image", "overlays", "tests"];
const TEST_DATA: [&str; 6] = [
    "agent/core/plans",
    "agent/web/node_modules",
    "image/tests/messages",
    "tests/clusters",
    "tests/oidc/node_modules",
    "tests/released",
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=SOURCE_DATE_EPOCH");
    let top = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).join("../..");
    let archive = PathBuf::from(env::var("OUT_DIR")?).join("sources.tar");
    if env::var("PROFILE")? != "release" {
        println!("cargo::rustc-env=TRILITH_EPOCH=");
        return Ok(fs::write(archive, "")?);
    }
    for path in SOURCES {
        println!("cargo::rerun-if-changed=../../{path}");
    }
    // The repository may belong to another user, as in CI.
    let mut git = Command::new("git");
    git.args(["-c", "safe.directory=*", "-C"]).arg(&top).args(["log", "-1", "--format=%ct"]);
    let commit = git.output().ok().and_then(|output| String::from_utf8(output.stdout).ok());
    let epoch = env::var("SOURCE_DATE_EPOCH").ok().or(commit).unwrap_or_default();
    println!("cargo::rustc-env=TRILITH_EPOCH={}", epoch.trim());
    let mut tar = Command::new("tar");
    tar.arg("--create").arg("--file").arg(archive).arg("--directory").arg(&top);
    tar.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner"]);
    tar.arg(format!("--mtime=@{}", if epoch.trim().is_empty() { "0" } else { epoch.trim() }));
    tar.args(TEST_DATA.map(|path| format!("--exclude={path}"))).args(SOURCES);
    let status = tar.status()?;
    if status.success() { Ok(()) } else { Err(format!("tar failed: {status}").into()) }
}
