//! The command line.

use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result};
use clap::{Args, Parser, Subcommand};
use sd_notify::NotifyState;
use tokio::time::sleep;
use trilith_disks::trial as esp;
use trilith_lifecycle::health_check::{BOOTED, Before, FOLDER, LIMIT, Parts, RUN, STATE};
use trilith_types::backoff::Backoff;
use trilith_types::names::RootHash;
use trilith_types::status::trial::{TrialReport, TrialState};
use trilith_types::version::Version;

use crate::agent;
use crate::kept::{Held, Kept, put};
use crate::record::record;
use crate::trial::{self, Trial};

/// The first and the longest pause before a failed look at the release before this boot is repeated.
const FIRST: Duration = Duration::from_secs(1);
const LONGEST: Duration = Duration::from_mins(5);
/// The time that systemd grants for such a look, which waits for udev, in microseconds.
const LOOK: u32 = 900_000_000;

/// Health check of a new release: has the node rejoined what it was part of?
#[derive(Debug, Parser)]
#[command(name = "trilith-health-check", version, max_term_width = 80)]
pub(crate) struct Cli {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    places: Places,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Record what this node is part of, before it is rebooted into a new
    /// release.
    ///
    /// Fails if the agent does not answer: then no release may be activated.
    #[command(verbatim_doc_comment)]
    Remember {
        /// The new release.
        #[arg(long, value_name = "VERSION")]
        version: Version,
        /// The root hash of that release, if it is known.
        #[arg(long, value_name = "HASH", value_parser = root_hash)]
        root_hash: Option<RootHash>,
        /// The time limit for its health check in a boot, in seconds.
        #[arg(long, value_name = "SECONDS", default_value_t = LIMIT)]
        limit: u64,
    },
    /// Check the health of this boot, if its release is on trial.
    ///
    /// Ends when the release has passed and is marked so, or at the time limit,
    /// when the machine reboots. Its unit calls this.
    #[command(verbatim_doc_comment)]
    Run {
        #[command(flatten)]
        stage: Stage,
    },
}

/// Sockets and folders, which tests replace.
#[derive(Debug, Args)]
pub(crate) struct Places {
    #[arg(long, hide = true, global = true, default_value = agent::SOCKET)]
    pub(crate) socket: PathBuf,
    #[arg(long, hide = true, global = true, default_value = FOLDER)]
    pub(crate) state: PathBuf,
    #[arg(long, hide = true, global = true, default_value = RUN)]
    pub(crate) run: PathBuf,
}

/// Replacements for the boot loader and its files in tests.
#[derive(Debug, Args)]
pub(crate) struct Stage {
    /// A folder that replaces the ESP.
    #[arg(long, hide = true)]
    esp: Option<PathBuf>,
    /// The path of the system on trial on that ESP.
    #[arg(long, hide = true, requires = "esp")]
    counted: Option<String>,
    /// The running release.
    #[arg(long, hide = true, requires = "esp")]
    running: Option<String>,
    /// The command that reboots the machine.
    #[arg(long, hide = true, default_value = "systemctl reboot")]
    reboot: String,
}

/// Carries out a command.
pub(crate) fn run(cli: Cli) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let places = cli.places;
    match cli.command {
        Command::Remember { version, root_hash, limit } => {
            runtime.block_on(remember(&places, version, root_hash, limit))
        }
        Command::Run { stage } => runtime.block_on(check(&places, &stage)),
    }
}

async fn remember(
    places: &Places,
    version: Version,
    root: Option<RootHash>,
    limit: u64,
) -> Result<()> {
    let booted = places.run.join(BOOTED);
    let look = async || agent::look(&places.socket, &booted).await;
    let now = agent::at_rest(Duration::from_secs(1), look).await;
    let why = now.silent.unwrap_or_default();
    let status = now.status.with_context(|| format!("the agent does not answer: {why}"))?;
    let parts = Parts::of(&status, &now.links);
    let before = Before { version, root, from: status.version, limit, parts };
    Kept::new(places.state.clone()).remember(&before)
}

async fn check(places: &Places, stage: &Stage) -> Result<()> {
    let running = stage.running()?;
    let kept = Kept::new(places.state.clone());
    // Most boots follow no trial of another release: then the ESP need not be read.
    let other =
        kept.hold().filter(|_| kept.before().is_some_and(|it| it.version.as_str() != running));
    // An incomplete list of failed releases must hold up neither the health check of this boot nor its report.
    let has_looked = || {
        let what = "trilith-health-check: cannot check whether the release before this boot failed";
        let looked = other.as_ref().map_or(Ok(()), |it| look_back(&kept, it, stage, &running));
        looked.inspect_err(|why| eprintln!("{what}: {why:#}")).is_ok()
    };
    let ready = || sd_notify::notify(&[NotifyState::Ready]).context("cannot notify systemd");
    let (mut is_complete, mut stand) = (has_looked(), TrialState::Old);
    if let Some(counted) = stage.counted()? {
        let trial = Trial::new(places, stage, &kept, running.clone(), counted)?;
        trial::run(trial.sparing_files(!is_complete)).await?;
        if is_complete {
            return ready();
        }
        stand = TrialState::Proven;
    }
    // Without its record, the rollout would wait for the failed release for ever.
    let mut backoff = Backoff::new(FIRST, LONGEST);
    loop {
        let (version, failed) = (running.clone(), kept.failed());
        let said = TrialReport { version, stand: stand.clone(), failed };
        put(&places.run.join(STATE), &said.text()?)?;
        ready()?;
        if is_complete {
            return Ok(());
        }
        // No event tells when the ESP can be mounted, or `/var` has room.
        sleep(backoff.next_pause()).await;
        is_complete = has_looked();
    }
}

fn look_back(kept: &Kept, held: &Held, stage: &Stage, running: &str) -> Result<()> {
    // This fails outside of a unit.
    let _ = sd_notify::notify(&[NotifyState::ExtendTimeoutUsec(LOOK)]);
    let systems = stage.with_esp(esp::all)?;
    // The time is only shown, so a wrong clock does no harm.
    let at = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    // The updater writes the record of the next trial before it replaces a UKI that has used up its tries.
    kept.while_current(held, || record(kept, running, &systems, at))
}

impl Stage {
    /// The path of the system on trial in this boot.
    fn counted(&self) -> Result<Option<String>> {
        if self.esp.is_some() { Ok(self.counted.clone()) } else { esp::counted() }
    }

    /// The running release (`IMAGE_VERSION`, os-release(5)).
    fn running(&self) -> Result<String> {
        if let Some(version) = &self.running {
            return Ok(version.clone());
        }
        let path = "/usr/lib/os-release";
        let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {path}"))?;
        let version = text.lines().find_map(|line| line.strip_prefix("IMAGE_VERSION="));
        let version = version.with_context(|| format!("{path} has no IMAGE_VERSION"))?;
        Ok(version.trim_matches('"').to_owned())
    }

    /// Runs a function on the mounted ESP.
    pub(crate) fn with_esp<T>(
        &self,
        work: impl FnOnce(&std::path::Path) -> Result<T>,
    ) -> Result<T> {
        match &self.esp {
            Some(folder) => work(folder),
            None => esp::with_esp(work),
        }
    }

    /// Reboots the machine.
    pub(crate) fn reboot(&self) -> Result<()> {
        let words: Vec<&str> = self.reboot.split_whitespace().collect();
        let (program, arguments) = words.split_first().context("the reboot command is empty")?;
        trilith_disks::exec::run(program, arguments)
    }
}

fn root_hash(text: &str) -> Result<RootHash, String> {
    RootHash::try_from(text.to_owned()).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_command_line_is_sound_and_its_help_fits_80_columns() {
        Cli::command().debug_assert();
        let mut cli = Cli::command();
        cli.build();
        for command in std::iter::once(&mut cli.clone()).chain(cli.get_subcommands_mut()) {
            let help = command.render_long_help().to_string();
            let long: Vec<_> = help.lines().filter(|line| line.chars().count() > 80).collect();
            assert!(long.is_empty(), "{long:#?}");
        }
    }
}
