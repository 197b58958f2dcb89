//! Checks the references in the README and the manual: pages, headings, files, commands and their options must exist.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use clap::Command;
use trilith_golden::repository;

use super::command_line::commands;

/// Returns the README and all pages of the manual.
pub(super) fn pages() -> Vec<PathBuf> {
    let mut all = pages_in(&repository("docs"));
    all.push(repository("README.md"));
    all.push(repository("CHANGELOG.md"));
    all.sort();
    all
}

/// Returns the pages in a folder and in all folders below it.
fn pages_in(folder: &Path) -> Vec<PathBuf> {
    let mut all = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            all.extend(pages_in(&path));
        } else if path.extension().is_some_and(|it| it == "md") {
            all.push(path);
        }
    }
    all
}

/// Returns the targets of the links on a page, in the form `](TARGET)`.
fn links(text: &str) -> impl Iterator<Item = &str> {
    text.split("](").skip(1).filter_map(|rest| rest.split_once(')')).map(|(target, _)| target)
}

/// Returns the anchors of the headings on a page, as GitHub creates them.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut in_block = false;
    let headings = text.lines().filter(|line| {
        in_block ^= line.starts_with("```");
        !in_block && line.starts_with('#')
    });
    let anchor = |heading: &str| {
        let words = heading.trim_start_matches('#').trim().to_lowercase();
        let kept = words.chars().filter(|it| it.is_alphanumeric() || " -_".contains(*it));
        kept.map(|it| if it == ' ' { '-' } else { it }).collect()
    };
    headings.map(anchor).collect()
}

/// Returns the reason why a link is dead, or `None` if its target exists.
fn dead(page: &Path, target: &str) -> Option<String> {
    if target.starts_with("https://") || target.starts_with("mailto:") {
        return None;
    }
    let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
    let file = if file.is_empty() { page.to_owned() } else { page.parent().unwrap().join(file) };
    if !file.exists() {
        return Some("there is no such file".into());
    }
    let is_there =
        anchor.is_empty() || anchors(&fs::read_to_string(file).unwrap()).contains(anchor);
    (!is_there).then(|| "the page has no such heading".into())
}

/// Returns the command lines on a page: the lines of its shell blocks, and all text in backquotes.
fn command_lines(text: &str) -> Vec<String> {
    let mut all = Vec::new();
    let mut block = None;
    let joined = text.replace("\\\n", " ");
    for line in joined.lines() {
        if let Some(kind) = line.trim_start().strip_prefix("```") {
            block = if block.is_none() { Some(kind) } else { None };
        } else if block == Some("sh") {
            let line = line.split(" #").next().unwrap_or_default();
            all.extend(line.split([';', '|', '&', '(', ')']).map(|it| it.trim().to_owned()));
        } else if block.is_none() {
            all.extend(line.split('`').skip(1).step_by(2).map(str::to_owned));
        }
    }
    all
}

/// Returns the reason why a command line cannot work, or `None`. Only the names of commands and options are checked.
fn wrong(line: &str, commands: &[(String, Command)]) -> Option<String> {
    let mut words = line.split_whitespace().peekable();
    let program = words.next()?;
    if let Some(script) = program.strip_prefix("ci/") {
        return (!repository("ci").join(script).exists()).then(|| "there is no such script".into());
    }
    if program != "trilith" {
        return None;
    }
    let mut found = commands.iter().find(|(name, _)| name == program)?;
    while let Some(word) = words.peek() {
        let (name, command) = found;
        let inner = format!("{name} {word}");
        let is_word = word.chars().all(|it| it.is_ascii_lowercase());
        if let Some(inner) = commands.iter().find(|(name, _)| *name == inner) {
            found = inner;
        } else if !command.has_subcommands() || word.starts_with('-') {
            break;
        } else if is_word && command.get_positionals().next().is_none() {
            return Some(format!("{name} has no command {word}"));
        }
        words.next();
    }
    let (name, command) = found;
    let known = |option: &str| {
        let mut all = command.get_arguments();
        option == "help" || all.any(|it| it.get_long() == Some(option) && !it.is_hide_set())
    };
    let options = words.filter_map(|word| word.strip_prefix("--")).filter(|it| !it.is_empty());
    let mut names = options.map(|it| it.split(['=', ',', '.', ']']).next().unwrap_or_default());
    names.find(|it| !known(it)).map(|it| format!("{name} has no option --{it}"))
}

#[test]
fn every_link_leads_somewhere_and_every_command_exists() {
    let commands = commands();
    let mut faults = Vec::new();
    for page in pages() {
        let text = fs::read_to_string(&page).unwrap();
        let name = page.display();
        for target in links(&text) {
            faults.extend(dead(&page, target).map(|why| format!("{name}: {target}: {why}")));
        }
        for line in command_lines(&text) {
            faults.extend(wrong(&line, &commands).map(|why| format!("{name}: {line}: {why}")));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn dead_links_and_unknown_commands_are_found() {
    let commands = commands();
    let wrong = |line: &str| wrong(line, &commands);
    assert_eq!(wrong("trilith config check --json a.yaml"), None);
    assert_eq!(wrong("trilith cluster paint"), Some("trilith cluster has no command paint".into()));
    let option = "trilith config check has no option --loud";
    assert_eq!(wrong("trilith config check --loud"), Some(option.into()));
    assert_eq!(wrong("ci/nothing"), Some("there is no such script".into()));
    let page = repository("docs/guides/install.md");
    assert!(pages().contains(&page));
    assert_eq!(dead(&page, "nowhere.md"), Some("there is no such file".into()));
    assert_eq!(dead(&page, "#nowhere"), Some("the page has no such heading".into()));
    assert_eq!(dead(&page, "../../README.md#manual"), None);
}
