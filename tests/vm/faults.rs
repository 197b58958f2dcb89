//! The fault matrix: a node is upgraded to a release with a single fault, or loses its power during the upgrade, and
//! falls back to the old release by itself; with and without Secure Boot. `ci/faults` runs the whole matrix and prints
//! a table.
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

#[test]
fn every_fault_with_secure_boot() -> Result<()> {
    matrix(true, |_| true)
}

#[test]
fn every_fault_without_secure_boot() -> Result<()> {
    matrix(false, |_| true)
}

#[test]
fn a_node_is_upgraded_with_secure_boot() -> Result<()> {
    matrix(true, |case| case.name == UPGRADE)
}

/// Runs the selected rows, continues after failures, and prints the table.
fn matrix(secure_boot: bool, wanted: impl Fn(&Case) -> bool) -> Result<()> {
    let only = env::var(ONLY).unwrap_or_default();
    let only: Vec<&str> = only.split(',').map(str::trim).filter(|name| !name.is_empty()).collect();
    let is_named = |case: &Case| only.is_empty() || only.contains(&case.name);
    let rows: Vec<Case> =
        cases().into_iter().filter(|case| wanted(case) && is_named(case)).collect();
    ensure!(!rows.is_empty(), "{ONLY} names no fault that is here: {only:?}");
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

/// Checks that row names are unique and that the row of the successful upgrade exists.
#[test]
fn rows_have_names() {
    let names: Vec<&str> = cases().iter().map(|case| case.name).collect();
    let different: std::collections::BTreeSet<_> = names.iter().collect();
    assert_eq!(different.len(), names.len());
    assert!(names.contains(&UPGRADE));
    assert!(names.iter().all(|name| !name.contains(',')));
}
