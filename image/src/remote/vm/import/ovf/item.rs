//! The virtual devices of an OVF. Their order follows from their addresses, because that of the elements has no meaning.

use anyhow::{Result, ensure};

use crate::remote::vm::import::model::{ADDRESS, Bus, has_any, index, is_on, number};
use crate::remote::vm::import::xml::{self, Node, peek};

/// The most devices of a VM.
const MOST_ITEMS: usize = 1024;

/// A virtual device.
pub(super) struct Item<'a> {
    /// Its elements. That of the deployment option is first, and overrides the other one.
    nodes: Vec<Node<'a>>,
    pub(super) controller: Option<Controller>,
}

/// The controller of a drive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Controller {
    pub(super) bus: Bus,
    pub(super) number: Option<u64>,
    id: Option<u64>,
    pub(super) is_virtio: bool,
}

impl<'a> Item<'a> {
    /// Returns the devices with this deployment option, in the order of their addresses.
    pub(super) fn all(hardware: Node<'a>, option: Option<&str>) -> Result<Vec<Self>> {
        let mut nodes: Vec<_> =
            xml::children(hardware).filter(|it| xml::kind(*it).ends_with("Item")).collect();
        ensure!(nodes.len() <= MOST_ITEMS, "a VM has more than {MOST_ITEMS} devices");
        nodes.retain(|it| !matches!(peek(*it, "@bound"), Some("min" | "max")));
        let is_chosen = |list: &str| list.split_whitespace().any(|it| Some(it) == option);
        nodes.retain(|it| peek(*it, "@configuration").is_none_or(is_chosen));
        nodes.sort_by_key(|it| xml::attribute(*it, "configuration").is_none());
        let mut items: Vec<Self> = Vec::new();
        for node in nodes {
            let id = peek(node, "InstanceID");
            let overrides = |it: &&mut Self| {
                id == Some(it.id())
                    && it.nodes.iter().all(|it| peek(*it, "@configuration").is_some())
            };
            match items.iter_mut().find(overrides) {
                Some(special) => special.nodes.push(node),
                None => items.push(Self { nodes: vec![node], controller: None }),
            }
        }
        let controllers: Vec<_> =
            items.iter().filter_map(|it| Some((it.id(), it.as_controller()?))).collect();
        for item in &mut items {
            let parent = item.get("Parent");
            item.controller = controllers.iter().find(|it| Some(it.0) == parent).map(|it| it.1);
        }
        items.sort_by_cached_key(|it| {
            let boot = it.boot().ok_or(());
            (it.controller, it.unit(), it.address(), boot, index(it.id()), it.name(), it.id())
        });
        Ok(items)
    }

    /// Takes a property if `meaning` knows its value.
    pub(super) fn take<T>(&self, name: &str, meaning: impl Fn(&'a str) -> Option<T>) -> Option<T> {
        let all: Vec<T> =
            self.nodes.iter().filter_map(|it| xml::take(*it, name, &meaning)).collect();
        all.into_iter().next()
    }

    /// Takes a property.
    pub(super) fn get(&self, name: &str) -> Option<&'a str> {
        self.take(name, Some)
    }

    fn peek(&self, name: &str) -> Option<&'a str> {
        self.nodes.iter().find_map(|it| peek(*it, name))
    }

    pub(super) fn id(&self) -> &'a str {
        self.get("InstanceID").unwrap_or_default()
    }

    /// Its name for people.
    pub(super) fn name(&self) -> &'a str {
        ["ElementName", "Name", "Caption", "Device"]
            .into_iter()
            .find_map(|it| self.get(it))
            .unwrap_or("Item")
    }

    /// The type in `CIM_ResourceAllocationSettingData`.
    pub(super) fn kind(&self) -> &'a str {
        self.get("ResourceType").unwrap_or_default()
    }

    /// Its place on its controller. Xen also writes it after `device=`.
    pub(super) fn unit(&self) -> Option<u64> {
        let xen = self.take("Connection", |it| index(it.rsplit_once("device=")?.1));
        self.take("AddressOnParent", index).or(xen)
    }

    /// The address that oVirt writes, such as `{type=pci, slot=0x00, bus=0x01}`.
    fn address(&self) -> Option<[Option<u64>; 7]> {
        self.take("Address", |text| {
            let pairs = text.strip_prefix('{')?.trim_end_matches('}').split(',');
            let part = |name: &str| {
                pairs.clone().find_map(|it| it.split_once('=').filter(|it| it.0.trim() == name))
            };
            Some(ADDRESS.map(|name| index(part(name)?.1.trim())))
        })
    }

    /// Its position in the boot order of oVirt.
    pub(super) fn boot(&self) -> Option<u32> {
        self.take("BootOrder", |it| it.parse::<u32>().ok()).filter(|it| *it > 0)
    }

    pub(super) fn is_tpm(&self) -> bool {
        ["ResourceSubType", "Type"]
            .into_iter()
            .any(|name| self.take(name, |it| has_any(it, "tpm").then_some(())).is_some())
    }

    fn as_controller(&self) -> Option<Controller> {
        let subtype = self.peek("ResourceSubType").unwrap_or_default();
        let bus = match self.kind() {
            "5" => Bus::Ide,
            "20" if has_any(subtype, "nvme") => Bus::Nvme,
            "20" if !has_any(subtype, "scsi sas") => Bus::Sata,
            "6" | "20" => Bus::Scsi,
            _ => return None,
        };
        let number = self.take("Address", index).or_else(|| self.take("BusNumber", index));
        Some(Controller {
            bus,
            number,
            id: index(self.id()),
            is_virtio: has_any(subtype, "virtio"),
        })
    }

    /// The number of CPUs. Red Hat gives their topology, and the limit for hot-plugging as the quantity.
    pub(super) fn cpus(&self) -> Result<Option<u32>> {
        let count = |name: &str| {
            self.get(name).map(|it| number::<u32>("the number of CPUs", it)).transpose()
        };
        self.get("AllocationUnits");
        let quantity = count("VirtualQuantity")?;
        let Some(sockets) = count("num_of_sockets")? else { return Ok(quantity) };
        let cores = sockets.saturating_mul(count("cpu_per_socket")?.unwrap_or(1));
        Ok(Some(cores.saturating_mul(count("threads_per_cpu")?.unwrap_or(1))))
    }

    /// Takes the properties that are left. Those of drives and cards have the ID that the plan shows in their names.
    pub(super) fn rest(&self) -> Vec<(String, String)> {
        for name in ["IsPlugged", "AutomaticAllocation"] {
            self.take(name, |it| is_on(it).then_some(()));
        }
        let name = match self.kind() {
            "3" => "CPUs",
            "4" => "memory",
            "10" | "15" | "16" | "17" | "19" | "31" if !self.id().is_empty() => self.id(),
            _ => self.name(),
        };
        self.nodes.iter().flat_map(|it| xml::rest(*it, &format!("{name:.100}"))).collect()
    }
}
