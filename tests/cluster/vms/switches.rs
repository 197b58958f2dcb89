//! Tests nodes that hang until a BMC with Redfish restarts one, and a PDU the other, whose BMC does not answer.

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use trilith_tests::bmc::pdu::{self, Pdu};
use trilith_tests::bmc::redfish::{self, Redfish};
use trilith_tests::bmc::{self, USER};
use trilith_tests::command::output;
use trilith_tests::failover::{quick_cluster, ready, state};
use trilith_tests::lab::Lab;
use trilith_tests::quorums::PATIENCE;
use trilith_types::yaml;

use super::power::{apply, give_uuids, problem_is, set_password, uuid};
use super::{LIKE, trilith};

#[test]
fn redfish_and_a_pdu_restart_their_servers() -> Result<()> {
    let lab = &quick_cluster()?;
    give_uuids(lab)?;
    let redfish = Redfish::start(lab, &[uuid("n2"), uuid("n4")])?;
    let wrong = Pdu::start(lab, ["n3 left", "n1 right"])?;
    name_devices(lab)?;
    problem_is(lab, "n3", Some("outlet 2 of 10.30.0.251: its label is \"n1 right\""))?;
    drop(wrong);
    let pdu = Pdu::start(lab, ["n3 left", "n3 right"])?;
    a_bmc_gets_the_password_only_with_its_fingerprint(lab, &redfish)?;
    ready(lab)?;
    trilith(lab, &format!("vm create c{{1..4}} {LIKE} --spread"))?;
    lab.kill("n3")?;
    lab.kill("n4")?;
    lab.node("n1")?.until("both servers were off", PATIENCE, || {
        let fences: Vec<_> = state(lab)?.fences.into_values().collect();
        let done = fences.iter().filter(|it| it.power.is_some() && it.was_on && !it.restart);
        ensure!(done.map(|it| it.outlets).eq([true, false]), "{fences:?}");
        Ok(())
    })?;
    // Without two of four OSDs, the controllers take turns, and one may repeat the command of another.
    let switched = pdu.commands()?;
    ensure!(switched.starts_with("1=2 2=2 ") && switched.ends_with("1=1 2=1 "), "{switched}");
    let log = redfish.log()?;
    let commands: Vec<&str> = log.lines().filter(|line| line.contains("POST ")).collect();
    ensure!(
        commands.len() >= 2 && commands.iter().all(|it| it.contains(&uuid("n4"))),
        "{commands:?}"
    );
    Ok(())
}

fn name_devices(lab: &Lab) -> Result<()> {
    let outlet = |number: u8| json!({ "agent": "apc-snmp", "address": pdu::ADDRESS, "number": number, "user": USER, "secret": "bmc" });
    let outlets = yaml::to_value([outlet(1), outlet(2)])?;
    lab.cluster().edit(|file| {
        file["node_defaults"]["bmc"]["user"] = USER.into();
        file["node_defaults"]["bmc"]["secret"] = "bmc".into();
        file["nodes"][2]["bmc"]["address"] = bmc::ADDRESS.into();
        file["nodes"][2]["outlets"] = outlets;
        file["nodes"][3]["bmc"]["address"] = redfish::ADDRESS.into();
        file["nodes"][3]["bmc"]["protocol"] = "redfish".into();
    })?;
    set_password(lab)?;
    apply(lab).map(drop)
}

fn a_bmc_gets_the_password_only_with_its_fingerprint(lab: &Lab, redfish: &Redfish) -> Result<()> {
    let fingerprint = redfish.fingerprint()?;
    let advice = format!("write `fingerprint: {}`", fingerprint.replace(':', "").to_lowercase());
    problem_is(lab, "n4", Some(&advice))?;
    let status = lab.inside(|| output(&mut lab.cluster().operate(&["status"])?))?;
    let status = String::from_utf8(status.stdout).context("the status is no text")?;
    println!("{status}");
    ensure!(status.contains("n4 has a problem with its power switch"), "{status}");
    ensure!(!redfish.log()?.contains("/redfish"), "it has got a request");
    lab.cluster().edit(|file| file["nodes"][3]["bmc"]["fingerprint"] = fingerprint.into())?;
    apply(lab)?;
    problem_is(lab, "n4", None)
}
