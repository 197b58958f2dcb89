//! `trilith-mirror`: keeps the second system disk able to replace the first.

use std::process::ExitCode;

fn main() -> ExitCode {
    match trilith_installer::mirror::run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // The unit's standard error is the journal.
            eprintln!("trilith-mirror: {error:#}");
            ExitCode::FAILURE
        }
    }
}
