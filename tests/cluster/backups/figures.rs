//! The speed of a full backup, and the bytes of incremental ones. The data is random, so compression saves nothing.

use std::time::Instant;

use anyhow::{Context as _, Result};
use trilith_tests::api::COUNTER;

use super::Setup;

fn seconds<T>(work: impl FnOnce() -> Result<T>) -> Result<f64> {
    let begin = Instant::now();
    work().map(|_| begin.elapsed().as_secs_f64())
}

#[test]
fn speed_and_bytes_are_measured() -> Result<()> {
    let it = Setup::start()?;
    it.run(&format!("vm create a {COUNTER} --disk 1MiB --disk 1GiB"))?;
    it.change("a", "for at in range(256): d[1].write(urandom(4 * M), at * 4 * M)")?;
    let (node, export) =
        (it.lab.node("n3")?, format!("rbd export --no-progress machines/{} -", it.disks("a")?[1]));
    it.job("create a")?;
    for _ in 0..3 {
        let empty = seconds(|| it.job("create a"))?;
        it.job("delete a --all --yes")?;
        let pipe = seconds(|| node.shell(&format!("{export} | cat >/dev/null")))?;
        let file = seconds(|| it.on_disk(&format!("{export} >../file; sync ../file; rm ../file")))?;
        let full = seconds(|| it.job("create a"))?;
        println!(
            "figure: 1 GiB: export to a pipe {pipe:.1} s, to the target {file:.1} s; backup {full:.1} s, without changes {empty:.1} s"
        );
    }
    for (count, length) in [(16, 4 << 20), (256, 65_536), (1024, 4096), (256, 4096), (16, 4096)] {
        it.change(
            "a",
            &format!(
                "for at in range({count}): d[1].write(urandom({length}), at * 1024 * M // {count})"
            ),
        )?;
        let added = u32::try_from(it.job("create a")?.added).context("too many bytes")?;
        println!(
            "figure: {count} changes of {length} bytes: {:.3} times as many are sent",
            f64::from(added) / f64::from(count * length)
        );
    }
    println!("figure: restore of 1 GiB: {:.1} s", seconds(|| it.job("restore a --as b"))?);
    Ok(())
}
