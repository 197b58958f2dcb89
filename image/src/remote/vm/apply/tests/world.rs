//! A cluster of records, which the functions behind the API's routes change.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{from_value, json};
use trilith_cluster::networks::changes::ObjectChanges as _;
use trilith_cluster::networks::settings::NetworkSettings as _;
use trilith_cluster::records::format::NEWEST;
use trilith_cluster::records::{Key, Refusal, Snapshot, Transaction, Versioned};
use trilith_cluster::vms::api::view::Revision;
use trilith_cluster::vms::api::{ChangeVm, VmView, spec_patch};
use trilith_cluster::vms::changes::{self, Cluster, Draft, attach, create, edit, trash, volumes};
use trilith_cluster::vms::seed::digest;
use trilith_cluster::vms::tasks::Goal;
use trilith_cluster::vms::volume::Volume;
use trilith_cluster::vms::{Image, NodeVms, Start, Vm, Volumes};
use trilith_config::secrets::sealing::Sealer;
use trilith_node::render::api::settings::Settings;
use trilith_types::names::{NetName, NodeId, NodeName, Span, TaskId, VmId};
use trilith_types::networks::Overlay;
use trilith_types::patch::merge;
use trilith_types::vms::Power;

use crate::remote::vm::apply::plan::{Request, Step};
use crate::remote::vm::apply::state::{State, by};

/// The key of the API.
pub(super) fn key() -> Sealer {
    Sealer::new("key".to_owned().into())
}

#[derive(Clone)]
pub(super) struct World {
    records: Snapshot,
    settings: Settings,
    names: BTreeMap<NodeId, NodeName>,
    /// The running VMs that have refused more memory.
    pub(super) outdated: BTreeSet<String>,
    /// The number of SSH keys in the seed of each VM.
    pub(super) seeds: BTreeMap<String, usize>,
}

impl World {
    pub(super) fn new() -> Self {
        let nodes = json!({
            "1": {"name": "hv1", "coordinator": true, "addresses": ["10.0.0.1"]},
            "2": {"name": "hv2", "coordinator": false, "addresses": ["10.0.0.2"]},
        });
        let settings = json!({"cluster": "attic", "node": 1, "nodes": nodes, "zookeeper": []});
        let mut settings: Settings = from_value(settings).unwrap();
        settings.site.overlay = Some(Overlay { vnis: Span::new(1, 99), mtu: 1500 });
        let names = settings.nodes.iter().map(|(id, node)| (*id, node.name.clone())).collect();
        let (records, outdated, seeds) = (Snapshot::default(), BTreeSet::new(), BTreeMap::new());
        let mut world = Self { records, settings, names, outdated, seeds };
        for (id, name) in world.names.clone() {
            let hosting = json!({"cpus": 64, "room": 1_u64 << 40, "qemu": 1});
            let report =
                json!({"format": NEWEST, "name": name, "boot": "b", "hosting": hosting, "vms": {}});
            let report: NodeVms = from_value(report).unwrap();
            world.commit(&Key::report(id).put(&report, None).and(Transaction::mark_alive(id)));
        }
        world
    }

    fn cluster(&self) -> Cluster<'_> {
        Cluster { records: &self.records, settings: &self.settings, names: &self.names }
    }

    fn commit(&mut self, transaction: &Transaction) {
        self.records = self.records.after(transaction).unwrap();
    }

    fn id(&self, number: usize) -> String {
        let it =
            blake3::hash(format!("{} {number}", self.records.transaction).as_bytes()).to_string();
        format!("{}-{}-4000-8000-{}", &it[..8], &it[8..12], &it[12..24])
    }

    pub(super) fn state(&self) -> State {
        let view = |it: &Versioned<Vm>| VmView {
            needs_restart: self.outdated.contains(it.value.name.as_str()),
            ..VmView::new(&it.value, Revision::default(), self.cluster().nodes())
        };
        State {
            nodes: self.names.values().cloned().collect(),
            images: by(self.records.images.values().map(|it| it.value.clone()), |it| &it.name),
            networks: (*self.records.networks).clone(),
            volumes: by(volumes::views(&self.records), |it| &it.name),
            vms: by(self.records.vms.values().map(view), |it| &it.name),
            trash: self.records.trash.values().map(view).collect(),
        }
    }

    /// Takes a step, and then does the work of the controller.
    pub(super) fn take(&mut self, step: &Step) {
        let transaction = self.answer(&step.names[0], &step.request);
        let before = self.records.clone();
        self.commit(&transaction.unwrap_or_else(|refusal| panic!("{step}: {refusal}")));
        let keys = match &step.request {
            Request::AddVms(it) => Some(it.seed.ssh_keys.len()),
            Request::Seed(it) => it.ssh_keys.as_ref().map(Vec::len),
            _ => None,
        };
        for name in &step.names {
            self.seeds.extend(keys.map(|it| (name.clone(), it)));
            let Ok(mut vm) = self.records.vm_named(name).map(|it| it.value.clone()) else {
                continue;
            };
            if vm.power != Power::On {
                self.outdated.remove(name);
            } else if before.vm(&vm.id).is_some_and(|it| it.value.spec.memory != vm.spec.memory) {
                self.outdated.insert(name.clone());
            }
            vm.place.start = (vm.power == Power::On).then(|| Start { boot: "b".into(), number: 0 });
            vm.attached.retain(|it| !it.leaving);
            (vm.volumes, vm.history.stop) = (Volumes::Ready, None);
            self.commit(&self.records.put(&vm));
        }
    }

    /// Adds the key to labels, like the API. Returns whether there were any.
    pub(super) fn convert_digests(&mut self) -> bool {
        let transaction = digest::conversion(self.cluster(), &key());
        self.commit(&transaction);
        !transaction.is_empty()
    }

    /// The transaction for a request.
    pub(super) fn answer(&self, name: &str, request: &Request) -> Result<Transaction, Refusal> {
        let (records, site) = (&self.records, &self.settings.site);
        let (net, mut all) = (NetName::try_from(name.to_owned())?, (*records.networks).clone());
        match request {
            Request::AddTenant => all.add_tenant(&net)?,
            Request::AddNetwork(it) => all.add_network(&net, it, site)?,
            Request::ChangeNetwork(it) => all.change_network(&net, it, site)?,
            Request::RemoveNetwork => all.remove_network(&net, &records.all_vms())?,
            Request::AddGroup(it) | Request::ChangeGroup(it) => all.put_group(&net, it)?,
            Request::RemoveGroup => all.remove_group(&net, &records.all_vms())?,
            _ => return self.store(name, request),
        }
        Ok(records.put_networks(&all))
    }

    fn store(&self, name: &str, request: &Request) -> Result<Transaction, Refusal> {
        let records = &self.records;
        let common = json!({
            "format": 1, "id": self.id(0), "name": name, "size": 1 << 20, "created": 7, "creator": "a",
            "sha256": "a".repeat(64), "pool": "machines", "complete": true,
        });
        match request {
            Request::AddImage(_, source) => {
                let source = Some(source.clone().try_into()?);
                Ok(Transaction::create(&Image { source, ..from_value(common).unwrap() }))
            }
            Request::AddVolume(it) => {
                let (size, file) = (volumes::source(records, it)?.1, it.file.clone());
                volumes::create(records, &Volume { size, file, ..from_value(common).unwrap() })
            }
            Request::ResizeVolume(size) => {
                let old = volumes::ready(records, name)?.value.clone();
                volumes::resize(self.cluster(), &Volume { size: *size, ..old })
            }
            Request::RestoreVolume => volumes::keep_until(records, name, None),
            Request::TrashVolume => volumes::keep_until(records, name, Some(99)),
            _ => {
                let id = &TaskId::try_from(self.id(0))?;
                let task =
                    changes::Request { id, action: "a", goal: Goal::Changed, creator: "a", now: 7 };
                Ok(self.cluster().accept(task, self.draft(name, request)?)?.transaction)
            }
        }
    }

    fn draft(&self, name: &str, request: &Request) -> Result<Draft, Refusal> {
        if let Request::AddVms(it) = request {
            let ids: Vec<VmId> =
                (0..it.names.len()).map(|at| self.id(at).try_into().unwrap()).collect();
            return create::draft(self.cluster(), it, None, &ids, ("a", 7));
        }
        let vm = &self.records.vm_named(name)?.value;
        let change = |power, spec| {
            edit::changed(self.cluster(), vm, &ChangeVm { power, spec, ..ChangeVm::default() })
        };
        match request {
            Request::ChangeVm(spec) => {
                let mut merged = json!(vm.spec);
                merge(&mut merged, &spec_patch(&vm.spec, spec)["spec"]);
                change(None, Some(from_value(merged).unwrap()))
            }
            Request::Stop { .. } => change(Some(Power::Off), None),
            Request::Start => change(Some(Power::On), None),
            Request::Seed(it) => it.record(vm).map(Draft::from),
            Request::Attach(it) => attach::attached(&self.records, vm, it.as_str()),
            Request::Detach(it) => attach::detached(vm, it.as_str()).map(Draft::from),
            Request::TrashVm => Ok(trash::deleted(vm, 99)),
            other => panic!("{other:?} is no request for a VM"),
        }
    }
}
