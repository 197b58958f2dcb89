//! A file with named sections, in the format of Go's txtar.

use std::cell::Cell;
use std::fs;
use std::path::{Path, PathBuf};

use crate::{Mode, compare_text, top, write};

pub(crate) const EXTENSION: &str = "txtar";

/// A file `NAME.txtar` with the inputs of a test and its expected answer:
///
/// ```text
/// An optional comment.
/// -- desired.yaml --
/// mtu: 9000
/// -- steps.txt --
/// set the MTU to 9000
/// ```
///
/// A section has exactly the bytes between its heading and the next one.
#[derive(Debug)]
pub struct Case {
    file: PathBuf,
    comment: String,
    sections: Vec<Section>,
}

#[derive(Debug)]
struct Section {
    name: String,
    text: String,
    is_read: Cell<bool>,
}

impl Section {
    fn new(name: &str) -> Self {
        Self { name: name.to_owned(), text: String::new(), is_read: Cell::new(false) }
    }
}

impl Case {
    /// Reads a file.
    ///
    /// # Panics
    /// The file is missing, has no section, or has two sections of the same name.
    pub fn read(file: impl AsRef<Path>) -> Self {
        let file = top().join(file);
        let text = fs::read_to_string(&file)
            .unwrap_or_else(|error| panic!("cannot read {}: {error}", file.display()));
        let mut comment = String::new();
        let mut sections: Vec<Section> = Vec::new();
        for line in text.split_inclusive('\n') {
            if let Some(name) = heading(line) {
                let is_new = sections.iter().all(|it| it.name != name);
                assert!(is_new, "{} has the section {name} twice", file.display());
                sections.push(Section::new(name));
            } else if let Some(section) = sections.last_mut() {
                section.text.push_str(line);
            } else {
                comment.push_str(line);
            }
        }
        assert!(!sections.is_empty(), "{} has no section", file.display());
        Self { file, comment, sections }
    }

    /// Returns the names of the sections, in the order of the file.
    pub fn names(&self) -> Vec<String> {
        self.sections.iter().map(|it| it.name.clone()).collect()
    }

    /// Returns the text of a section.
    ///
    /// # Panics
    /// The section is missing.
    pub fn section(&self, name: &str) -> &str {
        self.optional(name)
            .unwrap_or_else(|| panic!("{} has no section {name}", self.file.display()))
    }

    /// Returns the text of a section that a case may omit.
    pub fn optional(&self, name: &str) -> Option<&str> {
        let section = self.sections.iter().find(|it| it.name == name)?;
        section.is_read.set(true);
        Some(&section.text)
    }

    /// Compares a text with a section.
    ///
    /// # Errors
    /// The section is missing or differs. The error names the section and shows the difference.
    pub fn compare(&mut self, name: &str, actual: &str) -> Result<(), String> {
        self.compare_in(Mode::from_env(), name, actual)
    }

    /// Checks that the test has read or compared each section.
    ///
    /// # Errors
    /// The error names the first section that has no effect on the test.
    pub fn all_read(&self) -> Result<(), String> {
        match self.sections.iter().find(|it| !it.is_read.get()) {
            Some(Section { name, .. }) => {
                Err(format!("{}: the test does not read the section {name}", self.file.display()))
            }
            None => Ok(()),
        }
    }

    pub(crate) fn compare_in(
        &mut self,
        mode: Mode,
        name: &str,
        actual: &str,
    ) -> Result<(), String> {
        let place = format!("{}: the section {name}", self.file.display());
        let result = compare_text(&place, self.optional(name), actual);
        if result.is_err() && mode == Mode::Bless {
            return self.bless(name, actual);
        }
        result
    }

    /// Replaces or appends a section, and writes the file.
    fn bless(&mut self, name: &str, text: &str) -> Result<(), String> {
        let section =
            Section { name: name.to_owned(), text: text.to_owned(), is_read: Cell::new(true) };
        match self.sections.iter().position(|it| it.name == name) {
            Some(index) => self.sections[index] = section,
            None => self.sections.push(section),
        }
        let mut whole = self.comment.clone();
        whole.extend(self.sections.iter().map(|it| format_section(&it.name, &it.text)));
        write(&self.file, &whole)
    }
}

/// Returns the name of the section that begins with this line.
fn heading(line: &str) -> Option<&str> {
    line.trim_end_matches('\n').strip_prefix("-- ")?.strip_suffix(" --")
}

/// Returns a section with its heading. Panics if the text could not be read back unchanged.
pub(crate) fn format_section(name: &str, text: &str) -> String {
    assert!(text.is_empty() || text.ends_with('\n'), "{name} must end with a line break");
    let has_heading = text.split_inclusive('\n').any(|line| heading(line).is_some());
    assert!(!has_heading, "{name} has a line that looks like the heading of a section");
    format!("-- {name} --\n{text}")
}
