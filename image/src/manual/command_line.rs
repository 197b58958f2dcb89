//! Generates docs/reference/command-line.md from the command tree.

use std::fmt::Write as _;

use clap::Command;

use super::{generated, table};
use crate::cli;
use crate::exit::Exit;

/// Width of the help texts on the page, in characters.
const WIDTH: usize = 80;

/// Returns every command with its full name, such as `trilith keys init`.
pub(crate) fn commands() -> Vec<(String, Command)> {
    let mut tree = cli::tree().term_width(WIDTH);
    // Sets the full name of each command in its usage line.
    tree.build();
    below(&tree, "trilith")
}

fn below(command: &Command, name: &str) -> Vec<(String, Command)> {
    let mut all = vec![(name.to_owned(), command.clone())];
    for inner in command.get_subcommands().filter(|it| it.get_name() != "help" && !it.is_hide_set())
    {
        all.extend(below(inner, &format!("{name} {}", inner.get_name())));
    }
    all
}

/// Returns the text of the page.
pub(super) fn page() -> String {
    let commands = commands();
    let row = |(name, command): &(String, Command)| {
        let about = command.get_about().map_or_default(ToString::to_string);
        vec![format!("[{name}](#{})", name.replace(' ', "-")), about]
    };
    let listed: Vec<_> = commands.iter().skip(1).map(row).collect();
    let codes = Exit::ALL.map(|exit| vec![(exit as u8).to_string(), exit.meaning().to_owned()]);
    let mut text = format!(
        "# Command line\n\n{}\n\n`trilith` is the operator's tool. `trilith COMMAND --help` prints the texts on this page.\n\n{}\n\
         ## Exit codes\n\n{}",
        generated("the command tree in image/src/cli.rs"),
        table(&["command", "purpose"], &listed),
        table(&["code", "meaning"], &codes),
    );
    for (name, mut command) in commands {
        let help = command.render_long_help().to_string();
        let lines: Vec<&str> = help.lines().map(str::trim_end).collect();
        write!(text, "\n## {name}\n\n```text\n{}\n```\n", lines.join("\n").trim_end()).unwrap();
    }
    text
}
