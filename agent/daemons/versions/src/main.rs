//! `trilith-versions`: selects the major versions of Ceph and Postgres that this node runs.
//! [`trilith_lifecycle::versions`] decides.

mod database; // the databases of all versions
mod join; // the version of Ceph for a node with a new /var
mod links; // the links that select programs and data

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context as _, Result, anyhow};
use clap::Parser;
use serde::Serialize;
use serde::de::DeserializeOwned;
use trilith_disks::exec;
use trilith_disks::state::put;
use trilith_lifecycle::versions::{Major, RECORD, REQUEST, STATE, Setup, State, Step, UNDECIDED};
use trilith_types::yaml;

/// Select the major versions of Ceph and Postgres. systemd units call this program.
#[derive(Parser)]
enum Command {
    /// Select the versions that the node ran before this boot.
    Boot,
    /// Before the first daemon of Ceph on a new /var, select the version that the cluster runs.
    Join {
        /// If no monitor answers and `CLUSTER_EXISTS` is not set, take the oldest version that knows the keys, and at least this one.
        #[arg(long, value_name = "VERSION", num_args = 0..=1, default_missing_value = "0")]
        or_form: Option<Major>,
    },
    /// Carry out the request of the controller.
    Change,
}

fn main() -> ExitCode {
    let done = match Command::parse() {
        Command::Boot => boot(),
        Command::Join { or_form } => join::run(or_form),
        Command::Change => change(),
    };
    if let Err(error) = &done {
        // The unit's standard error is the journal.
        eprintln!("trilith-versions: {error:#}");
    }
    ExitCode::from(u8::from(done.is_err()))
}

fn boot() -> Result<()> {
    let installed = links::installed()?;
    let recorded = read::<Setup>(RECORD)?;
    // The releases without a record created this folder on every node.
    let unrecorded = Some(Setup::UNRECORDED).filter(|it| database::folder(it.postgresql).exists());
    if recorded.or(unrecorded).is_none() {
        store(UNDECIDED, "")?;
    }
    let setup = Setup::at_boot(recorded.or(unrecorded), &installed);
    let setup = setup.context("this release lacks Ceph or PostgreSQL")?;
    // The services also start if /var is full.
    let stored = if recorded == Some(setup) { Ok(()) } else { record(&setup) };
    links::select(&setup)?;
    let databases = database::identifiers(&installed);
    let state = State { installed, setup, pending: None, failed: None, databases };
    write(STATE, &state)?;
    state
        .plan(&setup)
        .map_err(|why| anyhow!("{why}, which this node has run: start its previous release"))?;
    stored
}

/// Takes the request, and reports the result. The controller repeats a request that has failed, or sends another.
fn change() -> Result<()> {
    let wanted = read::<Setup>(REQUEST);
    remove(Path::new(REQUEST))?;
    let Some(wanted) = wanted? else { return Ok(()) };
    let mut state: State = read(STATE)?.context("trilith-versions.service has failed")?;
    if state.pending.is_none() && state.setup == wanted {
        return Ok(());
    }
    // A failure stays visible while the same request is tried again.
    state.failed = state.failed.filter(|_| state.pending == Some(wanted));
    state.pending = Some(wanted);
    write(STATE, &state)?;
    let steps = state.plan(&wanted).map_err(anyhow::Error::msg);
    let done = steps.and_then(|steps| steps.into_iter().try_for_each(|it| apply(it, &wanted)));
    state.failed = done.as_ref().err().map(|error| format!("{error:#}"));
    if done.is_ok() {
        (state.setup, state.pending) = (wanted, None);
    }
    state.databases = database::identifiers(&state.installed);
    // A request from the time of this work may be outdated.
    remove(Path::new(REQUEST))?;
    write(STATE, &state)?;
    done
}

fn apply(step: Step, setup: &Setup) -> Result<()> {
    eprintln!("{step}");
    let done = match step {
        Step::CheckSpace(version) => database::check_space(version),
        Step::Stop => database::stop(),
        Step::SetAside(version) => database::set_aside(version),
        Step::Convert(from, to) => database::convert(from, to),
        Step::RemoveOlder(version) => database::remove_older(version),
        Step::Record => record(setup).and_then(|()| links::select(setup)),
        // The agent starts the units that do not run, and reports those that fail.
        Step::Restart(daemon) => exec::run(
            "systemctl",
            &["try-restart", "--no-block", &format!("ceph-{}@*.service", daemon.name())],
        ),
    };
    done.with_context(|| format!("cannot {step}"))
}

fn record(setup: &Setup) -> Result<()> {
    store(RECORD, &yaml::to_string(setup)?)
}

/// Writes a file in `/var`, whose folder may be missing.
fn store(path: &str, text: &str) -> Result<()> {
    Path::new(path).parent().map_or(Ok(()), fs::create_dir_all)?;
    put(Path::new(path), text)
}

/// Reads a file; `None`: it does not exist.
fn read<T: DeserializeOwned>(path: &str) -> Result<Option<T>> {
    let text = existing(fs::read_to_string(path)).with_context(|| format!("cannot read {path}"))?;
    text.map(|text| yaml::from_str(&text))
        .transpose()
        .with_context(|| format!("cannot parse {path}"))
}

fn write(path: &str, value: &impl Serialize) -> Result<()> {
    put(Path::new(path), &yaml::to_string(value)?)
}

/// Removes a file, a link or a whole folder, if it exists.
fn remove(path: &Path) -> Result<()> {
    let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    existing(removed).map(drop).with_context(|| format!("cannot remove {}", path.display()))
}

/// Turns the error about a missing file into `None`.
fn existing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
