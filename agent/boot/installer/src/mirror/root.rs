//! Keeps the running root readable when a disk fails. Two read-only mirrors of the device mapper are put below dm-verity,
//! which goes on verifying every block.

use std::path::Path;

use anyhow::{Result, bail};
use trilith_disks::{exec, slot};

/// The verified root.
pub(super) const ROOT: &str = "/dev/mapper/root";
/// The root as it is on the disks.
const DATA: &str = "/dev/mapper/trilith-root-data";
/// Its hash tree.
pub(super) const TREE: &str = "/dev/mapper/trilith-root-tree";

/// Reads the root from the first of these slots that works. Each is the device of a root and that of its hash tree.
pub(super) fn read_from(slots: &[[String; 2]]) -> Result<()> {
    for (part, device) in [DATA, TREE].into_iter().enumerate() {
        let target = match slots {
            [only] => format!("linear {} 0", only[part]),
            [one, other] => {
                format!(
                    "mirror core 2 8192 nosync 2 {} 0 {} 0 1 handle_errors",
                    one[part], other[part]
                )
            }
            _ => bail!("one or two slots are needed"),
        };
        load(device, &format!("0 {} {target}", slot::size(&slots[0][part])? / 512))?;
    }
    let table = exec::output("dmsetup", &["table", ROOT])?;
    let mut words: Vec<&str> = table.split_whitespace().collect();
    let [_, _, "verity", _, data, tree, ..] = &mut words[..] else {
        bail!("the root is no device of dm-verity: {table}");
    };
    (*data, *tree) = (DATA, TREE);
    load(ROOT, &words.join(" "))
}

/// Creates a device, or replaces its table. The kernel suspends and resumes it within one call, so no program has to be read
/// from a suspended root.
fn load(device: &str, table: &str) -> Result<()> {
    let name = device.trim_start_matches("/dev/mapper/");
    if !Path::new(device).exists() {
        return exec::run("dmsetup", &["create", name, "--readonly", "--table", table]);
    }
    exec::run("dmsetup", &["reload", name, "--readonly", "--table", table])?;
    exec::run("dmsetup", &["resume", name, "--nolockfs"])
}
