//! Prints answers of the API: tables for people, or JSON.

use anyhow::Result;
use clap::Args;
use serde::Serialize;
use trilith_node::diagnosis::table;

use super::api::Reach;
use crate::cluster::config;
use crate::exit::Exit;

/// The options of a command that prints an answer of the API.
#[derive(Debug, Args)]
pub(crate) struct Output {
    /// Print JSON.
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    pub(super) reach: Reach,
}

/// Prints a value in JSON or as text.
pub(super) fn print<T: Serialize + ?Sized>(
    it: &T,
    json: bool,
    text: impl Fn(&T) -> String,
) -> Result<Exit> {
    config::print(&if json { serde_json::to_string_pretty(it)? + "\n" } else { text(it) })?;
    Ok(Exit::Ok)
}

/// Formats a table with a line of headings. `none` is the text for a table without rows.
pub(super) fn list<const N: usize>(
    head: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
    none: &str,
) -> String {
    let rows: Vec<_> = std::iter::once(head.map(str::to_owned)).chain(rows).collect();
    if rows.len() == 1 { format!("{none}\n") } else { table::lines(&rows).join("\n") + "\n" }
}

/// Formats values beside their names. Empty values are left out, and a value can have several lines.
pub(super) fn fields<'a>(fields: impl IntoIterator<Item = (&'a str, String)>) -> String {
    let mut rows = Vec::new();
    for (name, value) in fields {
        let names = std::iter::once(name).chain(std::iter::repeat(""));
        // Others have written some of the values, and must not control this terminal.
        let lines = value.lines().map(|line| line.replace(char::is_control, " "));
        rows.extend(names.zip(lines).map(|(name, line)| [name.to_owned(), line]));
    }
    table::lines(&rows).join("\n") + "\n"
}
