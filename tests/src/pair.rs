//! Two clusters whose gateways are connected. `attic` is behind NAT, so only `cellar` can be reached.

use std::fs;

use anyhow::{Context as _, Result};
use trilith_types::yaml::{self, Value};

use crate::api::prepare;
use crate::artifact;
use crate::command::run;
use crate::lab::{Lab, Spec};
use crate::quorums::start;

const NAT: &str =
    "table ip nat { chain out { type nat hook postrouting priority 100; oifname peer masquerade; };
    chain in { type filter hook forward priority 0; iifname peer ct state new drop; }; }";

/// Starts `attic` and `cellar` with this number of nodes. A single node has four OSDs, and the pool `machines-ec-2-2`.
pub fn connected(nodes: usize) -> Result<[Lab; 2]> {
    let attic = site("attic", "10.30.", nodes, Spec::sample()?)?;
    let cellar = site("cellar", "10.31.", nodes, Spec::sample()?)?;
    attic.connect(&cellar)?;
    run(attic.outside("nft").arg(NAT))?;
    Ok([attic, cellar])
}

/// Starts one cluster of [`connected`]. `subnet` is the beginning of its addresses, such as `10.31.`.
pub fn site(name: &str, subnet: &str, nodes: usize, spec: Spec) -> Result<Lab> {
    let folder = tempfile::tempdir_in(artifact::target())?;
    let cluster = folder.path().join(name);
    let mut file: Value =
        yaml::from_str(&fs::read_to_string(&spec.cluster)?.replace("10.30.", subnet))?;
    file["cluster"]["name"] = name.into();
    file["nodes"].as_sequence_mut().context("no nodes")?.truncate(nodes);
    file["links"]["lan"] = yaml::from_str("bridge: {ports: []}")?;
    file["vm_networks"] = yaml::from_str("trunks: {lan: {link: lan}}")?;
    if nodes == 1 {
        let osd =
            |at| yaml::from_str::<Value>(&format!("{{disk: {{id: lab-osd{at}}}, class: ssd}}"));
        file["node_defaults"]["osds"] = (0..4).map(osd).collect::<Result<_, _>>()?;
        file["ceph"] = yaml::from_str("{failure_domain: osd, erasure: {data: 2, parity: 2}}")?;
        (file["coordinators"], file["postgres"]["patroni"]["synchronous"]) =
            (vec![1].into(), false.into());
    }
    fs::write(&cluster, yaml::to_string(&file)?)?;
    let lab = Lab::tied_as(name, &Spec { cluster, ..spec })?;
    start(&lab, &lab.names()).and_then(|()| prepare(&lab)).map(|()| lab)
}
