//! Tests of messages and explanations: every sample loads and is explained, and every invalid file has exactly the
//! expected messages. `TRILITH_BLESS=1` writes the expected texts again; read the changes before you commit them.

mod fuzz; // broken files neither panic nor hang
mod speed; // checks 1,000 nodes within a time limit

use std::fs;
use std::path::{Path, PathBuf};

use trilith_core::config::cluster_file::{self, Checked};
use trilith_core::node::explain::explain;

use super::{nodes, render};

/// Returns a folder below `tests/clusters` of the repository.
fn folder(name: &str) -> PathBuf {
    trilith_golden::repository("tests/clusters").join(name)
}

/// Returns the files of a folder with this name ending, sorted by name.
fn files(name: &str, ending: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder(name)).unwrap();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    files.retain(|file| file.to_string_lossy().ends_with(ending));
    files.sort();
    assert!(!files.is_empty(), "no {ending} in {name}");
    files
}

fn name(file: &Path) -> String {
    file.file_name().unwrap().to_string_lossy().into_owned()
}

/// Compares a text, without its colours, with the golden file.
fn expect(file: &Path, coloured: &str, differing: &mut Vec<String>) {
    let actual = anstream::adapter::strip_str(coloured).to_string();
    differing.extend(trilith_golden::compare(file, &actual).err());
}

/// Checks every file of a folder and compares the messages.
fn compare_messages(folder: &str, check: impl Fn(&str, &Checked)) {
    let mut differing = Vec::new();
    for file in files(folder, ".yaml") {
        let text = fs::read_to_string(&file).unwrap();
        let checked = cluster_file::check(&text);
        check(&name(&file), &checked);
        let messages = render::problems(&name(&file), &text, &checked.problems);
        expect(&file.with_extension("txt"), &messages, &mut differing);
    }
    assert!(differing.is_empty(), "{}", differing.join("\n"));
}

#[test]
fn every_invalid_file_has_the_expected_messages() {
    compare_messages("invalid", |name, checked| {
        assert!(checked.config.is_none(), "{name} was taken");
        assert!(!checked.problems.is_empty(), "{name} was refused without a reason");
    });
}

#[test]
fn every_file_with_warnings_has_the_expected_messages() {
    compare_messages("warnings", |name, checked| {
        assert!(checked.config.is_some(), "{name} was refused");
        assert!(!checked.problems.is_empty(), "{name} was taken without a warning");
    });
}

#[test]
fn every_sample_loads_without_problems() {
    for file in files("valid", ".yaml") {
        let checked = cluster_file::check(&fs::read_to_string(&file).unwrap());
        assert_eq!(checked.problems, [], "{}", file.display());
        assert!(checked.config.is_some());
    }
}

/// `homelab.node-1.txt` is the expected explanation of node 1 of `homelab.yaml`.
#[test]
fn every_sample_has_the_expected_explanation() {
    let mut differing = Vec::new();
    let mut explained = Vec::new();
    for file in files("valid", ".txt") {
        let stem = file.file_stem().unwrap().to_string_lossy().into_owned();
        let (sample, node) = stem.split_once(".node-").expect("NAME.node-N.txt");
        let text = fs::read_to_string(folder("valid").join(sample).with_extension("yaml")).unwrap();
        let config = cluster_file::load(&text).unwrap();
        let node = nodes::find(&config, &file, node).unwrap().id;
        let explanation = explain(&config, node).unwrap();
        expect(&file, &render::explanation(&explanation), &mut differing);
        explained.push(format!("{sample}.yaml"));
    }
    assert!(differing.is_empty(), "{}", differing.join("\n"));
    for sample in files("valid", ".yaml") {
        assert!(explained.contains(&name(&sample)), "no explanation of {}", sample.display());
    }
}
