//! `trilith-initrd STAGE`: runs one stage of the initrd. Each stage has a unit of its own.

use std::process::ExitCode;

use anyhow::bail;
use trilith_initrd::{root, var};

mod progress; // extends the time limit of the unit

fn main() -> ExitCode {
    let stage = std::env::args().nth(1).unwrap_or_default();
    let done = match stage.as_str() {
        "root" => root::run(),
        "var" => {
            std::thread::spawn(progress::report);
            var::run()
        }
        _ => (|| bail!("usage: trilith-initrd root|var"))(),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // The unit's standard error is the journal and the console.
            eprintln!("trilith-initrd {stage}: {error:#}");
            ExitCode::FAILURE
        }
    }
}
