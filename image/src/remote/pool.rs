//! `trilith pool`: the space for the disks of VMs.

use anyhow::Result;
use clap::Subcommand;
use trilith_core::cluster::vms::pools::{Pool, PoolList};
use trilith_core::types::names::size;

use super::api::Api;
use super::show::{self, Output};
use crate::exit::{self, Exit};

/// The path of all pools in the API.
const POOLS: &str = "/v1/pools";

/// Show the space for the disks of VMs.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the pools in Ceph with their used and free space.
    ///
    /// Each block counts once, however many copies it has. Only the written blocks
    /// of a disk take space, so the size of all disks can exceed that of the pool.
    List(Output),
}

/// Runs a command.
pub(crate) fn run(Command::List(output): &Command) -> Result<Exit> {
    output.reach.with(|api| {
        let PoolList { pools } = api.get(POOLS)?;
        show::print(pools.as_slice(), output.json, list)
    })
}

/// Warns of pools that are nearly full. Errors are left to the request that follows; nodes of earlier releases do not
/// report their pools.
pub(super) fn warn(api: &mut Api) {
    let PoolList { pools } = api.get(POOLS).unwrap_or_default();
    for warning in pools.iter().filter_map(Pool::warning) {
        exit::note(&warning);
    }
}

/// Formats pools as a table, followed by their warnings.
fn list(pools: &[Pool]) -> String {
    let row = |pool: &Pool| {
        let used = format!("{} ({} %)", size(pool.used), pool.percent());
        [pool.name.clone(), used, size(pool.free), size(pool.promised)]
    };
    let table = show::list(
        ["name", "used", "free", "size of all disks"],
        pools.iter().map(row),
        "no pools",
    );
    pools.iter().filter_map(Pool::warning).fold(table, |text, warning| text + &warning + "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pools_are_listed_with_their_space() {
        let pool =
            Pool { name: "machines".into(), used: 1 << 30, free: 3 << 30, promised: 20 << 30 };
        let expected = "\
name      used            free     size of all disks
machines  1.0 GiB (25 %)  3.0 GiB  20.0 GiB
";
        assert_eq!(list(std::slice::from_ref(&pool)), expected);
        assert!(list(&[Pool { free: 0, ..pool }]).contains("\nthe pool machines is full"));
    }
}
