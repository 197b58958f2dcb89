//! Characters that look like others, or like nothing: no-break spaces, curly quotes, dashes. They
//! come with text from web pages, chats and PDF files. A value that contains one looks right and is
//! refused.

use std::collections::BTreeSet;

use crate::cluster_file::{Checked, Position, Problem, Severity};

/// The largest number of lines that are reported.
const MOST: usize = 10;

/// Equal kinds of such characters, one after the other.
#[derive(Debug, PartialEq, Eq)]
struct Lookalike {
    position: Position,
    name: &'static str,
    help: &'static str,
}

/// Reports look-alike characters outside of comments. In a file with errors they are errors, and
/// replace those that follow from them. In a valid file they are warnings, because a disk's model
/// or a user can contain one.
pub(in crate::cluster_file) fn report_lookalikes(text: &str, checked: &mut Checked) {
    let found = lookalikes(text);
    let lines = found.chunk_by(|a, b| (a.position.line, a.name) == (b.position.line, b.name));
    let lines: Vec<&Lookalike> = lines.filter_map(<[Lookalike]>::first).collect();
    if lines.is_empty() {
        return;
    }
    let severity = if checked.config.is_none() { Severity::Error } else { Severity::Warning };
    let secrets = checked.problems.iter().filter(|problem| problem.secret);
    let secrets: BTreeSet<usize> = secrets.map(|problem| problem.position.line).collect();
    checked.problems.retain(|problem| {
        problem.severity == Severity::Warning || problem.secret || !follows(problem, &found)
    });
    let more = lines.len().saturating_sub(MOST);
    for (number, one) in lines.iter().take(MOST).enumerate() {
        let is_last = more > 0 && number + 1 == MOST;
        let others = format!("; {more} more lines have such characters");
        checked.problems.push(Problem {
            severity,
            position: one.position,
            path: String::new(),
            reason: format!("there is {} here", one.name),
            value: None,
            help: Some(one.help.to_owned() + if is_last { others.as_str() } else { "" }),
            secret: secrets.contains(&one.position.line),
        });
    }
    checked.problems.sort_by_key(|problem| problem.position);
}

/// Whether a problem is at such a character, or about the structure of the text behind one.
fn follows(problem: &Problem, found: &[Lookalike]) -> bool {
    let Position { line, column, length } = problem.position;
    let before =
        found.partition_point(|it| (it.position.line, it.position.column) < (line, column));
    let at = found
        .get(before)
        .is_some_and(|it| it.position.line == line && it.position.column < column + length.max(1));
    at || (problem.path.is_empty() && before > 0)
}

/// All look-alike characters outside of comments, in the order of the file.
fn lookalikes(text: &str) -> Vec<Lookalike> {
    let mut found = Vec::new();
    // A byte order mark at the beginning is right.
    let start = usize::from(text.starts_with('\u{feff}'));
    for (index, line) in text.lines().enumerate().filter(|(_, line)| !line.is_ascii()) {
        search_line(index + 1, line, if index == 0 { start } else { 0 }, &mut found);
    }
    found
}

fn search_line(number: usize, line: &str, start: usize, found: &mut Vec<Lookalike>) {
    let chars: Vec<char> = without_comment(line).chars().collect();
    let is_latin = |at: usize| chars.get(at).is_some_and(char::is_ascii_alphanumeric);
    for (at, c) in chars.iter().enumerate().skip(start) {
        let among_latin = is_latin(at + 1) || (at > 0 && is_latin(at - 1));
        let Some((name, help)) = lookalike(*c, among_latin) else { continue };
        let position = Position { line: number, column: at + 1, length: 1 };
        match found.last_mut().filter(|last| last.name == name && last.ends_before(position)) {
            Some(last) => last.position.length += 1,
            None => found.push(Lookalike { position, name, help }),
        }
    }
}

impl Lookalike {
    fn ends_before(&self, next: Position) -> bool {
        let Position { line, column, length } = self.position;
        (line, column + length) == (next.line, next.column)
    }
}

/// A line without its comment. The comment of an SSH key is free text as well.
fn without_comment(line: &str) -> &str {
    let mut open = None;
    let mut before = ' ';
    for (at, c) in line.char_indices() {
        match (open, c) {
            (None, '#') if before.is_whitespace() => return &line[..at],
            (None, '"' | '\'') if before.is_whitespace() || "[{,:".contains(before) => {
                open = Some(c);
            }
            (Some(quote), _) if c == quote && before != '\\' => open = None,
            _ => {}
        }
        before = c;
    }
    line.split(" AAAA").next().unwrap_or(line)
}

/// The name of a look-alike character, and the advice. `among_latin`: whether a Latin letter or a
/// digit is beside it.
fn lookalike(c: char, among_latin: bool) -> Option<(&'static str, &'static str)> {
    Some(match c {
        '\u{a0}' | '\u{202f}' => ("a no-break space", "write an ordinary blank instead"),
        '\u{1680}' | '\u{2000}'..='\u{200a}' | '\u{205f}' | '\u{3000}' => {
            ("a space that is no ordinary blank", "write an ordinary blank instead")
        }
        '\u{200b}'..='\u{200d}' | '\u{2060}' | '\u{feff}' => {
            ("an invisible zero-width space", "remove it")
        }
        '\u{ad}'
        | '\u{180e}'
        | '\u{200e}'..='\u{200f}'
        | '\u{202a}'..='\u{202e}'
        | '\u{2061}'..='\u{206f}'
        | '\u{fe00}'..='\u{fe0f}' => ("an invisible character", "remove it"),
        '«' | '»' | '´' | '\u{2018}'..='\u{201f}' | '\u{2032}'..='\u{203a}' => {
            ("a curly quote", "write a straight one instead: \"")
        }
        '\u{2010}'..='\u{2015}' | '\u{2212}' | '\u{fe58}' | '\u{fe63}' | '\u{ff0d}' => {
            ("a dash that is no hyphen", "write a hyphen instead: -")
        }
        '\u{ff01}'..='\u{ff5e}' => {
            ("a full-width character", "write the ordinary character instead")
        }
        '\u{370}'..='\u{52f}' if among_latin => {
            ("a Greek or Cyrillic letter in a Latin word", "write the Latin letter instead")
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The places of the look-alike characters in a text: line, column, length, name.
    fn places(text: &str) -> Vec<(usize, usize, usize, &'static str)> {
        let place = |it: Lookalike| {
            let Position { line, column, length } = it.position;
            (line, column, length, it.name)
        };
        lookalikes(text).into_iter().map(place).collect()
    }

    #[test]
    fn lookalikes_are_found_at_their_place() {
        assert_eq!(
            places("a:\n\u{a0}\u{a0}b: “1”\n"),
            [(2, 1, 2, "a no-break space"), (2, 6, 1, "a curly quote"), (2, 8, 1, "a curly quote"),]
        );
        assert_eq!(places("range: 1–2"), [(1, 9, 1, "a dash that is no hyphen")]);
        assert_eq!(places("nаme: x")[0].1, 2);
        assert!(places("\u{feff}version: 1").is_empty());
        assert!(places("model: Größe Диск").is_empty());
    }

    #[test]
    fn comments_are_free_text() {
        assert!(places("# “quoted” – and more\na: b # 1–2").is_empty());
        assert!(places("keys: [ssh-ed25519 AAAAC3 Bob’s laptop]").is_empty());
        assert_eq!(places("a: \"b # –\""), [(1, 9, 1, "a dash that is no hyphen")]);
        assert_eq!(places("a: b#–"), [(1, 6, 1, "a dash that is no hyphen")]);
    }
}
