//! `trilith-install`: installs a node on its disk, from the medium that was booted. Its unit starts it when the agent
//! has requested an installation, and it ends with a reboot.
//!
//! `trilith-install boot-installed` boots the disk that was installed from this medium, if there is one. It is for
//! media without node bundles.
//!
//! `var-step DEVICE MARK` and `var-progress DEVICE` print decisions for the script `var-encryption`.

use std::io::{self, Write as _};
use std::process::ExitCode;

use anyhow::{Result, anyhow};
use trilith_installer::{encryption, install};

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let done = match words[..] {
        [] => install::run(),
        ["boot-installed", ..] => install::boot_installed(),
        ["var-step", device, mark] => encryption::step(device, mark).and_then(|it| print(&it)),
        ["var-progress", device] => encryption::progress(device).and_then(print),
        _ => Err(anyhow!("usage: trilith-install [boot-installed]")),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // The unit's standard error is the journal.
            eprintln!("trilith-install: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn print(line: &str) -> Result<()> {
    Ok(writeln!(io::stdout(), "{line}")?)
}
