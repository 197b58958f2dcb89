//! BMCs with Redfish, behind the gateway of the upstream network. They accept a command at once and carry it out later.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use hyper::StatusCode;
use serde_json::{Value, json};
use tokio::time::sleep;
use trilith_host::net::Stream;
use trilith_types::names::{Host, NodeId};

use super::{Answer, serve, unknown};
use crate::world::server::Power;
use crate::world::{State, world};

const SYSTEM: &str = "/redfish/v1/Systems/1";
const RESET: &str = "/Actions/ComputerSystem.Reset";

#[derive(Default)]
struct Bmcs {
    all: BTreeMap<NodeId, Bmc>,
    cuts: Vec<(NodeId, Duration)>,
}

#[derive(Default)]
struct Bmc {
    refuses: bool,
    /// The time at which its last command takes effect.
    due: Duration,
}

fn with<R>(work: impl FnOnce(&mut Bmcs) -> R) -> R {
    world().model::<State<Bmcs>>().with(work)
}

/// The UUID and the serial number of a server, as its firmware and its BMC report them.
pub fn identity(node: NodeId) -> (String, String) {
    let number = u16::from(node);
    (format!("4c4c4544-0042-3510-8052-b4c04f4d{number:04x}"), format!("S{number}A7K2"))
}

/// Makes the BMC of a node refuse all requests, as during its own restart, or accept them again.
pub fn refuse(node: NodeId, refuses: bool) {
    with(|bmcs| bmcs.all.entry(node).or_default().refuses = refuses);
}

/// Each cut of a server's power by its BMC, with the time since the beginning of the run.
pub fn cuts() -> Vec<(NodeId, Duration)> {
    with(|bmcs| bmcs.cuts.clone())
}

/// Waits until a packet has passed between a node and the BMCs (`None`).
pub(super) async fn pass(from: Option<NodeId>, to: Option<NodeId>) {
    loop {
        if let Some(delay) = world().network.outside_delay(from, to) {
            return sleep(delay).await;
        }
        sleep(Duration::from_secs(1)).await;
    }
}

fn owner(host: &Host) -> Option<NodeId> {
    let world = world();
    let mut nodes = world.config.nodes.values();
    nodes.find(|it| it.bmc.as_ref().is_some_and(|bmc| bmc.address == *host)).map(|it| it.id)
}

pub(super) async fn connect(from: NodeId, host: Host) -> io::Result<Stream> {
    let node = owner(&host).ok_or(io::ErrorKind::HostUnreachable)?;
    pass(Some(from), None).await;
    pass(None, Some(from)).await;
    Ok(serve(move |request, body| async move {
        sleep(world().millis(20..=400)).await;
        let answer = answer(node, &request, &body);
        pass(None, Some(from)).await;
        answer
    }))
}

fn answer(node: NodeId, request: &str, body: &Value) -> Answer {
    if with(|bmcs| bmcs.all.entry(node).or_default().refuses) {
        return (StatusCode::SERVICE_UNAVAILABLE, Value::Null);
    }
    let is_on = world().server(node).power() != Power::Off;
    match (request.split_once(SYSTEM), body["ResetType"].as_str()) {
        (None, None) if request == "GET /redfish/v1/Systems" => {
            (StatusCode::OK, json!({ "Members": [{ "@odata.id": SYSTEM }] }))
        }
        (Some(("GET ", "")), None) => (StatusCode::OK, system(node, is_on)),
        (Some(("POST ", RESET)), Some(kind @ ("On" | "ForceOff"))) => {
            let on = kind == "On";
            // Some BMCs refuse a command that changes nothing.
            if on == is_on && world().chance(0.5) {
                return (StatusCode::CONFLICT, Value::Null);
            }
            tokio::spawn(switch(node, on));
            (StatusCode::OK, json!({}))
        }
        _ => unknown("Redfish", request, body),
    }
}

fn system(node: NodeId, is_on: bool) -> Value {
    let ((uuid, serial), target) = (identity(node), format!("{SYSTEM}{RESET}"));
    let state = if is_on { "On" } else { "Off" };
    json!({
        "UUID": uuid, "SerialNumber": serial, "PowerState": state,
        "Actions": { "#ComputerSystem.Reset": { "target": target } },
    })
}

/// Carries out a command after those before it.
async fn switch(node: NodeId, on: bool) {
    let (now, server) = (world().elapsed(), world().server(node));
    let due = with(|bmcs| {
        let bmc = bmcs.all.entry(node).or_default();
        bmc.due = (now + world().millis(500..=11_000)).max(bmc.due + Duration::from_millis(100));
        bmc.due
    });
    sleep(due.saturating_sub(now)).await;
    if on == (server.power() != Power::Off) {
        return;
    }
    let state = if on { "on" } else { "off" };
    world().note(format_args!("the BMC switches {} {state}", server.name));
    if on {
        server.power_on();
    } else {
        with(|bmcs| bmcs.cuts.push((node, world().elapsed())));
        server.power_off();
    }
}
