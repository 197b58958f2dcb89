//! A cluster with networks and VMs, for tests.
#![allow(
    clippy::expect_used,
    clippy::unwrap_used,
    clippy::missing_panics_doc,
    missing_docs,
    reason = "only tests use this"
)]

use serde_json::{Value, json};
use trilith_config::cluster_file::{self, Config};
use trilith_node::vms::definition;
use trilith_types::names::{MacAddr, NetName};
use trilith_types::networks::catalog::{Catalog, Report};
use trilith_types::networks::{Records, Site};

use crate::networks::changes::ObjectChanges as _;
use crate::networks::join;
use crate::networks::ports::PortChanges as _;
use crate::records::Refusal;
use crate::records::stored::vms::{Start, Vm};

/// The cluster file of the tests on a real kernel.
pub const CLUSTER: &str = include_str!("../../../../../tests/networks/cluster.yaml");

/// Records that are changed by requests of the API.
#[derive(Debug, Clone)]
pub struct Sample {
    pub config: Config,
    pub site: Site,
    pub records: Records,
    pub vms: Vec<Vm>,
    pub report: Report,
}

pub fn name(text: &str) -> NetName {
    text.to_owned().try_into().unwrap()
}

impl Sample {
    /// A cluster without networks.
    pub fn empty() -> Self {
        let config = cluster_file::load(CLUSTER).unwrap();
        Self {
            site: config.site(),
            config,
            records: Records::default(),
            vms: Vec::new(),
            report: Report::default(),
        }
    }

    /// Each kind of network, group and public address.
    pub fn full() -> Self {
        let mut it = Self::empty();
        it.records.add_tenant(&name("other")).unwrap();
        for (network, request) in [
            ("front", json!({"subnets": [{"net": "10.1.0.0/24"}, {"net": "fd00:1::/64"}]})),
            ("back", json!({"subnets": [{"net": "10.2.0.0/24"}], "exit": "none"})),
            ("dmz", json!({"subnets": [{"net": "203.0.113.0/25"}], "exit": "routed"})),
            ("twin", json!({"subnets": [{"net": "10.1.0.0/24"}], "tenant": "other"})),
            ("office", json!({"trunk": "lan", "vlan": 100})),
        ] {
            it.network(network, request).unwrap();
        }
        it.group("web", json!({"inbound": ["tcp:80", "icmp@10.0.0.0/8"], "outbound": ["any"]}))
            .unwrap();
        it.group("db", json!({"inbound": ["tcp:5432@web"]})).unwrap();
        for (vm, node, network, groups) in [
            ("web1", 4, "front", &["web"][..]),
            ("web2", 5, "front", &["web"]),
            ("db", 5, "back", &["db"]),
            ("mail", 4, "dmz", &[]),
            ("twin", 5, "twin", &[]),
            ("pc", 4, "office", &[]),
        ] {
            it.vm(vm, node, json!([{"network": network, "groups": groups}])).unwrap();
        }
        it.public(
            "site",
            json!({"group": "web", "service": {"transport": "tcp", "port": 443, "to": 80}}),
        )
        .unwrap();
        it.public("twin", json!({"vm": "twin"})).unwrap();
        it.report.healthy.insert(name("site"), [it.mac("web1"), it.mac("web2")].into());
        it
    }

    /// Keeps a change only if it is not refused, as the API does.
    pub fn change(
        &mut self,
        change: impl FnOnce(&mut Records, &Self) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        let mut records = self.records.clone();
        change(&mut records, self)?;
        records.counter += 1;
        self.records = records;
        Ok(())
    }

    pub fn network(&mut self, network: &str, request: Value) -> Result<(), Refusal> {
        self.change(|records, it| {
            records.add_network(&name(network), &serde_json::from_value(request).unwrap(), &it.site)
        })
    }

    pub fn group(&mut self, group: &str, rules: Value) -> Result<(), Refusal> {
        self.change(|records, _| {
            records.put_group(&name(group), &serde_json::from_value(rules).unwrap())
        })
    }

    pub fn public(&mut self, public: &str, request: Value) -> Result<(), Refusal> {
        self.change(|records, it| {
            let vm = it.vms.iter().find(|vm| request["vm"] == vm.name.as_str());
            records.add_public(
                &name(public),
                (&serde_json::from_value(request).unwrap(), vm),
                &it.site,
            )
        })
    }

    /// Creates a running VM, or replaces its cards.
    pub fn vm(&mut self, vm: &str, node: u16, nics: Value) -> Result<(), Refusal> {
        let at = self.vms.iter().position(|it| it.name.as_str() == vm).unwrap_or(self.vms.len());
        let id = format!("00000000-0000-4000-8000-{at:012}").try_into().unwrap();
        let mut vm = Vm::new(
            id,
            vm.to_owned().try_into().unwrap(),
            trilith_types::vms::Spec::new(1, 1 << 30),
            node.try_into().unwrap(),
        );
        (vm.spec.nics, vm.place.start) =
            (serde_json::from_value(nics).unwrap(), Some(Start { boot: String::new(), number: 1 }));
        self.change(|records, _| records.connect(&vm))?;
        self.vms.splice(at..self.vms.len().min(at + 1), [vm]);
        Ok(())
    }

    /// The address of the first card of a VM.
    pub fn mac(&self, vm: &str) -> MacAddr {
        definition::mac(&self.vms.iter().find(|it| it.name.as_str() == vm).unwrap().id, 0)
    }

    pub fn catalog(&self) -> Catalog {
        join::catalog(self.records.clone(), self.vms.iter(), &[&self.report])
    }
}
