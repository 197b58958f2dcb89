//! Uses the API with curl, on several nodes.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::thread;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use trilith_cluster::vms::api::events::Event;
use trilith_tests::api::{ask, curl};
use trilith_tests::lab::Lab;
use trilith_tests::quorums::{PATIENCE, all_formed, leader};

use super::{SOON, refused, trilith, vm};

const TASK: &str = "5b1d3c0e-7a52-4c1f-8e0b-2f6a9d4c7e11";

pub(super) fn programs_follow_tasks_and_events_on_any_node(lab: &Lab) -> Result<()> {
    let (cursor, first) = event(lab, "n4", "", |_| true)?;
    ensure!(first.complete && first.objects["/v1/vms/c1"]["state"] == "running", "{first:?}");
    a_repeated_request_creates_one_vm(lab)?;
    let has_it = |event: &Event| event.objects.contains_key("/v1/vms/a1");
    let (_, news) = event(lab, "n4", &cursor, has_it)?;
    ensure!(!news.complete && !news.objects.contains_key("/v1/images/counter"), "{news:?}");
    let (cursor, _) = event(lab, "n2", &cursor, has_it)?;
    of_two_changes_of_one_version_one_is_refused(lab)?;
    trilith(lab, "vm delete --yes --purge a1")?;
    event(lab, "n2", &cursor, |event| event.objects.get("/v1/vms/a1") == Some(&json!(null)))?;
    let done = trilith(lab, &format!("task wait {TASK:.8}"))?;
    ensure!(done.contains("a1: done"), "the result has not stayed: {done}");
    refused(lab, &format!("task cancel {TASK}"), "nothing can be cancelled")
}

/// Every client connects again when the leader restarts, and keeps its session.
pub(super) fn all_nodes_follow_the_records_after_zookeeper_has_restarted(lab: &Lab) -> Result<()> {
    let leader = lab.node(&leader(lab)?)?;
    leader.shell("systemctl restart zookeeper")?;
    all_formed(lab)?;
    // A node reads all records when it has connected again, so only the second change needs its watch.
    for notes in ["first", "second"] {
        leader.until("a VM is changed", PATIENCE, || {
            trilith(lab, &format!("vm set c1 --notes {notes}"))
        })?;
        for node in lab.nodes() {
            node.until("its API has the change", SOON, || {
                let (_, vm) = ask(lab, node.name(), "/v1/vms/c1", &[])?;
                ensure!(vm["spec"]["notes"] == notes, "{vm}");
                Ok(())
            })?;
        }
    }
    Ok(())
}

/// The first event after a cursor that is accepted, with its own cursor.
fn event(
    lab: &Lab,
    node: &str,
    cursor: &str,
    accept: impl Fn(&Event) -> bool,
) -> Result<(String, Event)> {
    let mut curl = curl(lab, node, "/v1/events")?;
    // curl leaves out a header without a value.
    curl.args(["--header", &format!("Last-Event-ID:{cursor}")]);
    let mut stream = curl.stdout(Stdio::piped()).spawn()?;
    let mut cursor = String::new();
    let lines = BufReader::new(stream.stdout.take().context("no output")?).lines();
    let found = lines.map_while(Result::ok).find_map(|line| {
        if let Some(id) = line.strip_prefix("id: ") {
            id.clone_into(&mut cursor);
        }
        serde_json::from_str(line.strip_prefix("data: ")?).ok().filter(&accept)
    });
    stream.kill()?;
    stream.wait()?;
    Ok((cursor, found.context("the stream has ended")?))
}

fn a_repeated_request_creates_one_vm(lab: &Lab) -> Result<()> {
    let body = json!({"names": ["a1"], "spec": {"memory": 16 << 20, "firmware": "bios"}});
    let request = ["--json", &body.to_string(), "--header", &format!("Idempotency-Key: {TASK}")];
    let [one, other] = on_two_nodes(|node| ask(lab, node, "/v1/vms", &request))?;
    ensure!(
        (one.0, other.0) == (202, 202) && one.1["vms"][0]["id"] == other.1["vms"][0]["id"],
        "{one:?}, {other:?}"
    );
    let (_, task) = ask(lab, "n2", &format!("/v1/tasks/{TASK}?wait=120"), &[])?;
    ensure!(task["state"] == "done", "{task}");
    Ok(())
}

fn of_two_changes_of_one_version_one_is_refused(lab: &Lab) -> Result<()> {
    let vm = vm(lab, "a1")?;
    let version = format!("If-Match: \"{}\"", vm.version);
    let mut codes = on_two_nodes(|node| {
        let mut body = json!({"spec": vm.spec});
        body["spec"]["notes"] = node.into();
        let request = ["--request", "PATCH", "--header", &version, "--json", &body.to_string()];
        Ok(ask(lab, node, "/v1/vms/a1", &request)?.0)
    })?;
    codes.sort_unstable();
    ensure!(codes == [202, 412], "{codes:?}");
    Ok(())
}

/// Sends a request to two coordinators at the same time.
fn on_two_nodes<T: Send>(request: impl Fn(&str) -> Result<T> + Sync) -> Result<[T; 2]> {
    thread::scope(|scope| {
        let other = scope.spawn(|| request("n2"));
        Ok([request("n1")?, other.join().ok().context("a panic")??])
    })
}
