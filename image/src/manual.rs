//! Tests of the manual in `docs/`. They fail if a generated page is outdated, and write the pages with
//! `TRILITH_BLESS=1`.

mod cluster_file; // every key of the cluster file
mod command_line; // every command of `trilith`
mod keys; // keys of the cluster file and of VM files on all pages
mod references; // links and commands on all pages

use std::fmt::Write as _;

use trilith_golden::check_file;

pub(crate) use command_line::commands;

/// A comment below the title that tells editors how the page is generated.
fn generated(from: &str) -> String {
    format!(
        "<!-- Generated from {from}. To change it, edit that and run ci/check with TRILITH_BLESS=1. -->"
    )
}

/// Formats a table in Markdown.
fn table(head: &[&str], rows: &[Vec<String>]) -> String {
    let line = |cells: &mut dyn Iterator<Item = String>| {
        format!(
            "| {} |\n",
            cells.map(|cell| cell.replace('|', "\\|")).collect::<Vec<_>>().join(" | ")
        )
    };
    let mut text = line(&mut head.iter().map(|cell| (*cell).to_owned()));
    writeln!(text, "|{}", "---|".repeat(head.len())).unwrap();
    text.extend(rows.iter().map(|row| line(&mut row.iter().cloned())));
    text
}

#[test]
fn the_page_about_the_cluster_file_is_current() {
    let page = cluster_file::page();
    check_file("docs/reference/cluster-file.md", &page);
}

#[test]
fn the_page_about_the_command_line_is_current() {
    let page = command_line::page();
    check_file("docs/reference/command-line.md", &page);
}
