//! The mirror of the system disk, as a loop: observe → plan → apply. [`trilith_lifecycle::mirror`] plans the steps.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use trilith_disks::block::{self, Devices, News};
use trilith_disks::{booted, raid, state, table};
use trilith_lifecycle::mirror::{Desired, REQUEST, STATE, State, Step, WANTED, plan};
use trilith_node::var_space::{ENCRYPTION, FOLDER};
use trilith_types::yaml;

use crate::install::backoff;

mod look; // the disks and the array
mod root; // reads the running root from either disk
mod work; // the steps

/// Interval between observations: the array reports neither a failed disk nor its progress to udev.
const AGAIN: Duration = Duration::from_secs(10);

/// The last steps that succeeded, and the state of the encryption then, which changes a file on the ESP. Repeating them would
/// keep the ESP mounted and the firmware busy.
type Done = (Vec<Step>, Option<String>);

/// Maintains the mirror. Returns only with an error.
///
/// # Errors
/// The kernel's device events cannot be followed, or the state cannot be reported.
pub fn run() -> Result<()> {
    let devices = Devices::here();
    let news = News::listen(&devices)?;
    let (mut done, mut backoff) = (Done::default(), backoff::new());
    // Until udev has processed all disks, one would seem to be missing. An exit would count as a crash.
    while let Err(error) = block::settle() {
        eprintln!("waiting for udev: {error:#}");
        backoff::wait(backoff.next_pause())?;
    }
    loop {
        match pass(&devices, &mut done) {
            Ok(None) => {}
            Ok(Some(state)) => {
                backoff.reset();
                report(&state)?;
                news.wait_until(Instant::now() + AGAIN)?;
            }
            Err(error) => {
                report(&State { text: format!("{error:#}"), is_problem: booted::is_proven() })?;
                done = Done::default();
                backoff::wait(backoff.next_pause())?;
            }
        }
    }
}

/// Runs one pass. Returns the state, unless the pass has changed something.
fn pass(devices: &Devices, done: &mut Done) -> Result<Option<State>> {
    let desired: Option<Desired> = match fs::read_to_string(REQUEST) {
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        text => Some(yaml::from_str(&text?).context("cannot parse the agent's request")?),
    };
    if !raid::exists() {
        return prepare(devices, desired.is_some()).map(Some);
    }
    let observed = look::observe(devices, desired.as_ref())?;
    let (steps, state) = plan(desired.as_ref(), &observed);
    let next = (steps, fs::read_to_string(ENCRYPTION).ok());
    if next == *done {
        return Ok(Some(state));
    }
    for step in &next.0 {
        eprintln!("{step}");
        work::apply(devices, &observed, step).with_context(|| format!("cannot {step}"))?;
    }
    *done = next;
    Ok(None)
}

/// Asks the next boot to create the array, or withdraws that request.
fn prepare(devices: &Devices, is_wanted: bool) -> Result<State> {
    let path = Path::new(FOLDER).join(WANTED);
    if !is_wanted {
        if path.exists() {
            fs::remove_file(&path).with_context(|| format!("cannot remove {}", path.display()))?;
        }
        return Ok(State::fine("none"));
    }
    let layout = table::layout(&devices.named(&booted::record()?.disk)?)?;
    layout.context("the disk is a copy of the image: install the node from a medium")?;
    // The release before one on trial may be unable to boot a mirror.
    if !booted::is_proven() {
        return Ok(State::fine("waiting for the health check of this release"));
    }
    if !path.exists() {
        state::put(&path, "")?;
    }
    Ok(State::fine("none yet: it begins at the next boot"))
}

/// Reports a new state to the agent and the journal.
fn report(state: &State) -> Result<()> {
    let text = yaml::to_string(state)?;
    if fs::read_to_string(STATE).is_ok_and(|before| before == text) {
        return Ok(());
    }
    eprintln!("{}", state.text);
    state::put(Path::new(STATE), &text)
}
