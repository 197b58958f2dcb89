//! Reads the devices in both versions of cloud-init's network configuration. Version 2 is that of netplan, which configures
//! nothing if it meets an unknown key.

use std::net::IpAddr;

use ipnet::IpNet;
use trilith_types::names::MacAddr;
use trilith_types::yaml::{self, Value};

use super::source::{SECTIONS, Source, masked};

/// The keys at the top of version 2 besides [`SECTIONS`].
const TOP: &str = "version renderer wifis tunnels vrfs modems dummy-devices virtual-ethernets nm-devices openvswitch";
/// The keys of a device in version 2 (netplan(5)).
const DEVICE: &str = "accept-ra activation-mode addresses auth critical delay-virtual-functions-rebind dhcp-identifier dhcp4 \
    dhcp4-overrides dhcp6 dhcp6-overrides embedded-switch-mode emit-lldp gateway4 gateway6 generic-receive-offload \
    generic-segmentation-offload hairpin id ignore-carrier infiniband-mode interfaces ipv6-address-generation \
    ipv6-address-token ipv6-mtu ipv6-privacy large-receive-offload link link-local macaddress match mtu nameservers \
    neigh-suppress networkmanager openvswitch optional optional-addresses parameters port-mac-learning ra-overrides \
    receive-checksum-offload renderer routes routing-policy set-name tcp-segmentation-offload tcp6-segmentation-offload \
    transmit-checksum-offload virtual-function-count wakeonlan";
/// The keys of a route in version 2.
const ROUTE: &str = "to via from metric mtu on-link scope table type congestion-window advertised-receive-window advertised-mss";
/// The types of entries in version 1.
const TYPES: &str = "physical bond bridge vlan infiniband loopback nameserver route";
/// The types of subnets in version 1.
const SUBNETS: &str = "static static6 manual loopback dhcp dhcp4 dhcp6 ipv6_slaac ipv6_dhcpv6-stateful ipv6_dhcpv6-stateless";

/// A device that needs a card.
#[derive(Debug, Default)]
pub(super) struct Device {
    pub(super) name: String,
    /// The Ethernet address that its card must have.
    pub(super) mac: Option<MacAddr>,
    /// The driver that its card must have.
    pub(super) driver: Option<String>,
    /// Its fixed addresses, each with its text.
    pub(super) addresses: Vec<(String, IpAddr)>,
    pub(super) has_dhcp: bool,
}

/// Reads the devices, or returns the reason why cloud-init cannot use the configuration.
pub(super) fn read(source: &Source) -> Result<Vec<Device>, String> {
    let all = &source.settings;
    match all["version"].as_u64() {
        _ if all.is_null() || all["config"] == "disabled" => Ok(Vec::new()),
        Some(1) => source.first_version(),
        Some(2) => source.second_version(),
        _ if all.get("version").is_some() => Err(source.fault("version", "the versions are 1 and 2")),
        _ => Err(source.fault(
            "",
            "this is no network configuration, which has `version: 2` and `ethernets`. Other settings belong into the user data",
        )),
    }
}

fn has_word(words: &str, word: &str) -> bool {
    words.split_whitespace().any(|it| it == word)
}

/// The meaning of a boolean in the spellings of netplan.
fn boolean(value: &Value) -> Option<bool> {
    let Some(text) = value.as_str().map(str::to_lowercase) else { return value.as_bool() };
    let is_on = has_word("true yes on y", &text);
    (is_on || has_word("false no off n", &text)).then_some(is_on)
}

/// Whether a value is a whole number. netplan ignores quotes, and YAML 1.1 permits `_` between digits.
fn is_number(value: &Value) -> bool {
    value.is_u64() || value.as_str().is_some_and(|it| it.replace('_', "").parse::<u32>().is_ok())
}

impl Source {
    fn first_version(&self) -> Result<Vec<Device>, String> {
        if !self.settings["config"].is_sequence() {
            return Err(self.fault(
                "version",
                "version 1 needs a list under `config`, and `ethernets` needs version 2",
            ));
        }
        let mut devices = Vec::new();
        for entry in self.list(&self.settings, "config")? {
            let kind = self.kind(entry, "config", TYPES)?;
            if has_word("nameserver route", kind) {
                continue;
            }
            let name = entry["name"]
                .as_str()
                .ok_or_else(|| self.fault(kind, "this device needs a `name`"))?;
            let mut device = Device { name: name.to_owned(), ..Device::default() };
            device.mac = self.mac(entry, "mac_address")?.filter(|_| kind == "physical");
            for subnet in self.list(entry, "subnets")? {
                self.subnet(subnet, &mut device)?;
            }
            let is_inner = kind == "bridge" && self.list(entry, "bridge_interfaces")?.is_empty();
            devices.extend((kind != "loopback" && !is_inner).then_some(device));
        }
        Ok(devices)
    }

    /// Adds a subnet of version 1 to its device.
    fn subnet(&self, subnet: &Value, device: &mut Device) -> Result<(), String> {
        let kind = self.kind(subnet, "subnets", SUBNETS)?;
        device.has_dhcp |= kind.contains("dhcp");
        self.address(subnet, "gateway")?;
        if kind.starts_with("static") {
            let has_mask = subnet.get("netmask").or(subnet.get("prefix")).is_some();
            device.addresses.push(self.fixed(&subnet["address"], kind, has_mask)?);
        }
        Ok(())
    }

    fn second_version(&self) -> Result<Vec<Device>, String> {
        self.keys(&self.settings, "version", &format!("{TOP} {}", SECTIONS.join(" ")))?;
        let mut devices = Vec::new();
        for section in SECTIONS {
            let entries = self.entries(&self.settings[section], section)?;
            for (name, entry) in entries.into_iter().filter(|it| it.0 != "renderer") {
                let device = self.device(&name, entry)?;
                self.values(&name, entry)?;
                self.references(section, &name, entry)?;
                let is_inner = section == "bridges" && self.list(entry, "interfaces")?.is_empty();
                let is_loopback = name == "lo" || entry["match"]["name"] == "lo";
                devices.extend((!is_loopback && !is_inner).then_some(device));
            }
        }
        Ok(devices)
    }

    fn device(&self, name: &str, entry: &Value) -> Result<Device, String> {
        self.keys(entry, name, DEVICE)?;
        self.keys(&entry["match"], "match", "name macaddress driver")?;
        self.keys(&entry["nameservers"], "nameservers", "addresses search")?;
        for server in self.list(&entry["nameservers"], "addresses")? {
            self.parsed::<IpAddr>(server, "nameservers", "this is no IP address")?;
        }
        for route in self.list(entry, "routes")? {
            self.keys(route, "routes", ROUTE)?;
            self.address(route, "via")?;
        }
        self.address(entry, "gateway4")?;
        self.address(entry, "gateway6")?;
        let mut addresses = Vec::new();
        for item in self.list(entry, "addresses")? {
            // An address with options is the key of a mapping.
            let address = item.as_mapping().and_then(|it| it.keys().next()).unwrap_or(item);
            addresses.push(self.fixed(address, "addresses", false)?);
        }
        let driver = entry["match"]["driver"].as_str().filter(|it| !it.contains(['*', '?', '[']));
        let is_on = |value: &Value| boolean(value) == Some(true);
        Ok(Device {
            name: name.to_owned(),
            mac: self.mac(&entry["match"], "macaddress")?,
            driver: driver.map(str::to_owned),
            addresses,
            has_dhcp: is_on(&entry["dhcp4"]) || is_on(&entry["dhcp6"]),
        })
    }

    /// Refuses the values of a device that netplan does not accept.
    fn values(&self, name: &str, entry: &Value) -> Result<(), String> {
        let refuse = |key: &str, need: &str| -> Result<(), String> {
            Err(self.fault_in(name, key, &format!("`{key}` needs {need}")))
        };
        for key in ["dhcp4", "dhcp6"] {
            if !entry[key].is_null() && boolean(&entry[key]).is_none() {
                return refuse(key, "`true` or `false`");
            }
        }
        for key in ["mtu", "ipv6-mtu", "id"] {
            if !entry[key].is_null() && !is_number(&entry[key]) {
                return refuse(key, "a whole number");
            }
        }
        if entry["gateway4"].as_str().is_some_and(|it| it.contains(':')) {
            return refuse("gateway4", "an IPv4 address: use `gateway6` for IPv6");
        }
        if entry["gateway6"].as_str().is_some_and(|it| !it.contains(':')) {
            return refuse("gateway6", "an IPv6 address: use `gateway4` for IPv4");
        }
        if !entry["set-name"].is_null() && entry["match"].is_null() {
            return refuse("set-name", "`match`, which chooses the card");
        }
        if self.list(entry, "routes")?.iter().any(|route| route["to"].is_null()) {
            return refuse("routes", "`to` in each route, such as `to: default`");
        }
        Ok(())
    }

    /// Refuses an incomplete VLAN, and a device that refers to an undefined one.
    fn references(&self, section: &str, name: &str, entry: &Value) -> Result<(), String> {
        let is_vlan = section == "vlans";
        if is_vlan && (entry["id"].is_null() || entry["link"].is_null()) {
            return Err(self.fault_in(name, "", "a VLAN needs `id` and `link`"));
        }
        // With NetworkManager, the link of a VLAN need not be defined.
        let owners = [entry, &self.settings[section], &self.settings];
        let renderer = owners.into_iter().find_map(|it| it["renderer"].as_str());
        let is_free = is_vlan && renderer == Some("NetworkManager");
        let link = entry.get("link").filter(|it| !it.is_null() && !is_free);
        let mut used = self.list(entry, "interfaces")?.iter().chain(link);
        let Some(unknown) = used.find(|it| !self.is_defined(it)) else { return Ok(()) };
        let text = yaml::to_string(unknown).unwrap_or_default();
        let text = text.trim();
        let reason =
            format!("no device `{text}` is defined: add it, for example under `ethernets`");
        Err(self.fault_in(name, text, &reason))
    }

    /// Whether a section of version 2 has a device with this name, or Open vSwitch has such a patch port.
    fn is_defined(&self, name: &Value) -> bool {
        let sections = SECTIONS.into_iter().chain(TOP.split_whitespace());
        let pairs = self.settings["openvswitch"]["ports"].as_sequence().into_iter().flatten();
        sections.filter_map(|it| self.settings[it].as_mapping()).any(|it| it.contains_key(name))
            || pairs.filter_map(Value::as_sequence).any(|pair| pair.contains(name))
    }

    /// The entries of a mapping, which may be missing.
    fn entries<'a>(&self, value: &'a Value, key: &str) -> Result<Vec<(String, &'a Value)>, String> {
        if !value.is_null() && !value.is_mapping() {
            return Err(self.fault(key, &format!("`{key}` needs lines of the form `key: value`")));
        }
        let name = |key: &Value| yaml::to_string(key).unwrap_or_default().trim().to_owned();
        Ok(value
            .as_mapping()
            .into_iter()
            .flatten()
            .map(|(key, value)| (name(key), value))
            .collect())
    }

    /// Refuses a mapping with another key than these.
    fn keys(&self, value: &Value, key: &str, known: &str) -> Result<(), String> {
        let Some((unknown, _)) =
            self.entries(value, key)?.into_iter().find(|it| !has_word(known, &it.0))
        else {
            return Ok(());
        };
        Err(self.fault(
            &unknown,
            &format!(
                "version 2 has no key `{unknown}` here: check its spelling and its indentation"
            ),
        ))
    }

    /// The list under a key, which may be missing.
    fn list<'a>(&self, owner: &'a Value, key: &str) -> Result<&'a [Value], String> {
        match &owner[key] {
            Value::Null => Ok(&[]),
            Value::Sequence(items) => Ok(items),
            other => Err(self.fault(
                other.as_str().unwrap_or(key),
                &format!("`{key}` needs a list, such as `[a, b]`"),
            )),
        }
    }

    /// The `type` of an entry of the list under `key`.
    fn kind<'a>(&self, entry: &'a Value, key: &str, known: &str) -> Result<&'a str, String> {
        let kind = entry["type"].as_str();
        kind.filter(|it| has_word(known, it)).ok_or_else(|| {
            let reason =
                format!("each entry of `{key}` needs a `type`: {}", known.replace(' ', ", "));
            self.fault(kind.unwrap_or(key), &reason)
        })
    }

    fn parsed<T: std::str::FromStr>(
        &self,
        value: &Value,
        key: &str,
        reason: &str,
    ) -> Result<T, String> {
        let text = value.as_str();
        text.and_then(|it| it.parse().ok()).ok_or_else(|| self.fault(text.unwrap_or(key), reason))
    }

    /// Checks the IP address under a key, which may be missing.
    fn address(&self, owner: &Value, key: &str) -> Result<(), String> {
        let Some(value) = owner.get(key).filter(|it| !it.is_null()) else { return Ok(()) };
        self.parsed::<IpAddr>(value, key, &format!("`{key}` needs an IP address without a prefix"))
            .map(drop)
    }

    /// A fixed address with its text. `has_mask`: another key has the length of its prefix.
    fn fixed(&self, value: &Value, key: &str, has_mask: bool) -> Result<(String, IpAddr), String> {
        let text = value.as_str().unwrap_or_default();
        let address = text.split_once('/').map_or(text, |it| it.0);
        if let Ok(address) = address.parse()
            && (has_mask || masked(text).is_some())
        {
            return Ok((text.to_owned(), address));
        }
        let net: IpNet =
            self.parsed(value, key, "a fixed address needs its prefix, as in 192.0.2.10/24")?;
        Ok((text.to_owned(), net.addr()))
    }

    fn mac(&self, owner: &Value, key: &str) -> Result<Option<MacAddr>, String> {
        let Some(value) = owner.get(key).filter(|it| !it.is_null()) else { return Ok(None) };
        let text = value.as_str().unwrap_or(key);
        let mac = MacAddr::try_from(text.to_owned());
        mac.map(Some).map_err(|_| self.fault(text, "this is no Ethernet address"))
    }
}
