//! Shell completions and man pages. The shells call `trilith` for each completion, so that it can offer the names of the
//! cluster. `trilith completions` writes their scripts and the man pages, for packages.

mod names; // VMs, images, templates and nodes

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::Args;
use clap_complete::env::{Bash, CompleteEnv, EnvCompleter, Fish, Zsh};

use crate::cli;
use crate::exit::Exit;
use crate::output;

/// Write shell completions and man pages, for packages.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Folder for the files, below which they lie as in /usr/share.
    #[arg(value_name = "DIR")]
    folder: PathBuf,
}

/// The variable with the name of the shell that asks for completions.
const VARIABLE: &str = "TRILITH_COMPLETE";

/// Each shell with its file below /usr/share, and the end of that file. zsh runs it in place of the first completion.
const SHELLS: [(&dyn EnvCompleter, &str, &str); 3] = [
    (&Bash, "bash-completion/completions/trilith.bash", ""),
    (&Zsh, "zsh/vendor-completions/_trilith", "_clap_dynamic_completer_trilith \"$@\"\n"),
    (&Fish, "fish/vendor_completions.d/trilith.fish", ""),
];

/// Answers a shell that asks for completions or for its script, and ends the program then.
pub(crate) fn answer() {
    CompleteEnv::with_factory(|| names::offered(cli::tree())).var(VARIABLE).complete();
}

/// Carries out the command.
pub(crate) fn run(options: &Options) -> Result<Exit> {
    for (shell, below, end) in SHELLS {
        let mut script = Vec::new();
        shell.write_registration(VARIABLE, "trilith", "trilith", "trilith", &mut script)?;
        write(&options.folder.join(below), &[&script, end.as_bytes()].concat())?;
    }
    let made = tempfile::tempdir().context("cannot create a temporary folder")?;
    clap_mangen::generate_to(cli::tree(), made.path())?;
    for page in fs::read_dir(made.path())? {
        let page = page?;
        write(&options.folder.join("man/man1").join(page.file_name()), &fs::read(page.path())?)?;
    }
    Ok(Exit::Ok)
}

/// Writes a file, and the folders above it.
fn write(path: &Path, content: &[u8]) -> Result<()> {
    let written = fs::create_dir_all(output::folder(path)).map_err(Into::into);
    written
        .and_then(|()| output::write_public(path, content))
        .with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_have_the_names_of_earlier_releases() {
        let folder = tempfile::tempdir().unwrap();
        run(&Options { folder: folder.path().to_owned() }).unwrap();
        for file in [
            "bash-completion/completions/trilith.bash",
            "zsh/vendor-completions/_trilith",
            "fish/vendor_completions.d/trilith.fish",
            "man/man1/trilith.1",
        ] {
            assert!(folder.path().join(file).is_file(), "{file}");
        }
    }
}
