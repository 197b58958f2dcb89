//! The additions to a build for arm64, which runs on an amd64 host.
//!
//! Compilers run at the host's speed. The scripts of Debian's packages run programs of the image, which the kernel passes
//! to QEMU.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use super::agent::Cargo;
use super::debian::Debian;
use super::place::Place;

/// Rust's name of the target.
pub(crate) const TARGET: &str = "aarch64-unknown-linux-gnu";

/// The further packages of the tools tree.
pub(crate) const PACKAGES: &[&str] = &[
    "binutils-multiarch",
    "gcc-aarch64-linux-gnu",
    "ipxe",
    "libc6-dev-arm64-cross",
    "openjdk-21-jdk-headless:arm64",
    "qemu-efi-aarch64",
    "qemu-system-arm",
];

/// The modules from which jlink creates the JRE.
pub(crate) const JAVA_MODULES: &str = "/usr/lib/jvm/java-21-openjdk-arm64/jmods";

/// The processor that QEMU emulates. Its default one signs pointers, which makes all programs several times slower.
pub(crate) const PROCESSOR: (&str, &str) = ("QEMU_CPU", "cortex-a72");

/// Checks that this build is possible, and that the kernel runs programs for arm64, also in other roots.
pub(crate) fn check(place: &Place, debian: Debian) -> Result<()> {
    ensure!(debian == Debian::default(), "only Debian 13 can be built for arm64");
    ensure!(
        place.programs().is_none(),
        "the package has no programs for arm64: build in a clone of the repository"
    );
    let entry = fs::read_to_string("/proc/sys/fs/binfmt_misc/qemu-aarch64").unwrap_or_default();
    let is_loaded = entry.lines().any(|line| line.starts_with("flags:") && line.contains('F'));
    ensure!(
        entry.starts_with("enabled") && is_loaded,
        "this host cannot run programs for arm64, which the installation of packages needs: install the package \
         qemu-user-static"
    );
    check_toolchain(&Cargo::of_the_host()?.toolchain)
}

/// Checks that the Rust toolchain in this folder has the standard library for arm64.
fn check_toolchain(toolchain: &Path) -> Result<()> {
    ensure!(
        toolchain.join("lib/rustlib").join(TARGET).is_dir(),
        "the Rust toolchain in {} cannot compile for arm64: run `rustup target add {TARGET}`",
        toolchain.display()
    );
    Ok(())
}

/// Lets mmdebstrap install libraries for arm64.
pub(crate) fn extend_bootstrap(mmdebstrap: &mut Command) {
    mmdebstrap.arg("--architectures=amd64,arm64");
    mmdebstrap.envs([PROCESSOR]);
}

/// Lets cargo compile for arm64.
pub(crate) fn extend_cargo(cargo: &mut Command) {
    cargo.env("CARGO_BUILD_TARGET", TARGET);
    cargo.env("CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER", "aarch64-linux-gnu-gcc");
    // Symbols are two fifths of the programs. The uncompressed kernel leaves no room for them in the UKI and the root.
    cargo.env("CARGO_PROFILE_RELEASE_STRIP", "symbols");
    cargo.env("PKG_CONFIG_ALLOW_CROSS", "1");
    cargo.env("PKG_CONFIG_LIBDIR", "/usr/lib/aarch64-linux-gnu/pkgconfig");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_toolchain_without_the_target_is_refused_with_the_remedy() {
        let toolchain = tempfile::tempdir().unwrap();
        let error = check_toolchain(toolchain.path()).unwrap_err().to_string();
        assert!(error.ends_with("run `rustup target add aarch64-unknown-linux-gnu`"), "{error}");
        fs::create_dir_all(toolchain.path().join("lib/rustlib").join(TARGET)).unwrap();
        check_toolchain(toolchain.path()).unwrap();
    }

    #[test]
    fn programs_for_arm64_have_no_symbols() {
        let mut cargo = Command::new("printenv");
        extend_cargo(&mut cargo);
        let output = cargo.arg("CARGO_PROFILE_RELEASE_STRIP").output().unwrap();
        assert_eq!(output.stdout, b"symbols\n");
    }
}
