use tempfile::TempDir;

use super::*;

const CASE: &str = "A comment.\n-- in --\na\r\n\n-- out --\nA\r\n\n";

/// Returns a folder with one case, and the path of the case.
fn folder_with(text: &str) -> (TempDir, PathBuf) {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("one.txtar");
    fs::write(&file, text).unwrap();
    (folder, file)
}

/// Returns the failures of a test that converts the section `in` to upper case.
fn failures(folder: &TempDir, least: usize, mode: Mode) -> String {
    let make = |case: &Case| case.section("in").to_uppercase();
    compare_cases(folder.path(), least, "out", make, mode).join("\n")
}

#[test]
fn sections_keep_their_bytes() {
    let (_folder, file) = folder_with("-- a --\n x\r\n\n--- y\n-- empty --\n-- last --");
    let case = Case::read(file);
    assert_eq!(case.names(), ["a", "empty", "last"]);
    assert_eq!(case.section("a"), " x\r\n\n--- y\n");
    assert_eq!(case.optional("empty"), Some(""));
    assert_eq!(case.optional("other"), None);
}

#[test]
fn a_wrong_case_fails() {
    for (text, message) in [
        ("-- in --\na\nb\n-- out --\nA\nC\n", "the section out differs from line 2"),
        ("-- in --\n", "the section out is missing"),
        ("-- in --\n-- typo --\n-- out --\n", "does not read the section typo"),
    ] {
        let (folder, file) = folder_with(text);
        let found = failures(&folder, 1, Mode::Compare);
        assert!(found.contains(message), "{found}");
        assert_eq!(fs::read_to_string(file).unwrap(), text);
    }
}

#[test]
fn a_folder_needs_enough_cases_and_nothing_else() {
    let (folder, file) = folder_with(CASE);
    assert_eq!(failures(&folder, 1, Mode::Compare), "");
    assert!(failures(&folder, 2, Mode::Compare).contains("has only 1 cases"));
    fs::remove_file(file).unwrap();
    assert!(failures(&folder, 0, Mode::Compare).contains("has only 0 cases"));
    fs::create_dir(folder.path().join("two")).unwrap();
    assert!(failures(&folder, 1, Mode::Compare).contains("two is not a case"));
}

#[test]
fn blessing_writes_only_the_answer() {
    for answer in ["", "-- out --\nold\n"] {
        let (folder, file) = folder_with(&format!("A comment.\n-- in --\na\r\n\n{answer}"));
        assert_eq!(failures(&folder, 1, Mode::Bless), "");
        assert_eq!(fs::read_to_string(file).unwrap(), CASE);
    }
}

#[test]
fn a_missing_file_does_not_equal_an_empty_text() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("new.txt");
    assert!(compare_file(&file, "", Mode::Compare).unwrap_err().contains("is missing"));
    compare_file(&file, "", Mode::Bless).unwrap();
    compare_file(&file, "", Mode::Compare).unwrap();
    assert!(compare_file(&file, "new\n", Mode::Compare).is_err());
}

#[test]
#[should_panic(expected = "has no section in")]
fn a_missing_input_fails() {
    let (folder, _) = folder_with("-- out --\n");
    failures(&folder, 1, Mode::Compare);
}

#[test]
#[should_panic(expected = "has the section in twice")]
fn a_repeated_section_fails() {
    let (_folder, file) = folder_with("-- in --\n-- in --\n");
    Case::read(file);
}

#[test]
#[should_panic(expected = "must end with a line break")]
fn a_text_without_a_last_line_break_is_not_written() {
    case::format_section("out", "text");
}

#[test]
#[should_panic(expected = "looks like the heading")]
fn a_text_with_a_heading_is_not_written() {
    case::format_section("out", "-- in --\n");
}

#[test]
fn paths_begin_at_the_top_of_the_repository() {
    assert!(repository("tests/golden/Cargo.toml").is_file());
    assert!(repository(PLANS).is_dir());
}
