//! Tests the order of starts, VMs without high availability, and a node that hangs until its BMC restarts it.

use std::fs::{self, File};
use std::net::TcpListener;

use anyhow::{Context as _, Result, ensure};
use trilith_cluster::vms::api::ViewState;
use trilith_tests::bmc::{ADDRESS, Bmc, PASSWORD, USER};
use trilith_tests::command::run;
use trilith_tests::failover::{bring_back, quick_cluster, ready, state};
use trilith_tests::lab::{Container, Lab};
use trilith_tests::quorums::PATIENCE;

use super::ha::{cut_off, has_recovered};
use super::{LIKE, SOON, process, refused, trilith, vm};

/// The port at which a VM is ready.
const PORT: &str = "10.30.0.254:5432";

#[test]
fn vms_start_in_order_and_a_bmc_restarts_its_server() -> Result<()> {
    let lab = &quick_cluster()?;
    a_vm_waits_until_another_is_ready(lab)?;
    let bmc = problems_of_a_bmc_are_known_before_a_failure(lab)?;
    a_node_that_hangs_is_restarted(lab, &bmc)?;
    a_person_confirms_that_a_node_is_off(lab)
}

/// The boot sector has no guest agent.
fn a_vm_waits_until_another_is_ready(lab: &Lab) -> Result<()> {
    refused(lab, &format!("vm create web {LIKE} --start-after db"), "there is no VM db")?;
    trilith(lab, &format!("vm create db {LIKE} --ready agent"))?;
    trilith(lab, &format!("vm create web {LIKE} --start-after db --start-class 7 --detach"))?;
    let node = lab.node("n1")?;
    node.until("web waits", SOON, || {
        let shown = trilith(lab, "vm show web")?;
        ensure!(
            shown.contains("starts when db is ready") && shown.contains("class 7, after db"),
            "{shown}"
        );
        Ok(())
    })?;
    refused(lab, "vm set db --ready 127.0.0.1:22", "an address of the VM")?;
    // The lab stands in for the VM, which has no network.
    trilith(lab, &format!("vm set db --ready {PORT}"))?;
    // The controller decides for web as well, while it starts this one.
    trilith(lab, &format!("vm create other {LIKE} --start-class 0"))?;
    trilith(lab, "vm delete --yes --purge other")?;
    let shown = trilith(lab, "vm show web")?;
    ensure!(shown.contains("starts when db is ready"), "{shown}");
    let _port = lab.inside(|| Ok(TcpListener::bind(PORT)?))?;
    node.until("web runs", SOON, || process(lab, &vm(lab, "web")?))?;
    trilith(lab, "vm set db --ready running").map(drop)
}

pub(crate) fn uuid(node: &str) -> String {
    format!("4c4c4544-0042-3510-8052-b4c04f4d4e3{}", node.trim_start_matches('n'))
}

/// Waits until the problem of a node's BMC or outlets contains this text, or until it has none.
pub(super) fn problem_is(lab: &Lab, node: &str, expected: Option<&str>) -> Result<()> {
    lab.node("n1")?.until(&format!("the problem of {node} is {expected:?}"), PATIENCE, || {
        let found = state(lab)?.bmcs.remove(&node.to_owned().try_into()?);
        let is_named = found.as_ref().zip(expected).is_some_and(|(it, part)| it.contains(part));
        ensure!(is_named || (found.is_none() && expected.is_none()), "{found:?}");
        Ok(())
    })
}

pub(super) fn give_uuids(lab: &Lab) -> Result<()> {
    lab.nodes().try_for_each(|node| give_uuid(&node))
}

/// Gives a node its UUID until its next boot. Containers have no firmware.
pub(crate) fn give_uuid(node: &Container<'_>) -> Result<()> {
    node.shell(&format!(
        "test -e /run/dmi || {{ mkdir -p /run/dmi /run/systemd/system/trilith-controller.service.d && \
         echo {} >/run/dmi/product_uuid && \
         printf '[Service]\\nTemporaryFileSystem=/sys/class\\nBindReadOnlyPaths=/run/dmi:/sys/class/dmi/id\\n' \
         >/run/systemd/system/trilith-controller.service.d/dmi.conf && systemctl daemon-reload && \
         systemctl try-restart trilith-controller; }}",
        uuid(node.name())
    ))
    .map(drop)
}

/// Writes the BMC of n4 into the cluster file.
pub(crate) fn name_bmc(lab: &Lab) -> Result<()> {
    lab.cluster().edit(|file| {
        for (key, value) in [("address", ADDRESS), ("user", USER), ("secret", "bmc")] {
            file["nodes"][3]["bmc"][key] = value.into();
        }
    })
}

pub(crate) fn apply(lab: &Lab) -> Result<String> {
    lab.inside(|| run(&mut lab.cluster().apply(&[])?))
}

/// Stores the password of the devices as the secret `bmc`.
pub(crate) fn set_password(lab: &Lab) -> Result<()> {
    let folder = lab.scratch()?;
    fs::write(folder.path().join("password"), PASSWORD)?;
    run(lab.cluster().set_secret("bmc")?.stdin(File::open(folder.path().join("password"))?))
        .map(drop)
}

fn problems_of_a_bmc_are_known_before_a_failure(lab: &Lab) -> Result<Bmc> {
    give_uuids(lab)?;
    name_bmc(lab)?;
    apply(lab)?;
    problem_is(lab, "n4", Some("trilith cluster secrets set bmc"))?;
    set_password(lab)?;
    apply(lab)?;
    problem_is(lab, "n4", Some("does not answer"))?;
    let other = Bmc::start(lab, &uuid("n2").replace('-', ""))?;
    problem_is(lab, "n4", Some("is that of n2"))?;
    drop(other);
    let bmc = Bmc::start(lab, &uuid("n4").replace('-', ""))?;
    problem_is(lab, "n4", None)?;
    lab.node("n4")?.shell(&format!("! grep --recursive {PASSWORD} /run/trilith/"))?;
    Ok(bmc)
}

fn a_node_that_hangs_is_restarted(lab: &Lab, bmc: &Bmc) -> Result<()> {
    let (other, node) = (ready(lab)?, lab.node("n4")?);
    trilith(lab, "vm move web --to n4")?;
    trilith(lab, &format!("vm create alone {LIKE} --ha off"))?;
    trilith(lab, "vm move alone --to n4")?;
    refused(lab, "vm set alone --ha on", "must be off to get high availability")?;
    let (web, alone) = (vm(lab, "web")?, vm(lab, "alone")?);
    let sent = |expected: &str| {
        other.until(&format!("the BMC has got the commands {expected}"), PATIENCE, || {
            (bmc.commands()? == expected).then_some(()).context("it has not")
        })
    };
    cut_off(lab, "n4")?;
    other.until("web has another node", PATIENCE, || {
        (vm(lab, "web")?.node != web.node).then_some(()).context("it has not")
    })?;
    // Only a VM that is frozen has a control group of its own.
    node.shell(&format!("! grep {0} /proc/{1}/cgroup", alone.id, process(lab, &alone)?))?;
    // The server stays on after the first command.
    sent("00")?;
    ensure!(state(lab)?.fences.values().all(|it| it.storage.is_some() && it.power.is_none()));
    lab.kill("n4")?;
    bmc.report(false)?;
    // It also stays off after the first command.
    sent("0011")?;
    bmc.report(true)?;
    other.until("the server is on again", PATIENCE, || {
        trilith(lab, "cluster availability")?.contains("was off").then_some(()).context("it is not")
    })?;
    has_recovered(lab, &web)?;
    lab.heal(&[])?;
    bring_back(lab, "n4")?;
    other.until("the VM without high availability runs on its node again", PATIENCE, || {
        let now = vm(lab, "alone")?;
        ensure!(now.state == ViewState::Running && now.node == alone.node, "{now:?}");
        process(lab, &now).map(drop)
    })
}

fn a_person_confirms_that_a_node_is_off(lab: &Lab) -> Result<()> {
    refused(lab, "cluster confirm-off n4", "is not fenced")?;
    trilith(lab, "vm move web --to n4")?;
    lab.kill("n4")?;
    lab.node("n1")?.until("the confirmation is recorded", PATIENCE, || {
        trilith(lab, "cluster confirm-off n4")?;
        let fence = state(lab)?.fences.into_values().next().context("there is no fence")?;
        ensure!(
            fence.power.is_some() && fence.witness.is_some() && fence.storage.is_some(),
            "{fence:?}"
        );
        Ok(())
    })
}
