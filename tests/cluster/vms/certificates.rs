//! Tests Microsoft's certificates in the UEFI variables of a new and of an existing VM. `virt-fw-vars` reads the variables.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use trilith_cluster::vms::api::VmView;
use trilith_cluster::vms::storage;
use trilith_tests::api::{cluster, trilith};
use trilith_tests::artifact;
use trilith_tests::command::run;
use trilith_tests::lab::Lab;
use trilith_types::vms::volumes;

/// Each certificate with its variable.
const CERTIFICATES: [(&str, &str); 7] = [
    ("KEK", "Microsoft Corporation KEK CA 2011"),
    ("KEK", "Microsoft Corporation KEK 2K CA 2023"),
    ("db", "Microsoft Windows Production PCA 2011"),
    ("db", "Microsoft Corporation UEFI CA 2011"),
    ("db", "Windows UEFI CA 2023"),
    ("db", "Microsoft UEFI CA 2023"),
    ("db", "Microsoft Option ROM UEFI CA 2023"),
];

#[test]
fn new_and_existing_vms_get_the_certificates_of_2023() -> Result<()> {
    let lab = &cluster()?;
    let options = "--image counter --cpus 1 --memory 512MiB --network none --on n1";
    trilith(lab, &format!("vm create one {options} --secure-boot --stopped"))?;
    let vm: VmView = serde_json::from_str(&trilith(lab, "vm show one --json")?)?;
    let volume = format!("{}/{}", volumes::POOL, volumes::firmware(&vm.id));
    has_certificates(&variables(lab, &volume)?)?;

    // Earlier releases have copied Debian's file as it is.
    let file = storage::variables(&vm.spec);
    lab.node("n1")?.shell(&format!("qemu-img convert -n -f raw -O raw {file} rbd:{volume}"))?;
    boot(lab)?;
    let before = variables(lab, &volume)?;
    trilith(lab, "vm enroll one")?;
    let after = variables(lab, &volume)?;
    has_certificates(&after)?;
    let is_kept = |it: &str| after.contains(it) || it.contains("subject CN=Microsoft");
    ensure!(before.contains("boot entry") && before.split("\n\n").all(is_kept), "{before}{after}");

    // The firmware counts its boots in a variable, and would replace a store that it cannot read by an empty one.
    boot(lab)?;
    let last = variables(lab, &volume)?;
    ensure!(variable(&last, "MTC") != variable(&after, "MTC"), "{last}");
    has_certificates(&last)
}

/// Runs the VM until its firmware tries the boot entries.
fn boot(lab: &Lab) -> Result<()> {
    let (node, log) = (lab.node("n1")?, "/var/log/libvirt/qemu/one.console.log");
    node.shell(&format!("rm -f {log}"))?;
    trilith(lab, "vm start one")?;
    node.until("the firmware tries to boot", Duration::from_mins(4), || {
        let text = node.shell(&format!("cat -v {log}"))?;
        ensure!(text.contains("BdsDxe: "), "{text}");
        Ok(())
    })?;
    trilith(lab, "vm stop --now one").map(drop)
}

/// All variables in a volume, one in each paragraph.
fn variables(lab: &Lab, volume: &str) -> Result<String> {
    let node = lab.node("n1")?;
    node.shell(&format!("rbd export --no-progress {volume} - >/var/tmp/variables"))?;
    let mut reader = Command::new(artifact::target().join("guests/python/bin/virt-fw-vars"));
    run(reader
        .args(["--print", "--verbose", "--input"])
        .arg(node.root()?.join("var/tmp/variables")))
}

fn variable<'a>(all: &'a str, name: &str) -> &'a str {
    all.split("\n\n").find(|it| it.starts_with(&format!("name={name} "))).unwrap_or_default()
}

fn has_certificates(all: &str) -> Result<()> {
    for (name, subject) in CERTIFICATES {
        let count = variable(all, name).matches(&format!("subject CN={subject}")).count();
        ensure!(count == 1, "{name} has {subject} {count} times:\n{all}");
    }
    ensure!(variable(all, "SecureBootEnable").contains("ON"), "{all}");
    Ok(())
}
