//! Tests the overview, metrics, history and logs, and alerts to real servers while nodes and services fail.

use std::time::Instant;

use anyhow::{Result, ensure};
use trilith_cluster::alerts::api::AlertList;
use trilith_cluster::alerts::messages::Event;
use trilith_cluster::overview::Overview;
use trilith_cluster::problems::Cause;
use trilith_tests::api::{COUNTER, ask, prepare, trilith};
use trilith_tests::command::output;
use trilith_tests::lab::{Lab, Spec};
use trilith_tests::quorums::{PATIENCE, start, within};
use trilith_tests::receivers::{ALL, PASSWORD, Receivers};
use trilith_tests::scenarios::Scenarios;

use crate::say;
use crate::vms::refused;

mod forecasts; // signatures that expire
pub(crate) mod past; // metrics, graphs, history and logs

#[test]
fn people_are_told_of_faults() -> Result<()> {
    let mut all = Scenarios::start();
    let lab = &Lab::tied(&Spec::sample()?)?;
    let receivers = &Receivers::start(lab, "20s")?;
    Receivers::configure_all(lab)?;
    lab.deliver()?;
    start(lab, &lab.names())?;
    prepare(lab)?;
    create_vms(lab)?;
    all.require("all receivers get a test", every_receiver_gets_a_test(lab, receivers))?;
    all.check("all is well", all_show_the_same_sentence(lab));
    let first = sender(lab)?;
    all.check("a service exits", an_exit_code_is_a_crash(lab, receivers, first));
    all.require("the sender fails", the_death_of_the_sender_is_sent_once(lab, receivers, first))?;
    all.check("the majority fails", the_last_coordinator_still_sends(lab, receivers, first));
    all.finish()
}

/// Creates the two VMs that the scenarios look at.
pub(crate) fn create_vms(lab: &Lab) -> Result<()> {
    trilith(lab, &format!("vm create web1 web10 {}", COUNTER.replace("none", "upstream"))).map(drop)
}

/// The overview of a node, without the pressure that other tests cause on the host.
pub(crate) fn overview(lab: &Lab, node: &str) -> Result<Overview> {
    let (status, answer) = ask(lab, node, "/v1/overview", &[])?;
    ensure!(status == 200, "{answer}");
    let mut overview: Overview = serde_json::from_value(answer)?;
    overview.attention.retain(|it| it.cause != Cause::Pressure);
    Ok(overview)
}

pub(crate) fn alerts(lab: &Lab) -> Result<AlertList> {
    Ok(serde_json::from_str(&trilith(lab, "alert list --json")?)?)
}

/// The output of a command, whatever its exit code is.
fn shown(lab: &Lab, words: &[&str]) -> Result<String> {
    let output = lab.inside(|| output(&mut lab.cluster().operate(words)?))?;
    Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
}

pub(crate) fn all_get(receivers: &Receivers, text: &str) -> Result<()> {
    within(PATIENCE, || {
        let lacking: Vec<_> =
            ALL.iter().filter(|name| !receivers.lines(name).concat().contains(text)).collect();
        ensure!(lacking.is_empty(), "{lacking:?} lack {text:?}: {:?}", receivers.lines("mail"));
        Ok(())
    })
}

pub(crate) fn every_receiver_gets_a_test(lab: &Lab, receivers: &Receivers) -> Result<()> {
    within(PATIENCE, || {
        let text = shown(lab, &["alert", "test"])?;
        ensure!(
            text.matches("FAILED").count() == 4 && text.matches("certificate").count() == 4,
            "{text}"
        );
        Ok(())
    })?;
    receivers.be_trusted(lab)?;
    let text = shown(lab, &["alert", "test"])?;
    ensure!(text.matches(" sent\n").count() == ALL.len(), "{text}");
    all_get(receivers, "alerts reach this receiver")?;
    ensure!(!lab.node("n1")?.shell("journalctl --output=cat")?.contains(PASSWORD));
    ensure!(!lab.node("n4")?.shell("cat /run/trilith/monitor/*")?.contains(PASSWORD));
    Ok(())
}

pub(crate) fn all_show_the_same_sentence(lab: &Lab) -> Result<()> {
    let status = lab.node("n1")?.until("all is well", PATIENCE, || {
        let status = shown(lab, &["status"])?;
        for name in lab.names() {
            let Overview { headline, resilience, attention, vms, .. } = overview(lab, name)?;
            ensure!(
                attention.is_empty() && resilience.safe && vms.is_some_and(|it| it.total == 2),
                "{name}: {headline}\n{status}"
            );
            ensure!(
                status.contains(&format!("{headline:.50}")) && status.contains(&resilience.text),
                "{headline}\n{status}"
            );
        }
        Ok(status)
    })?;
    println!("{status}");
    Ok(())
}

/// Java ends with an exit code after SIGINT, as it does with a full heap.
fn an_exit_code_is_a_crash(lab: &Lab, receivers: &Receivers, sender: &str) -> Result<()> {
    // The later scenarios count the alerts about the sender.
    let name = if sender == "n2" { "n3" } else { "n2" };
    let node = lab.node(name)?;
    node.until("ZooKeeper has run for a minute", PATIENCE, || {
        node.shell("since=$(systemctl show -P ActiveEnterTimestamp zookeeper); test $(($(date +%s) - $(date -d \"$since\" +%s))) -gt 61")
    })?;
    node.shell("systemctl kill --signal=INT zookeeper")?;
    all_get(receivers, &format!("zookeeper has crashed on {name}"))?;
    node.shell("journalctl --quiet UNIT=zookeeper.service UNIT_RESULT=exit-code | grep .")?;
    the_alert_ends(lab, receivers, name, 0)
}

/// The node that sends the alerts.
pub(crate) fn sender(lab: &Lab) -> Result<&str> {
    let last = "journalctl --output=cat --unit=trilith-monitor | grep 'sends the alerts' | tail -1";
    lab.node("n1")?.until("one node sends the alerts", PATIENCE, || {
        let leaders: Vec<&str> = lab
            .nodes()
            .filter(|it| it.shell(last).is_ok_and(|it| it.starts_with("this")))
            .map(|it| it.name())
            .collect();
        ensure!(leaders.len() == 1, "{leaders:?} do");
        Ok(leaders[0])
    })
}

/// Leaves the sender off.
fn the_death_of_the_sender_is_sent_once(
    lab: &Lab,
    receivers: &Receivers,
    leader: &str,
) -> Result<()> {
    let begin = Instant::now();
    lab.kill(leader)?;
    all_get(receivers, &format!("{leader} does not answer"))?;
    say("from the power cut of the sender to its alert", begin);
    for name in ALL {
        println!("{name}: {}", receivers.lines(name).last().map_or("", String::as_str));
    }
    refused(lab, "alert ack node-n9", "there is no alert")?;
    refused(lab, "alert silence --node n9 --for 1h", "there is no node")?;
    refused(lab, "alert silence --for 100d", "90 days")?;
    trilith(lab, &format!("alert ack node-{leader}"))?;
    println!("{}", trilith(lab, "alert silence --node n4 --for 1h --reason fans")?);
    within(PATIENCE, || {
        let status = shown(lab, &["status"])?;
        ensure!(
            status.contains("must not fail: ZooKeeper and Ceph would stop")
                && status.contains("began "),
            "{status}"
        );
        println!("{status}");
        Ok(())
    })?;
    ensure!(
        shown(lab, &["logs", "--lines=1"])?.contains(&format!("the lines of {leader} are missing"))
    );
    ensure!(
        alerts(lab)?
            .alerts
            .iter()
            .any(|it| it.acknowledged.as_ref().is_some_and(|it| it.by == "admin:alice"))
    );
    Ok(())
}

/// With one coordinator there is no ZooKeeper, no Ceph and no Postgres, and its Prometheus is stopped.
fn the_last_coordinator_still_sends(lab: &Lab, receivers: &Receivers, first: &str) -> Result<()> {
    let others: Vec<&str> = ["n1", "n2", "n3"].into_iter().filter(|it| *it != first).collect();
    let last = lab.node(others[1])?;
    last.until("it has the silence", PATIENCE, || {
        last.shell("grep fans /var/lib/trilith-monitor/ledger.json")
    })?;
    last.shell("systemctl freeze prometheus")?;
    lab.kill(others[0])?;
    let (beats, begin) = (receivers.lines("heartbeat").len(), Instant::now());
    all_get(receivers, "do not answer")?;
    say("from the loss of the majority to its alert", begin);
    ensure!(
        beats > 0 && receivers.lines("heartbeat").len() <= beats + 3,
        "the heartbeat goes on without a majority"
    );
    last.shell("systemctl thaw prometheus")?;
    start(lab, &[first, others[0]])?;
    the_alert_ends(lab, receivers, first, 0)?;
    println!("{}", receivers.lines("mail").join("\n"));
    past::has(lab, "history --kind alert", "do not answer: ended after")?;
    past::has(lab, "history acknowledge --who alice", "200 OK")?;
    let silences = alerts(lab)?.silences;
    ensure!(silences.len() == 1, "{silences:?}");
    trilith(lab, &format!("alert unsilence {}", silences[0].id))?;
    ensure!(alerts(lab)?.silences.is_empty());
    Ok(())
}

/// Waits for the end of the alert about a node. Its beginning and its end must each be sent once.
///
/// `earlier`: the number of notices before the fault.
pub(crate) fn the_alert_ends(
    lab: &Lab,
    receivers: &Receivers,
    name: &str,
    earlier: usize,
) -> Result<()> {
    let course = lab.node(name)?.until("the alert ends", 2 * PATIENCE, || {
        let later = receivers.notices()?.into_iter().skip(earlier);
        let all = later.filter(|it| it.problem.id == format!("node-{name}"));
        let course: Vec<Event> = all.map(|it| it.event).collect();
        ensure!(course.contains(&Event::Ended), "{}", shown(lab, &["status"])?);
        Ok(course)
    })?;
    ensure!(
        course.iter().filter(|it| **it != Event::Worse).eq(&[Event::New, Event::Ended]),
        "{course:?}"
    );
    Ok(())
}
