//! Golden tests: the expected outputs are files in the repository. With `TRILITH_BLESS=1`, a test writes its current
//! output instead of failing. Read the changes before you commit them.
//!
//! A golden file is either one whole output, or a [`Case`] with a section for each input and for the answer. Paths are
//! relative to the top of the repository, unless they are absolute. A *subject* is a folder below `agent/core/plans`.

mod case; // the format of a file with sections
mod plans; // the plans of a subject of the agent
mod status; // parts of the status of a node
mod stored; // data that an earlier release has stored
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{env, fs};

pub use case::Case;
pub use plans::check_plans;
pub use status::{faults, reworded};
pub use stored::{lost_values, recorded};

const PLANS: &str = "agent/core/plans";
/// The number of lines of each text that the report of a difference shows.
const SHOWN_LINES: usize = 30;

/// The reaction to an output that differs from the expected one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Compare,
    Bless,
}

impl Mode {
    fn from_env() -> Self {
        if env::var_os("TRILITH_BLESS").is_some() { Self::Bless } else { Self::Compare }
    }
}

/// Returns the absolute path of a file or folder of the repository.
pub fn repository(path: &str) -> PathBuf {
    top().join(path)
}

/// Compares a text with a whole file.
///
/// # Errors
/// The file is missing or differs. The error names the file and shows the difference.
pub fn compare(file: impl AsRef<Path>, actual: &str) -> Result<(), String> {
    compare_file(&top().join(file), actual, Mode::from_env())
}

/// Asserts that a text equals a whole file.
///
/// # Panics
/// The file is missing or differs.
pub fn check_file(file: impl AsRef<Path>, actual: &str) {
    compare(file, actual).unwrap_or_else(|difference| panic!("{difference}"));
}

/// Asserts for each case of a subject that `make` returns the text of its section `answer`.
///
/// # Panics
/// The folder has fewer than `least` cases, or anything but cases. An answer is missing or differs. `make` does not
/// read one of the other sections, which may have a misspelt name.
pub fn check_cases(subject: &str, least: usize, answer: &str, make: impl Fn(&Case) -> String) {
    let folder = repository(PLANS).join(subject);
    let failures = compare_cases(&folder, least, answer, make, Mode::from_env());
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Asserts that the case `SUBJECT/CASE` has one section for each file of a tree, by path, and no others.
///
/// # Panics
/// The tree is empty, or the case is missing or differs.
pub fn check_tree(case: &str, files: &BTreeMap<String, String>) {
    assert!(!files.is_empty(), "{case}: the tree is empty");
    let sections = files.iter().map(|(path, text)| case::format_section(path, text));
    check_file(case_file(case), &sections.collect::<String>());
}

/// Returns a section of the case `SUBJECT/CASE`, for a test that borrows its input.
///
/// # Panics
/// The case or the section is missing.
pub fn section(case: &str, name: &str) -> String {
    Case::read(case_file(case)).section(name).to_owned()
}

fn top() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn case_file(case: &str) -> PathBuf {
    repository(PLANS).join(format!("{case}.{}", case::EXTENSION))
}

fn compare_file(file: &Path, actual: &str, mode: Mode) -> Result<(), String> {
    let expected = fs::read_to_string(file).ok();
    let result = compare_text(&file.display().to_string(), expected.as_deref(), actual);
    if result.is_err() && mode == Mode::Bless {
        return write(file, actual);
    }
    result
}

/// Returns a message for each failure among the cases in a folder.
fn compare_cases(
    folder: &Path,
    least: usize,
    answer: &str,
    make: impl Fn(&Case) -> String,
    mode: Mode,
) -> Vec<String> {
    let files = entries(folder);
    let mut failures = Vec::new();
    if files.len() < least.max(1) {
        failures.push(format!("{} has only {} cases", folder.display(), files.len()));
    }
    for file in files {
        if file.extension().is_none_or(|it| it != case::EXTENSION) {
            failures.push(format!("{} is not a case", file.display()));
            continue;
        }
        let mut case = Case::read(&file);
        let actual = make(&case);
        failures.extend(case.compare_in(mode, answer, &actual).err());
        failures.extend(case.all_read().err());
    }
    failures
}

/// Returns the entries of a folder, sorted by name.
fn entries(folder: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> = fs::read_dir(folder)
        .and_then(|entries| entries.map(|entry| entry.map(|it| it.path())).collect())
        .unwrap_or_else(|error| panic!("cannot list {}: {error}", folder.display()));
    paths.sort();
    paths
}

/// Compares two texts. The error shows both from the first line that differs.
fn compare_text(place: &str, expected: Option<&str>, actual: &str) -> Result<(), String> {
    let Some(expected) = expected else {
        return Err(format!("{place} is missing; TRILITH_BLESS=1 writes it"));
    };
    if expected == actual {
        return Ok(());
    }
    let pairs = expected.split_inclusive('\n').zip(actual.split_inclusive('\n'));
    let equal_lines = pairs.take_while(|(old, new)| old == new).count();
    let [expected, actual] = [expected, actual].map(|text| {
        text.split_inclusive('\n').skip(equal_lines).take(SHOWN_LINES).collect::<String>()
    });
    Err(format!(
        "{place} differs from line {}; TRILITH_BLESS=1 writes it again\n\
         expected:\n{expected}\nactual:\n{actual}",
        equal_lines + 1
    ))
}

fn write(file: &Path, text: &str) -> Result<(), String> {
    fs::write(file, text).map_err(|error| format!("cannot write {}: {error}", file.display()))
}
