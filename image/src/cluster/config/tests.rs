//! Tests of messages and explanations: every sample loads and is explained, and every invalid file has exactly the
//! expected messages. `TRILITH_BLESS=1` writes the expected texts again; read the changes before you commit them.

mod fuzz; // broken files neither panic nor hang
mod speed; // checks 1,000 nodes within a time limit

use std::fs;
use std::path::{Path, PathBuf};

use trilith_config::cluster_file::{self, Checked};
use trilith_golden::{Case, compare, repository};
use trilith_node::explain::explain;

use super::render;
use crate::cluster::nodes;

/// Returns a folder below `tests/clusters` of the repository.
fn folder(name: &str) -> PathBuf {
    repository("tests/clusters").join(name)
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

fn without_colours(text: &str) -> String {
    anstream::adapter::strip_str(text).to_string()
}

/// Returns the sections of a case that are cluster files.
fn cluster_files(case: &Case) -> Vec<String> {
    let mut names = case.names();
    names.retain(|name| Path::new(name).extension().is_some_and(|it| it == "yaml"));
    names
}

/// Checks every cluster file `NAME.yaml` of a folder, and compares the messages with `NAME.txt`. Both are sections of a
/// `.txtar` file. They are files of their own only if a test gives the path to a program, or if the line breaks matter.
fn compare_messages(folder: &str, check: impl Fn(&str, &Checked)) {
    let messages = |name: &str, text: &str| {
        let checked = cluster_file::check(text);
        check(name, &checked);
        without_colours(&render::problems(name, text, &checked.problems))
    };
    let mut differing = Vec::new();
    for file in files(folder, ".txtar") {
        let mut case = Case::read(file);
        for name in cluster_files(&case) {
            let actual = messages(&name, case.section(&name));
            differing.extend(case.compare(&name.replace(".yaml", ".txt"), &actual).err());
        }
        differing.extend(case.all_read().err());
    }
    for file in files(folder, ".yaml") {
        let actual = messages(&name(&file), &fs::read_to_string(&file).unwrap());
        differing.extend(compare(file.with_extension("txt"), &actual).err());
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
        let actual = without_colours(&render::explanation(&explanation));
        differing.extend(compare(&file, &actual).err());
        explained.push(format!("{sample}.yaml"));
    }
    assert!(differing.is_empty(), "{}", differing.join("\n"));
    for sample in files("valid", ".yaml") {
        assert!(explained.contains(&name(&sample)), "no explanation of {}", sample.display());
    }
}
