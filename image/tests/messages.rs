//! Tests of the messages of `trilith`. Each file in `messages/` is a session in a new folder: command lines, each
//! followed by its output and exit code. `TRILITH_BLESS=1` writes the outputs again; read the changes before you commit
//! them.
#![expect(
    clippy::unwrap_used,
    reason = "a test ends by a panic; the exemption covers only #[test] functions"
)]

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Command;

use trilith_config::recovery::Code;
use trilith_golden::{compare, repository};

/// The prefix of a command line.
const PROMPT: &str = "$ ";

/// Runs the command lines of a session in a folder with some files of the repository.
fn run(session: &str) -> String {
    let folder = tempfile::tempdir().unwrap();
    for (from, to) in [
        ("tests/clusters/valid/eight.yaml", "cluster.yaml"),
        ("tests/clusters/invalid/coordinators-even.yaml", "wrong.yaml"),
        ("tests/released/511b983/identity.txt", "identity.txt"),
    ] {
        fs::copy(repository(from), folder.path().join(to)).unwrap();
    }
    let mut transcript = String::new();
    for line in session.lines().filter_map(|line| line.strip_prefix(PROMPT)) {
        let (output, code) = shell(folder.path(), line);
        // Replace the path of the temporary folder, which is different in each run.
        let output = output.replace(folder.path().to_str().unwrap(), "/folder");
        transcript.extend([PROMPT, line, "\n", &steady(&output)]);
        if code != 0 {
            writeln!(transcript, "[exit code {code}]").unwrap();
        }
        transcript.push('\n');
    }
    transcript
}

/// Runs a command line in a shell whose `PATH` begins with this build of `trilith`.
fn shell(folder: &Path, line: &str) -> (String, i32) {
    let program = Path::new(env!("CARGO_BIN_EXE_trilith")).parent().unwrap();
    let path = format!("{}:{}", program.display(), std::env::var("PATH").unwrap());
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("exec 2>&1; {line}")]).current_dir(folder).env("PATH", path);
    shell.env("XDG_CONFIG_HOME", folder.join(".config")).env_remove("TRILITH_LOGIN");
    shell.env("HOME", folder).env_remove("SUDO_USER");
    let output = shell.env("COLUMNS", "80").output().unwrap();
    (String::from_utf8(output.stdout).unwrap(), output.status.code().unwrap())
}

/// Replaces digests and recovery codes, which are different in each run.
fn steady(text: &str) -> String {
    let is_digest = |word: &str| word.len() == 64 && word.bytes().all(|it| it.is_ascii_hexdigit());
    let words = text.split_inclusive([' ', '\n']);
    let word = |word: &str| {
        if is_digest(word.trim_end()) {
            word.replace(word.trim_end(), "SHA256")
        } else if word.len() == 40 && word.parse::<Code>().is_ok() {
            "CODE\n".into()
        } else {
            word.into()
        }
    };
    words.map(word).collect()
}

#[test]
fn every_session_has_the_expected_output() {
    let mut differing = Vec::new();
    for entry in fs::read_dir(repository("image/tests/messages")).unwrap() {
        let path = entry.unwrap().path();
        let actual = run(&fs::read_to_string(&path).unwrap());
        differing.extend(compare(path, &actual).err());
    }
    assert!(differing.is_empty(), "{}", differing.join("\n"));
}
