//! A VM with UEFI, a TPM and a card in a network is tried from an older copy, and moves to the peer after a cancelled move.

use anyhow::{Context as _, Result, ensure};
use trilith_cluster::replicas::api::ReplicaState::Source;
use trilith_tests::api::ask;
use trilith_types::vms::volumes;

use super::pair::{self, Pair, until};
use crate::site::Site;
use crate::vms::tpm::certificate;
use crate::vms::{process, refused, vm};

#[test]
fn a_vm_keeps_its_firmware_its_tpm_and_its_addresses() -> Result<()> {
    let pair @ [attic, cellar] = &pair::paired(1)?;
    attic.run("network create front --trunk lan --subnet 172.16.0.0/24")?;
    cellar.run("network create dmz --trunk lan --subnet 172.16.0.0/24")?;
    attic.run("vm create s1 --image counter --cpus 1 --memory 256MiB --disk 16MiB --tpm --network front=172.16.0.77")?;
    [a_drill_uses_an_older_copy, a_cancelled_move_leaves_the_vm_running, a_move_keeps_the_identity]
        .iter()
        .try_for_each(|it| it(pair))
        .inspect_err(|_| pair.iter().for_each(Site::report))
}

fn a_drill_uses_an_older_copy([attic, cellar]: &Pair) -> Result<()> {
    attic.run("vm replicate s1 --to cellar --every 1h")?;
    let (old, shown) = (attic.content("s1")?, cellar.run("replica show s1")?);
    let time = shown.split_whitespace().find(|it| it.ends_with('Z')).context("no copy")?;
    attic.change("s1", "d[0].write(urandom(M), M)")?;
    attic.replica("sync s1")?;
    cellar.replica(&format!("drill s1 --at {time}"))?;
    ensure!(
        cellar.content("s1-drill")? == old && vm(&cellar.lab, "s1-drill")?.spec.nics.is_empty()
    );
    cellar.run("vm delete --yes --purge s1-drill").map(drop)
}

fn a_cancelled_move_leaves_the_vm_running([attic, cellar]: &Pair) -> Result<()> {
    refused(&attic.lab, "replica move s1 --yes --now", "has no mapping")?;
    cellar.run("peer set attic --network front=dmz")?;
    ensure!(ask(&cellar.lab, "n1", "/v1/replicas/s1/sync", &["-XPOST"])?.0 == 409);
    let before = process(&attic.lab, &vm(&attic.lab, "s1")?)?;
    attic.run("vm replicate s1 --to cellar --rate 256KiB")?;
    attic.change("s1", "d[0].write(urandom(6 * M), M)")?;
    ensure!(
        ask(&attic.lab, "n1", "/v1/replicas/s1/move", &["--json", r#"{"now": true}"#])?.0 == 200
    );
    attic.replica("move s1 --cancel")?;
    ensure!(attic.reaches("s1", Source)?.epoch == 1);
    ensure!(process(&attic.lab, &vm(&attic.lab, "s1")?)? == before);
    Ok(())
}

fn a_move_keeps_the_identity([attic, cellar]: &Pair) -> Result<()> {
    // The firmware rewrites its variables at each start, so the mark is in the unused page after them.
    let variables = [volumes::firmware(&vm(&attic.lab, "s1")?.id)];
    let in_variables =
        |site: &Site, code| trilith_tests::command::run(&mut site.python(&variables, code)?);
    let before =
        (certificate(&attic.lab)?, attic.run("network port list --json")?.replace("front", "dmz"));
    in_variables(attic, "d[0].write(b'mark', 0x40800)")?;
    attic.replica("move s1 --yes --now")?;
    in_variables(cellar, "assert d[0].read(0x40800, 4) == b'mark'")?;
    let after = (certificate(&cellar.lab)?, cellar.run("network port list --json")?);
    ensure!(after == before && after.1.contains("172.16.0.77"), "{before:?} {after:?}");
    until(|| attic.run("network delete front --yes")).map(drop)
}
