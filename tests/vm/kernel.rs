//! Runs unit tests on the image's kernel, because the host's kernel may lack bonds, VLANs and FAT.

use std::env;
use std::fs::File;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use trilith_tests::command::{run, tail};
use trilith_tests::node::Node;

/// Runs the agent's tests of bonds and VLANs, which `ci/test net` leaves out.
pub(crate) fn the_adapters_tests_pass_here(node: &Node<'_>) -> Result<()> {
    // `max_bonds=0` stops the module from creating a bond in each namespace.
    node.ssh("modprobe bonding max_bonds=0 && modprobe -a 8021q bridge veth dummy")?;
    pass(node, "TRILITH_AGENT_TESTS", "", "netns::stacks:: --ignored --test-threads=1")
}

/// Runs the tests of the code that writes boot loader and UKI to an ESP and marks the UKI as proven, on a real FAT file
/// system, and checks that file system afterwards.
pub(crate) fn an_esp_is_written_on_fat(node: &Node<'_>) -> Result<()> {
    node.ssh("cd /run && truncate -s 64M fat && mkfs.vfat fat && mkdir fat.d && mount fat fat.d")?;
    pass(node, "TRILITH_DISKS_TESTS", "TMPDIR=/run/fat.d", "esp:: trial:: --test-threads=1")?;
    node.ssh("cd /run && umount fat.d && fsck.vfat -n fat && rm -r fat fat.d").map(drop)
}

/// Copies the test binary named by this environment variable to the node, and runs the matching tests there.
fn pass(node: &Node<'_>, variable: &str, settings: &str, arguments: &str) -> Result<()> {
    let binary = env::var_os(variable).map(PathBuf::from);
    let binary =
        binary.with_context(|| format!("{variable} names no test binary: ci/test sets it"))?;
    let file = File::open(&binary).with_context(|| format!("cannot open {}", binary.display()))?;
    run(node.ssh_command()?.stdin(file).arg("cat >/run/tests && chmod +x /run/tests"))?;
    let said = node.ssh(&format!("{settings} /run/tests {arguments}; rm /run/tests"))?;
    let summary = said.lines().rfind(|line| line.starts_with("test result: ")).unwrap_or_default();
    eprintln!("in the VM: {summary}");
    ensure!(
        summary.starts_with("test result: ok. ") && !summary.contains(" 0 passed"),
        "{}",
        tail(&said, 60)
    );
    Ok(())
}
