//! Tests what the cluster needs from outside: BMCs and outlets, receivers of alerts, and targets for backups.

use std::thread::sleep;
use std::time::{Duration, Instant};

use trilith_cluster::selftest::probes::{POWER, Power};
use trilith_cluster::selftest::{Check, Fault, Line, Outcome, Reason, guest};
use trilith_config::cluster_file::Node;
use trilith_endpoints as endpoints;

use super::is_interrupted;
use super::nodes::{Access, ask};
use super::report::Report;
use crate::remote::api::{Api, is_missing};
use crate::remote::poll::AGAIN;

/// The time in which the coordinators choose one that fences.
const ELECTION: Duration = Duration::from_secs(30);

/// A target for backups.
pub(super) struct Target {
    /// Its position among all, from 1.
    pub(super) number: u32,
    pub(super) name: String,
    /// Why the VM cannot be backed up there.
    pub(super) obstacle: Option<Reason>,
}

/// Lets the cluster log in to the BMC and the outlets of each node. It sends no command for the power.
pub(super) fn power(access: Access<'_>, report: &mut Report) {
    report.step("BMCs and outlets");
    let deadline = Instant::now() + ELECTION;
    for node in access.0.nodes.values() {
        let (outcome, detail) = loop {
            match login(access, node) {
                Err(Reason::NotYet) if Instant::now() < deadline => sleep(AGAIN),
                Err(reason) => break (Outcome::NotTested(reason), String::new()),
                Ok(Power::Works) => break (Outcome::Passed, String::new()),
                Ok(Power::Unknown) => {
                    break (Outcome::NotTested(Reason::NotApplied), String::new());
                }
                Ok(Power::Fails(why)) => break (Outcome::Failed(Fault::NoPowerControl), why),
            }
        };
        report.explain(Line::new(Check::Bmc, outcome).on(node.id), &detail);
    }
}

/// Asks the coordinators in turn, because only one of them can answer.
fn login(access: Access<'_>, node: &Node) -> Result<Power, Reason> {
    if node.bmc.is_none() && node.outlets.is_empty() {
        return Err(Reason::NotConfigured);
    }
    for coordinator in access.0.coordinator_nodes() {
        if is_interrupted() {
            return Err(Reason::Interrupted);
        }
        if let Ok(power) = ask(access, coordinator, POWER, &node.id) {
            return Ok(power);
        }
    }
    Err(Reason::NotYet)
}

/// Sends a test message to each receiver.
pub(super) fn receivers(api: &mut Api, report: &mut Report) {
    let names: Vec<String> = api
        .config()
        .into_iter()
        .flat_map(|it| it.settings.alerts.receivers.keys())
        .map(ToString::to_string)
        .collect();
    if names.is_empty() || is_interrupted() {
        let reason = if names.is_empty() { Reason::NotConfigured } else { Reason::Interrupted };
        report.skip(Check::Receiver, reason);
        return;
    }
    report.step("alert receivers");
    let answer = api.call(&endpoints::test_alerts(), &());
    for (number, name) in (1..).zip(&names) {
        let found = answer.as_ref().map(|all| all.results.iter().find(|it| it.receiver == *name));
        let (outcome, detail) = match found.map(|it| it.map(|delivery| delivery.error.clone())) {
            Ok(Some(None)) => (Outcome::Passed, String::new()),
            Ok(Some(Some(why))) => (Outcome::Failed(Fault::Undelivered), why),
            Ok(None) => (Outcome::NotTested(Reason::NotApplied), String::new()),
            Err(error) => (Outcome::Failed(Fault::RequestFails), format!("{error:#}")),
        };
        report
            .explain(Line { number: Some(number), ..Line::new(Check::Receiver, outcome) }, &detail);
    }
}

/// The targets of the cluster file. Those of another installation are only read.
pub(super) fn configured(api: &mut Api) -> Vec<Target> {
    let known = api.get(&endpoints::list_targets()).map_or_default(|list| list.targets);
    let is_foreign = |name: &str| known.iter().any(|it| it.name == name && it.foreign);
    let all = (1..).zip(api.config().into_iter().flat_map(|it| &it.settings.backups.targets));
    all.map(|(number, (name, target))| Target {
        number,
        name: name.to_string(),
        obstacle: (target.is_read_only() || is_foreign(name.as_str())).then_some(Reason::ReadOnly),
    })
    .collect()
}

/// Lists each target.
pub(super) fn targets(api: &mut Api, report: &mut Report) -> Vec<Target> {
    let mut targets = configured(api);
    if targets.is_empty() {
        report.skip(Check::Target, Reason::NotConfigured);
    }
    for Target { number, name, obstacle } in &mut targets {
        report.step(&format!("backup target {name}"));
        let call = endpoints::list_backups(&name).query("name", guest::LABEL);
        let (outcome, detail) = match (!is_interrupted()).then(|| api.get(&call)) {
            None => (Outcome::NotTested(Reason::Interrupted), String::new()),
            Some(Ok(_)) => (Outcome::Passed, String::new()),
            Some(Err(error)) if is_missing(&error) => {
                (Outcome::NotTested(Reason::NotApplied), String::new())
            }
            Some(Err(error)) => (Outcome::Failed(Fault::TargetFails), format!("{error:#}")),
        };
        report
            .explain(Line { number: Some(*number), ..Line::new(Check::Target, outcome) }, &detail);
        *obstacle = obstacle.or((outcome != Outcome::Passed).then_some(Reason::Depends));
    }
    targets
}
