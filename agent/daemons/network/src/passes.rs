//! Compares the kernel with the records and applies the difference, in a thread of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixDatagram;
use std::time::{Duration, Instant};
use std::{fs, io, mem};

use anyhow::{Context as _, Result};
use tokio::sync::watch;
use trilith_nftables::Nftables;
use trilith_node::vm_networks::announcements::Announcements;
use trilith_node::vm_networks::answers::{self, Answers};
use trilith_node::vm_networks::kernel::{Observed, Step};
use trilith_node::vm_networks::ruleset::{FIREWALL, Ruleset, has_rules};
use trilith_node::vm_networks::settings::Settings;
use trilith_node::vm_networks::{Arrival, Check, Scope, names};
use trilith_types::names::{MacAddr, NetName};
use trilith_types::networks::catalog::{self, Catalog, Finding};

use crate::events::Events;
use crate::guard::Sentry;
use crate::kernel::Kernel;
use crate::zebra::Zebra;
use crate::{files, functions};

/// The last records. The controller's file is missing while it has no ZooKeeper after its start.
pub(crate) const KEPT: &str = "/run/trilith-network/networks.json";
/// The longest time between two passes. Nothing reports the removal of a table of nftables.
const PERIOD: Duration = Duration::from_secs(10);
/// The time between two looks for flushed rules. Each reads the sets of the tables.
const AUDIT: Duration = Duration::from_secs(30);
/// The shortest time from a pass with problems to the next one, which the changes of the first would trigger at once.
const AFTER_FAILURE: Duration = Duration::from_millis(250);
/// Maximum of problems in the report, and of steps of one pass in the log.
const LISTED: usize = 10;
/// Maximum of ports for which one pass asks FRR.
const ASKED: usize = 100;

/// The result of a pass, for the main thread.
#[derive(Debug, Clone, Default)]
pub(crate) struct Outcome {
    pub(crate) waiting: BTreeMap<MacAddr, Arrival>,
    pub(crate) checks: BTreeMap<(NetName, MacAddr), Check>,
    pub(crate) problems: Vec<String>,
    pub(crate) findings: BTreeSet<Finding>,
}

/// The inode of a file, and the time of its last change.
type Version = Option<(u64, i64, i64)>;

struct Passes {
    settings: Settings,
    events: Events,
    host: Host,
    /// `None`: there were no records since the boot. Then nothing is changed.
    catalog: Option<Catalog>,
    version: Version,
    outcomes: watch::Sender<Outcome>,
}

/// The kernel and the responder, with what they have got last.
struct Host {
    kernel: Kernel,
    nftables: Nftables,
    sentry: Sentry,
    /// `None`: unknown, so the tables are replaced.
    ruleset: Option<Ruleset>,
    /// When the tables were last known to exist.
    probed: Instant,
    /// When the rules were last listed.
    audited: Instant,
    /// Whether the node's firewall had rules then.
    has_firewall: bool,
    answers: Option<Answers>,
    announcements: Announcements,
    /// The moment from which [`Self::announcements`] counts the time.
    started: Instant,
}

/// Starts the thread. Returns the socket that takes the Ethernet address of a waiting port that has sent a frame.
pub(crate) fn start(settings: Settings, outcomes: watch::Sender<Outcome>) -> Result<UnixDatagram> {
    let (events, heard) = Events::open().context("cannot subscribe to the kernel's events")?;
    // With br_netfilter, the node's firewall would drop the frames between VMs. The image does not load that module.
    for family in ["iptables", "ip6tables"] {
        let _ = fs::write(format!("/proc/sys/net/bridge/bridge-nf-call-{family}"), "0");
    }
    let run = move || -> Result<()> {
        let nftables = Nftables::open().context("cannot load libnftables")?;
        let host = Host {
            kernel: Kernel::open()?,
            nftables,
            sentry: Sentry::default(),
            ruleset: None,
            probed: Instant::now(),
            audited: Instant::now(),
            has_firewall: true,
            answers: None,
            announcements: Announcements::default(),
            started: Instant::now(),
        };
        Passes { settings, events, host, catalog: files::load(KEPT).ok(), version: None, outcomes }
            .run()
    };
    std::thread::Builder::new().spawn(|| run().inspect_err(|error| eprintln!("{error:#}")))?;
    Ok(heard)
}

fn version() -> Version {
    fs::metadata(catalog::FILE).ok().map(|file| (file.ino(), file.mtime(), file.mtime_nsec()))
}

impl Passes {
    fn run(mut self) -> Result<()> {
        loop {
            let begin = Instant::now();
            let passed = self.pass();
            // A pass that fails asks no questions.
            let question = self.host.announcements.next().filter(|_| passed.is_ok());
            let mut outcome = passed.unwrap_or_else(|error| Outcome {
                problems: vec![format!("{error:#}")],
                ..self.outcomes.borrow().clone()
            });
            outcome.problems.truncate(LISTED);
            for problem in
                outcome.problems.iter().filter(|it| !self.outcomes.borrow().problems.contains(it))
            {
                eprintln!("{problem}");
            }
            let pause = if outcome.problems.is_empty() { Duration::ZERO } else { AFTER_FAILURE };
            self.outcomes.send_replace(outcome);
            #[expect(clippy::disallowed_methods, reason = "limits the rate of passes that fail")]
            std::thread::sleep(pause.saturating_sub(begin.elapsed()));
            let known = self.version;
            let rest = question.map_or(PERIOD, |at| at.saturating_sub(self.host.started.elapsed()));
            self.events.wait(rest.min(PERIOD), || version() != known)?;
        }
    }

    fn pass(&mut self) -> Result<Outcome> {
        let heard = mem::take(&mut self.events.heard);
        if mem::replace(&mut self.version, version()) != self.version && self.version.is_some() {
            let catalog = files::load(catalog::FILE)
                .with_context(|| format!("cannot read {}", catalog::FILE))?;
            files::store(KEPT, self.catalog.insert(catalog))?;
        }
        let mut observed = self.host.observe()?;
        // The rules name interfaces, and a VM that has just ended has taken its own along.
        let guarded = self.guard(&observed).or_else(|_| {
            observed = self.host.observe()?;
            self.guard(&observed)
        });
        let mut problems = functions::provide(&self.settings, &observed);
        let findings = guarded.unwrap_or_else(|error| {
            problems.push(format!("{error:#}"));
            self.outcomes.borrow().findings.clone()
        });
        problems.extend(self.host.audit());
        problems.extend(self.host.apply(&observed.multicast_steps()));
        let Some(catalog) = &self.catalog else {
            return Ok(Outcome { problems, findings, ..Outcome::default() });
        };
        observed.heard = heard;
        self.events.cards = observed.links.keys().filter_map(|name| names::mac(name)).collect();
        let scope = Scope::new(&self.settings, catalog, &observed);
        self.host
            .set_rules(scope.ruleset())
            .context("cannot load the rules, so no port is connected")?;
        self.host
            .set_answers(scope.answers())
            .with_context(|| format!("cannot write {}", answers::FILE))?;
        problems.extend(self.host.apply(&scope.steps()));
        problems.extend(self.host.announce(&scope));
        problems.extend_from_slice(&scope.problems);
        let waiting = scope.waiting();
        // The entries without an address list the nodes that get the notices.
        self.events.cards.extend((!waiting.is_empty()).then_some(MacAddr([0; 6])));
        Ok(Outcome { waiting, checks: scope.checks(), problems, findings })
    }

    /// Protects the nodes from VMs, also before there are records, and returns the recent dangers.
    fn guard(&mut self, observed: &Observed) -> Result<BTreeSet<Finding>> {
        let none = Catalog::default();
        let scope = Scope::new(&self.settings, self.catalog.as_ref().unwrap_or(&none), observed);
        let Host { sentry, nftables, .. } = &mut self.host;
        let enforced = sentry.enforce(nftables, &scope).map_err(|error| short(&error));
        enforced.context("cannot load the rules that protect the nodes from VMs")?;
        Ok(sentry.findings(&scope))
    }
}

/// The beginning of an error of nftables. Its message repeats each failed command, and marks the place in it.
fn short(error: &io::Error) -> io::Error {
    let text = error.to_string();
    let lines: Vec<String> =
        text.lines().take(2).map(|it| it.chars().take(200).collect()).collect();
    io::Error::other(lines.join(": "))
}

impl Host {
    fn observe(&mut self) -> Result<Observed> {
        self.kernel.observe().context("cannot read the links and routes")
    }

    /// Looks for flushed rules. Own tables are then replaced. The firewall is the agent's, so its loss is only a problem.
    fn audit(&mut self) -> Option<String> {
        if self.audited.elapsed() >= AUDIT {
            self.audited = Instant::now();
            let samples = self.ruleset.as_ref().map_or_default(Ruleset::samples);
            self.has_firewall = self.is_filled(FIREWALL);
            if !samples.iter().all(|chain| self.is_filled(chain)) {
                eprintln!("loading all rules again: a table has lost them");
                self.ruleset = None;
            }
        }
        let problem = "the node's firewall has no rules: run `systemctl reload nftables` there";
        (!self.has_firewall).then(|| problem.to_owned())
    }

    fn is_filled(&mut self, chain: &str) -> bool {
        self.nftables.list(chain).is_ok_and(|it| has_rules(&it))
    }

    fn set_rules(&mut self, new: Ruleset) -> io::Result<()> {
        let old = self.ruleset.take();
        let mut commands = new.commands(old.as_ref());
        if commands.is_empty() && self.probed.elapsed() >= PERIOD {
            (commands, self.probed) = (new.probe(), Instant::now());
        }
        if !commands.is_empty()
            && let Err(error) = self.nftables.run(&commands)
        {
            if old.is_none() {
                return Err(short(&error));
            }
            eprintln!("loading all rules again: {}", short(&error));
            self.nftables.run(&new.commands(None)).map_err(|error| short(&error))?;
        }
        self.ruleset = Some(new);
        Ok(())
    }

    fn set_answers(&mut self, new: Answers) -> io::Result<()> {
        if self.answers.as_ref() != Some(&new) {
            files::store(answers::FILE, &new)?;
            self.answers = Some(new);
        }
        Ok(())
    }

    /// Repeats the events of the ports that FRR has missed, and returns the problems.
    fn announce(&mut self, scope: &Scope<'_>) -> Vec<String> {
        let now = self.started.elapsed();
        self.announcements.follow(scope.announcements(), now);
        let (mut zebra, mut problems) = (None, Vec::new());
        for (mac, port) in self.announcements.due(now).into_iter().take(ASKED) {
            let answer = zebra.get_or_insert_with(Zebra::open).ask(mac, &port);
            let steps = self.announcements.note(mac, answer, self.started.elapsed());
            problems.extend(self.apply(&steps));
        }
        problems.extend(self.announcements.problems());
        problems
    }

    /// Applies all steps, also after one has failed, and returns the failures.
    fn apply(&mut self, steps: &[Step]) -> Vec<String> {
        let (mut done, mut failures) = (Vec::new(), Vec::new());
        for step in steps {
            match self.kernel.apply(step) {
                Ok(()) if matches!(step, Step::Sysctl(..)) => {}
                Ok(()) => done.push(step),
                Err(error) => failures.push(format!("cannot {step}: {error}")),
            }
        }
        for step in done.iter().take(LISTED) {
            eprintln!("{step}");
        }
        if done.len() > LISTED {
            eprintln!("and {} more steps", done.len() - LISTED);
        }
        failures
    }
}
