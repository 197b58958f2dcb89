//! The fault matrix: a node is upgraded to a release with a single fault, or loses its power during the upgrade, and
//! falls back to the old release by itself; with and without Secure Boot. `ci/test faults` runs the whole matrix and
//! prints a table for each group of rows.
//!
//! The faults bypass the updater's own checks, which would refuse most of them. The matrix shows what happens if a
//! release has a fault that no check finds before the reboot.

mod bench; // the node before the upgrade, frozen so that each row can resume it
mod cases; // all faults
mod row; // runs one fault, from the reboot to the final release

use std::env;
use std::fmt::Write as _;

use anyhow::{Result, ensure};
use trilith_tests::upgrade::TRIAL;

use bench::Bench;
pub(crate) use bench::{checks_signatures, next_image};
use cases::{Case, cases};
use row::Row;
pub(crate) use row::has_the_releases_loader;

/// Environment variable with the names of the rows to run, separated by commas.
const ONLY: &str = "TRILITH_FAULTS";

/// The row with a test of its own: a successful upgrade. `life` has one without Secure Boot, and a fallback.
const UPGRADE: &str = "no fault";

/// Divides the matrix into groups, each from its first row up to that of the next one. A group is a module with two
/// tests, which `ci/parts/table` names.
macro_rules! groups {
    ($($group:ident: $first:literal,)*) => {
        const FIRST_ROWS: &[&str] = &[$($first),*];

        $(mod $group {
            #[test]
            fn each_row_holds_with_secure_boot() -> anyhow::Result<()> {
                super::matrix(true, &super::group($first))
            }

            #[test]
            fn each_row_holds_without_secure_boot() -> anyhow::Result<()> {
                super::matrix(false, &super::group($first))
            }
        })*
    };
}

groups! {
    space: "no fault",
    uki: "UKI unsigned",
    kernel: "kernel panics",
    initrd: "initrd hangs",
    verity: "verity: hash tree",
    boot: "PID 1 crashes",
    clock: "clock at 1970",
    agent: "agent missing",
    services: "libvirt does not start",
    download: "cut: fetch begins",
    staging: "cut: system is fetched",
    reboot: "cut: about to reboot",
}

#[test]
fn a_node_is_upgraded_with_secure_boot() -> Result<()> {
    matrix(true, &[UPGRADE])
}

/// Returns the names of all rows.
fn names() -> Vec<&'static str> {
    cases().iter().map(|case| case.name).collect()
}

/// Returns the names of the rows in the group that begins with this row.
fn group(first: &str) -> Vec<&'static str> {
    let rest = names().into_iter().skip_while(|name| *name != first);
    rest.take_while(|name| *name == first || !FIRST_ROWS.contains(name)).collect()
}

/// Runs the selected rows, continues after failures, and prints the table.
fn matrix(secure_boot: bool, wanted: &[&str]) -> Result<()> {
    let only = env::var(ONLY).unwrap_or_default();
    let only: Vec<&str> = only.split(',').map(str::trim).filter(|name| !name.is_empty()).collect();
    let is_named = |case: &Case| only.is_empty() || only.contains(&case.name);
    let rows: Vec<Case> =
        cases().into_iter().filter(|case| wanted.contains(&case.name) && is_named(case)).collect();
    for name in &only {
        ensure!(cases().iter().any(|case| case.name == *name), "{ONLY}: there is no row {name}");
    }
    if rows.is_empty() {
        ensure!(!only.is_empty(), "the matrix has none of the rows {wanted:?}");
        eprintln!("{ONLY} selects no row of this test");
        return Ok(());
    }
    let bench = Bench::new(secure_boot)?;
    let mut table = String::new();
    let mut wrong = Vec::new();
    for case in &rows {
        // A failure here would affect every row, so it ends the test.
        bench.prepare(case.start)?;
        let row = Row::run(&bench, case);
        eprintln!("{row}");
        let _infallible = writeln!(table, "{row}");
        wrong.extend((!row.is_right()).then_some(case.name));
    }
    let recovered = rows.len() - wrong.len();
    let (all, limit) = (rows.len(), TRIAL.as_secs());
    eprintln!(
        "\n{}\n{table}{recovered} of {all} rows as expected, each within {limit} s\n",
        Row::HEAD
    );
    ensure!(wrong.is_empty(), "unexpected results: {wrong:?}");
    Ok(())
}

/// Checks that row names are unique, that each row is in one group, and that the row of the successful upgrade exists.
#[test]
fn rows_have_names() {
    let names = names();
    assert_eq!(FIRST_ROWS.iter().copied().flat_map(group).collect::<Vec<_>>(), names);
    let different: std::collections::BTreeSet<_> = names.iter().collect();
    assert_eq!(different.len(), names.len());
    assert!(names.contains(&UPGRADE));
    assert!(names.iter().all(|name| !name.contains(',')));
}
