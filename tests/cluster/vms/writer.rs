//! A VM that writes numbered blocks while a test goes on.

use anyhow::{Result, ensure};
use trilith_tests::api::{add_image, trilith};
use trilith_tests::command::output;
use trilith_tests::journal;
use trilith_tests::lab::Lab;
use trilith_types::vms::volumes;

use super::vm;

/// Starts the VM `writer`.
pub(crate) fn start(lab: &Lab) -> Result<()> {
    add_image(lab, "journal", &journal::disk()?)?;
    let like =
        "--image journal --disk 64MiB --cpus 1 --memory 16MiB --firmware bios --network none";
    trilith(lab, &format!("vm create writer {like}")).map(drop)
}

/// Ends such a VM, and checks that it has run without a restart, and that its disk has every block.
pub(crate) fn has_lost_nothing(lab: &Lab, name: &str) -> Result<()> {
    trilith(lab, &format!("vm stop --now {name}"))?;
    let volume = format!("machines/{}", volumes::disk(&vm(lab, name)?.id, 0));
    let disk = output(lab.node("n1")?.command("rbd")?.args(["export", &volume, "-"]))?;
    let last = journal::check(&disk.stdout, &[])?;
    println!("{last:?}");
    ensure!(last.boot == 1 && last.count > 100, "the VM has restarted, or has hardly written");
    Ok(())
}
