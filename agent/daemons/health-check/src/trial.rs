//! The health check of a boot on trial, from its start to its result.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use nix::time::{ClockId, clock_gettime};
use sd_notify::NotifyState;
use tokio::time::sleep;
use trilith_disks::trial as esp;
use trilith_lifecycle::boot::Name;
use trilith_lifecycle::health_check::{BOOTED, Before, STATE, evaluate};
use trilith_types::backoff::Backoff;
use trilith_types::names::RootHash;
use trilith_types::status::trial::{Spent, TrialFailure, TrialReport, TrialState, Verdict};
use trilith_types::version::Version;

use crate::agent;
use crate::cli::{Places, Stage};
use crate::kept::{Kept, put};

/// The first and the longest pause between two checks. The agent is polled, because an agent that hangs sends no
/// events. A result that comes a few seconds later delays nothing.
const FIRST: Duration = Duration::from_secs(1);
const LONGEST: Duration = Duration::from_secs(5);
/// The time until the next sign of life, after which systemd stops this program, in microseconds.
const ALIVE: u32 = 180_000_000;

/// A boot on trial.
pub(crate) struct Trial<'a> {
    places: &'a Places,
    stage: &'a Stage,
    kept: &'a Kept,
    /// The running release.
    running: String,
    /// The path of its system on the ESP.
    counted: String,
    /// The number of this try.
    number: u32,
    before: Before,
    spent: Spent,
    spares_files: bool,
}

impl<'a> Trial<'a> {
    /// Continues with the time already used, if this program has run before in this boot.
    pub(crate) fn new(
        places: &'a Places,
        stage: &'a Stage,
        kept: &'a Kept,
        running: String,
        counted: String,
    ) -> Result<Self> {
        let version: Version = running.parse()?;
        let remembered = kept.before().filter(|before| before.version == version);
        if remembered.is_none() {
            eprintln!(
                "trilith-health-check: no record from before the upgrade: only agent and network are checked"
            );
        }
        let before = remembered.unwrap_or_else(|| Before::unknown(version));
        let name = PathBuf::from(&counted);
        let name = name.file_name().and_then(|it| it.to_str()).unwrap_or_default();
        let number = Name::of(name).and_then(|name| name.tries).map_or(0, |it| it.done);
        let spent = spent(places).unwrap_or_default();
        Ok(Self {
            places,
            stage,
            kept,
            running,
            counted,
            number,
            before,
            spent,
            spares_files: false,
        })
    }

    /// With `true`, leaves the files in `/var` to the trial before this boot, whose result is not known yet.
    pub(crate) fn sparing_files(self, spares_files: bool) -> Self {
        Self { spares_files, ..self }
    }

    fn limit(&self) -> Duration {
        Duration::from_secs(self.before.limit)
    }

    /// Evaluates the boot. A boot that cannot be marked as proven is not proven.
    async fn look(&self) -> Verdict {
        let now = agent::look(&self.places.socket, &self.places.run.join(BOOTED)).await;
        let verdict = evaluate(&self.before, &now);
        if verdict != Verdict::Proven {
            return verdict;
        }
        let marked = self.stage.with_esp(|folder| {
            esp::bless(folder, &self.counted)?;
            // The node boots without this as well.
            complain(
                esp::settle_loader(folder)
                    .context("cannot update the second copy of the boot loader"),
            );
            Ok(())
        });
        match marked {
            Ok(()) => Verdict::Proven,
            Err(error) => {
                let reason = format!(
                    "esp: the release has passed and cannot be marked as proven: {error:#}"
                );
                Verdict::Waiting { reasons: vec![reason] }
            }
        }
    }

    /// Reports the state of the trial to people, and records it for the next boot.
    fn tell(&self, verdict: &Verdict) {
        let (number, limit, spent) = (self.number, self.before.limit, self.spent.clone());
        let stand = TrialState::Trial { number, limit, spent, verdict: verdict.clone() };
        self.leave(verdict, false);
        self.say(stand);
    }

    fn say(&self, stand: TrialState) {
        let failed = self.kept.failed();
        let said = TrialReport { version: self.running.clone(), stand, failed };
        let text = said.text().context("cannot write the report as YAML");
        complain(text.and_then(|text| put(&self.places.run.join(STATE), &text)));
        for line in said.lines() {
            eprintln!("{line}");
        }
        if let Some(line) = said.lines().first() {
            // This fails outside of a unit.
            let _ = sd_notify::notify(&[NotifyState::Status(line)]);
        }
    }

    /// Records the failure reason for the next boot. A full `/var` must not stop the health check.
    fn leave(&self, verdict: &Verdict, over: bool) {
        if self.spares_files {
            return;
        }
        let command_line = std::fs::read_to_string("/proc/cmdline").unwrap_or_default();
        let root = RootHash::of_command_line(&command_line);
        let version = self.before.version.clone();
        complain(self.kept.put_why(&TrialFailure {
            version,
            root,
            why: verdict.to_string(),
            over,
        }));
    }

    /// Removes the files of the trial and reports that the release has passed.
    fn proven(&self) {
        let close = |()| if self.spares_files { Ok(()) } else { self.kept.close() };
        complain(self.kept.forgive(&self.before.version).and_then(close));
        self.say(TrialState::Proven);
    }
}

/// Checks the boot until its release has passed.
///
/// # Errors
/// The time limit was reached, and the machine reboots.
pub(crate) async fn run(mut trial: Trial<'_>) -> Result<()> {
    let mut backoff = Backoff::new(FIRST, LONGEST);
    let mut told: Option<Verdict> = None;
    loop {
        let _ = sd_notify::notify(&[NotifyState::ExtendTimeoutUsec(ALIVE)]);
        let verdict = trial.look().await;
        let now = since_start()?;
        trial.spent.hear(now, &verdict);
        if verdict == Verdict::Proven {
            trial.proven();
            return Ok(());
        }
        if told.as_ref() != Some(&verdict) {
            trial.tell(&verdict);
            backoff.reset();
        }
        let left = trial.spent.left(trial.limit(), now);
        let counts = !matches!(verdict, Verdict::Inconclusive { .. });
        if counts && left.is_zero() {
            trial.leave(&verdict, true);
            trial.stage.reboot().context("the time of this boot is over, and the reboot failed")?;
            bail!("the time of this boot is over, and it reboots: {verdict}");
        }
        told = Some(verdict);
        let pause = backoff.next_pause();
        sleep(if counts { pause.min(left) } else { pause }).await;
    }
}

/// Reads the time that an earlier run in this boot has used.
fn spent(places: &Places) -> Option<Spent> {
    let text = std::fs::read_to_string(places.run.join(STATE)).ok()?;
    let said = TrialReport::parse(&text).ok()?;
    match said.stand {
        TrialState::Trial { spent, .. } => Some(spent),
        TrialState::Old | TrialState::Proven => None,
    }
}

/// The time since the machine was started, by the monotonic clock.
fn since_start() -> Result<Duration> {
    let time = clock_gettime(ClockId::CLOCK_BOOTTIME).context("cannot read the clock")?;
    Ok(Duration::from(time))
}

fn complain(done: Result<()>) {
    if let Err(error) = done {
        eprintln!("trilith-health-check: {error:#}");
    }
}
