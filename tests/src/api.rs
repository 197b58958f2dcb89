//! A cluster in containers that is ready for VMs, and its API as other programs use it.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use trilith_config::operators;

use crate::command::run;
use crate::counter;
use crate::lab::{Lab, Spec};
use crate::quorums::{PATIENCE, all_formed, start};

/// The options of `trilith vm create` for a VM that runs the counting boot sector.
pub const COUNTER: &str = "--image counter --cpus 1 --memory 16MiB --firmware bios --network none";

/// Starts the lab's cluster, with an operator who has all rights and with the image `counter`.
pub fn cluster() -> Result<Lab> {
    let lab = Lab::tied(&Spec::sample()?)?;
    start(&lab, &lab.names())?;
    prepare(&lab)?;
    Ok(lab)
}

/// Like [`cluster`], for a lab whose nodes are on already.
pub fn prepare(lab: &Lab) -> Result<()> {
    all_formed(lab)?;
    lab.cluster().make_operator(&["--admin"])?;
    for node in lab.nodes() {
        node.until("its API has the room of all nodes", PATIENCE, || {
            let (_, list) = ask(lab, node.name(), "/v1/nodes", &[])?;
            let nodes = list["nodes"].as_array().with_context(|| list.to_string())?;
            ensure!(nodes.iter().all(|it| it["online"] == true && it["room"].is_u64()), "{list}");
            Ok(())
        })?;
    }
    add_image(lab, "counter", &counter::disk()).map(drop)
}

/// Runs `trilith` like an operator on the upstream network, and returns its standard output.
pub fn trilith(lab: &Lab, line: &str) -> Result<String> {
    let words: Vec<&str> = line.split(' ').collect();
    lab.inside(|| run(&mut lab.cluster().operate(&words)?))
}

/// Adds an image with this content.
pub fn add_image(lab: &Lab, name: &str, content: &[u8]) -> Result<String> {
    let folder = lab.scratch()?;
    let file = folder.path().join("image");
    fs::write(&file, content)?;
    trilith(lab, &format!("image add {name} {}", file.display()))
}

/// The URL of a path in the API of a node.
pub fn url(lab: &Lab, node: &str, path: &str) -> Result<String> {
    let addresses = operators::addresses(lab.node(node)?.config()?);
    Ok(format!("https://{}{path}", addresses.first().context("the node has no address")?))
}

/// curl with the operator's certificate, for a path in the API of a node.
pub fn curl(lab: &Lab, node: &str, path: &str) -> Result<Command> {
    let (mut curl, operator) = (lab.outside("curl"), lab.cluster().operator());
    curl.args(["--silent", "--show-error", "--no-buffer", "--noproxy", "*", "--max-time", "180"]);
    curl.arg("--cacert").arg(&operator).arg("--cert").arg(&operator).arg(url(lab, node, path)?);
    Ok(curl)
}

/// The status and the JSON of an answer. `more` are further arguments of curl.
pub fn ask(lab: &Lab, node: &str, path: &str, more: &[&str]) -> Result<(u16, Value)> {
    let text = run(curl(lab, node, path)?.args(["--write-out", "\n%{http_code}"]).args(more))?;
    let (body, code) = text.rsplit_once('\n').context("curl has printed no status")?;
    Ok((code.parse()?, serde_json::from_str(body).unwrap_or_default()))
}
