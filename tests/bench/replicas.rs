//! The first round of a replica, compared with `rbd export` into `rbd import`. Each cluster is one node with four OSDs.

use std::fs;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use trilith_tests::api::trilith;
use trilith_tests::command::run;
use trilith_tests::pair;

use crate::backups::{fill, timed};
use crate::table::Table;

pub(crate) fn figures(table: &mut Table, gib: u32) -> Result<()> {
    let [attic, cellar] = &pair::connected(1)?;
    let folder = attic.scratch()?;
    let invitation = folder.path().join("invitation");
    fs::write(&invitation, trilith(cellar, "peer invite attic")?)?;
    trilith(attic, &format!("peer join {}", invitation.display()))?;
    let (volume, from, to) = (fill(attic, gib)?, attic.node("n1")?, cellar.node("n1")?);
    let plain = timed(table, ("rbd export into rbd import in the peer", ""), || {
        let (mut export, mut import) = (from.command("rbd")?, to.command("rbd")?);
        export.args(["export", "--no-progress", &volume, "-"]).stdout(Stdio::piped());
        import.args(["import", "--no-progress", "-", "machines/plain"]);
        let mut sender = export.spawn()?;
        let output = run(import.stdin(sender.stdout.take().context("the export has no output")?))?;
        ensure!(sender.wait()?.success(), "the export has failed");
        Ok(output)
    })?;
    to.shell("rbd rm --no-progress machines/plain")?;
    let first = timed(table, (&format!("first round of a replica of {gib} GiB"), ""), || {
        trilith(attic, "vm replicate large --to cellar --every 1h")
    })?;
    table.add_at_least("  speed against export and import", plain / first, 0.8);
    timed(table, ("  the next one, without changes", ""), || trilith(attic, "replica sync large"))
        .map(drop)
}
