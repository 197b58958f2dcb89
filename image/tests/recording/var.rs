//! The recorded files in `/var` of a coordinator and of a hypervisor.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};
use serde::Serialize;
use serde::de::DeserializeOwned;
use trilith_config::edition::Edition;
use trilith_config::enrollment::Enrollment;
use trilith_lifecycle::versions::{self, Setup};
use trilith_node::ceph::osds::records::{EXTENSION, RECORDS, Record};
use trilith_node::network::KnownNics;
use trilith_protocol::clock::Saved;
use trilith_protocol::keeper::{Fenced, STORED_FENCES};
use trilith_types::yaml;

use crate::{fault, json_again, read_json};

const ENROLLMENT: &str = "/var/lib/trilith/belonging.yaml";

/// The files and folders that this test does not read.
const NOT_READ: [&str; 3] = [
    // Only systemd-creds on that node can decrypt it. The bundles in the operator's folder have the same format.
    "/var/lib/trilith/bundle.cred",
    // The initrd copies it to /etc for systemd.
    "/var/lib/trilith/machine-id",
    // The types are private, so a test of trilith-monitor reads these files.
    "/var/lib/trilith-monitor/",
];

fn yaml_again<T: Serialize + DeserializeOwned>(text: &str) -> Result<String> {
    Ok(yaml::to_string(&yaml::from_str::<T>(text)?)?)
}

fn file_again(path: &str, text: &str) -> Result<String> {
    match path {
        ENROLLMENT => Ok(Enrollment::parse(text)?.text()?),
        "/var/lib/trilith/bundle.newest" => {
            Ok(Edition::parse(text).context("it is no edition")?.to_string())
        }
        "/var/lib/trilith/nics.json" => json_again::<KnownNics>(text),
        "/var/lib/trilith-clock/time.json" => json_again::<Saved>(text),
        STORED_FENCES => json_again::<Fenced>(text),
        versions::RECORD => yaml_again::<Setup>(text),
        _ if path.starts_with(RECORDS) && path.ends_with(EXTENSION) => yaml_again::<Record>(text),
        _ => bail!("the test has no reader for it"),
    }
}

#[test]
fn each_file_is_parsed_and_written_again_without_loss() {
    let nodes: BTreeMap<String, BTreeMap<String, String>> = read_json("var.json");
    assert!(nodes.keys().eq(["n1", "n4"]));
    let mut faults = Vec::new();
    for (node, files) in &nodes {
        let read = files.iter().filter(|(path, _)| !NOT_READ.iter().any(|it| path.starts_with(it)));
        for (path, text) in read {
            faults.extend(fault(&format!("{node}:{path}"), text, file_again(path, text)));
        }
        assert_eq!(Enrollment::parse(&files[ENROLLMENT]).unwrap().name.as_str(), node);
    }
    assert!(faults.is_empty(), "{faults:#?}");
}
