//! `trilith-tpm FOLDER`: runs before the agent on a machine that has a TPM and no bundle yet. It writes the TPM's
//! endorsement key to the folder of the boot ([`trilith_lifecycle::boot::FOLDER`]), and opens the bundles of the
//! medium there that are sealed to this TPM. Its working folder is for temporary files that only this TPM can read.

mod open; // opens sealed bundles
mod tpm; // access to the TPM through its tools

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use trilith_config::sealed_bundle;
use trilith_lifecycle::boot;

use tpm::Tpm;

fn main() -> ExitCode {
    let Some(folder) = std::env::args_os().nth(1) else {
        eprintln!("usage: trilith-tpm FOLDER, in a working folder of its own");
        return ExitCode::from(2);
    };
    match run(Path::new(&folder)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // The unit's standard error is the journal and the console.
            eprintln!("trilith-tpm: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(folder: &Path) -> Result<()> {
    let tpm = Tpm::endorsed()?;
    let path = folder.join(sealed_bundle::ENDORSEMENT);
    std::fs::write(&path, tpm.key.as_str())
        .with_context(|| format!("cannot write {}", path.display()))?;
    open::all(&tpm, &folder.join(boot::MEDIUM))
}
