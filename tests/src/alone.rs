//! A cluster of one node in a container.

use std::fs;

use anyhow::{Result, ensure};
use tempfile::NamedTempFile;
use trilith_types::yaml::{self, Value};

use crate::api::{ask, trilith};
use crate::artifact;
use crate::lab::{Lab, Spec, Wait};
use crate::quorums::{PATIENCE, start};

/// Creates a lab with the settings of `trilith cluster init --servers 1` and two disks in each node. `change` edits its
/// cluster file. The nodes are off.
pub fn prepare(spec: Spec, change: impl FnOnce(&mut Value) -> Result<()>) -> Result<Lab> {
    let mut file: Value = yaml::from_str(&fs::read_to_string(artifact::cluster("lab.yaml"))?)?;
    change(&mut file)?;
    file["coordinators"] = vec![1].into();
    file["ceph"] = yaml::from_str("{failure_domain: osd, pool: {size: 2}}")?;
    file["node_defaults"]["osds"] =
        yaml::from_str("[{disk: {id: lab-osd0}, class: ssd}, {disk: {id: lab-osd1}, class: ssd}]")?;
    let path = NamedTempFile::new()?;
    fs::write(&path, yaml::to_string(&file)?)?;
    Lab::tied(&Spec { cluster: path.path().to_owned(), ..spec })
}

/// Starts the node, with two disks.
pub fn one_node() -> Result<Lab> {
    let lab = prepare(Spec::sample()?, |file| {
        file["nodes"] = vec![file["nodes"][0].clone()].into();
        Ok(())
    })?;
    start(&lab, &lab.names())?;
    Ok(lab)
}

/// Starts the node, and waits until an operator can create VMs.
pub fn cluster() -> Result<Lab> {
    let lab = one_node()?;
    lab.node("n1")?.wait(Wait::Converged, PATIENCE)?;
    lab.cluster().make_operator(&["--admin"])?;
    lab.node("n1")?.until("it has room and stores volumes", PATIENCE, || {
        let (_, list) = ask(&lab, "n1", "/v1/nodes", &[])?;
        ensure!(list["nodes"][0]["online"] == true && list["nodes"][0]["room"].is_u64(), "{list}");
        trilith(&lab, "volume create first --size 1MiB")
    })?;
    trilith(&lab, "volume delete --yes --purge first")?;
    Ok(lab)
}
