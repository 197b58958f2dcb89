//! The blocks of `docs/tutorial.md`, and the comparison of its output blocks with real output.

use std::collections::VecDeque;
use std::fs;

use anyhow::{Context as _, Result, ensure};
use trilith_tests::artifact;
use trilith_types::yaml::{self, Value};

/// The beginnings of the commands that cannot run in the lab, each with its reason.
const SKIPPED: [(&str, &str); 6] = [
    ("cargo build", "the tests have built the programs"),
    ("trilith build", "the tests have built the image"),
    ("trilith usb", "containers boot from no USB stick"),
    ("cd /root/attic", "the test has its own folders"),
    ("trilith discover", "containers have no hardware to report"),
    ("trilith cluster test", "containers have neither KVM nor a watchdog"),
];

/// The words that follow a value which differs between runs: units, and the mark of a leader.
const AFTER_VOLATILE: [&str; 9] = ["B", "KiB", "MiB", "GiB", "TiB", "%", "s", "min", "leads"];

/// The commands that have not run yet, and the YAML blocks.
pub(super) struct Page {
    examples: VecDeque<Example>,
    pub(super) yaml: Vec<Value>,
}

/// A command line, and the output that the page shows for it.
pub(super) struct Example {
    pub(super) line: String,
    shown: Option<String>,
}

impl Page {
    /// Reads the page. An output block follows the last command before it.
    pub(super) fn read() -> Result<Self> {
        let text = fs::read_to_string(artifact::repository().join("docs/tutorial.md"))?;
        let mut page = Self { examples: VecDeque::new(), yaml: Vec::new() };
        for block in text.split("```").skip(1).step_by(2) {
            let (language, body) = block.split_once('\n').context("a block has no lines")?;
            match language {
                "sh" => page.examples.extend(body.lines().map(Example::new)),
                "yaml" => page.yaml.push(yaml::from_str(body)?),
                _ => {
                    let last = page.examples.back_mut().context("output without a command")?;
                    ensure!(last.shown.is_none(), "`{}` has two output blocks", last.line);
                    last.shown = Some(body.to_owned());
                }
            }
        }
        Ok(page)
    }

    /// Removes the next command that the lab can run, which must have this beginning.
    pub(super) fn take(&mut self, start: &str) -> Result<Example> {
        let next = self.next_runnable().with_context(|| format!("the page lacks `{start}`"))?;
        ensure!(next.line.starts_with(start), "the page has `{}`, not `{start}`", next.line);
        Ok(next)
    }

    /// Fails if a command is left that is not in [`SKIPPED`].
    pub(super) fn finish(&mut self) -> Result<()> {
        let left = self.next_runnable().map(|example| example.line);
        ensure!(left.is_none(), "the test does not know the command {left:?}");
        Ok(())
    }

    fn next_runnable(&mut self) -> Option<Example> {
        loop {
            let next = self.examples.pop_front()?;
            match SKIPPED.iter().find(|(start, _)| next.line.starts_with(start)) {
                Some((start, reason)) => println!("skipped: {start}: {reason}"),
                None => return Some(next),
            }
        }
    }
}

impl Example {
    fn new(line: &str) -> Self {
        let command = line.split_once(" #").map_or(line, |(command, _)| command);
        Self { line: command.trim().to_owned(), shown: None }
    }

    /// Fails if the page shows another output.
    pub(super) fn compare(&self, printed: &str) -> Result<()> {
        let Some(shown) = &self.shown else { return Ok(()) };
        ensure!(
            is_shown(shown, printed),
            "the output differs from docs/tutorial.md\n--- page\n{shown}--- real\n{printed}"
        );
        Ok(())
    }
}

/// Whether two outputs have the same [`masked`] words. In `shown`, `…` stands for any words.
fn is_shown(shown: &str, printed: &str) -> bool {
    let pattern = masked(shown);
    let pieces: Vec<&[&str]> = pattern.split(|word| *word == "…").collect();
    let words = masked(printed);
    let [first, middle @ .., last] = pieces.as_slice() else { return pattern == words };
    let Some(mut rest) = words.strip_prefix(*first) else { return false };
    for piece in middle.iter().filter(|piece| !piece.is_empty()) {
        let found = rest.windows(piece.len()).position(|window| window == *piece);
        let Some(start) = found else { return false };
        rest = &rest[start + piece.len()..];
    }
    rest.ends_with(last)
}

/// The words of a text, with `#` for each size, time, version and leader. Line breaks depend on the lengths of these
/// values, so they are ignored.
fn masked(text: &str) -> Vec<&str> {
    let mut words = Vec::new();
    for word in text.split_whitespace() {
        if AFTER_VOLATILE.contains(&word) {
            words.pop();
            words.push("#");
        } else if word.starts_with(|first: char| first.is_ascii_digit()) && word.contains('.') {
            words.push("#");
        } else {
            words.push(word);
        }
    }
    // A time can have two units.
    words.dedup_by(|word, before| *word == "#" && *before == "#");
    words
}

#[test]
fn only_volatile_values_and_omitted_text_may_differ() {
    assert!(is_shown("1.5 TiB free, hv1 leads", "20 GiB\n  free, hv2 leads"));
    assert!(is_shown("began 1 min 5 s ago on 2026.1.1-0", "began 9 s ago on 2027.2.3-4"));
    assert!(is_shown("a\n…\nd\n…", "a b c d e"));
    assert!(!is_shown("3 of 3 serve", "2 of 3 serve"));
    assert!(!is_shown("a b", "a b c"));
    assert!(!is_shown("a … c", "a b c d"));
    assert!(!is_shown("a … c … b …", "a b c"));
}
