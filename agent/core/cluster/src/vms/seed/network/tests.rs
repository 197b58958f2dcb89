use serde_json::{Value, from_value, json};

use super::*;
use crate::networks::sample::Sample;

fn fault(text: &str, nics: &Value, count: usize) -> String {
    let spec = &from_value(json!({"memory": 1, "nics": nics})).unwrap();
    Cards { spec, networks: &Sample::full().records, vm: None, count }
        .fault(text)
        .unwrap_or_default()
}

#[test]
fn faults_with_one_meaning_are_repaired() {
    for (text, expected) in [
        (
            "# ü\nethernets:\n  a: {dhcp4: yes}\n",
            "# ü\nversion: 2\nethernets:\n  a: {dhcp4: yes}\n",
        ),
        ("network:\n  config: []", "network:\n  version: 1\n  config: []"),
        (r#"{"ethernets": {}}"#, "{version: 2, ethernets: {}}"),
        ("version: '2'  # text", "version: 2  # text"),
        (
            "{version: 1, config: [{name: ü, mac_address: 52:54:00:12:34:56, type: physical}]}",
            r#"{version: 1, config: [{name: ü, mac_address: "52:54:00:12:34:56", type: physical}]}"#,
        ),
        (
            "version: 2\r\nethernets: {a: {match: {macaddress: '52-54-00-AB-00-01' }}}",
            "version: 2\nethernets: {a: {match: {macaddress: \"52:54:00:ab:00:01\" }}}",
        ),
    ] {
        assert_eq!(repaired(text).unwrap(), expected);
        assert_eq!(repaired(expected).unwrap(), expected);
    }
}

#[test]
fn working_configurations_stay_as_they_are() {
    for text in [
        "",
        "network: {config: disabled}",
        "version: 2\nethernets:\n  renderer: networkd\n  a: &a {dhcp4: no, mtu: 9000}\n  b: {<<: *a}\n\
         bonds: {c: {interfaces: [a, b], addresses: ['2001:db8::5/64': {lifetime: 0}], routes: [{to: default, via: 'fe80::1'}]}}",
        "version: 1\nconfig:\n- {type: nameserver, address: [192.0.2.1]}\n\
         - {type: physical, name: a, subnets: [{type: static, address: 192.0.2.5, netmask: 255.255.255.0}]}",
    ] {
        assert_eq!(repaired(text).unwrap(), text);
        assert_eq!(fault(text, &json!([{"network": "upstream"}]), 1), "");
    }
}

#[test]
fn a_configuration_that_cloud_init_cannot_use_is_refused_with_its_line() {
    let device = |line: &str| format!("version: 2\nethernets:\n  a:\n    {line}\n");
    for (text, reason) in [
        ("#cloud-config\npackages: [git]".into(), "line 2: this is no network configuration"),
        ("version: 3".into(), "line 1: the versions"),
        ("version: 1\nethernets: {}".into(), "line 1: version 1 needs a list"),
        ("version: 2\nconfig: []".into(), "line 2: version 2 has no key `config`"),
        ("version: 1\nconfig:\n- type: ethernet".into(), "line 3: each entry of `config`"),
        (
            "ethernets:\n  a:\n    gateway: 192.0.2.1".into(),
            "line 3: version 2 has no key `gateway`",
        ),
        (device("addresses: 192.0.2.5/24"), "line 4: `addresses` needs a list"),
        (device("addresses: [192.0.2.5]"), "line 4: a fixed address needs its prefix"),
        (device("nameservers: [192.0.2.1]"), "line 4: `nameservers` needs lines"),
        (device("gateway4: 192.0.2.1/24"), "line 4: `gateway4` needs an IP address"),
        (device("match: {macaddress: none}"), "line 4: this is no Ethernet address"),
        (device("dhcp4: [true"), "line 4"),
    ] {
        let found = repaired(&text).unwrap_err();
        assert!(found.contains(reason), "{text}: {found}");
    }
}

#[test]
fn a_configuration_must_fit_the_cards() {
    let upstream = json!([{"network": "upstream", "mac": "52:54:00:00:00:01"}]);
    let managed = json!([{"network": "front", "addresses": ["10.1.0.77"]}]);
    for (line, nics, count, reason) in [
        ("match: {macaddress: 52:54:00:00:00:01}", &upstream, 1, ""),
        (
            "match: {macaddress: 52:54:00:00:00:02}",
            &upstream,
            1,
            "line 4: no card of the VM has the Ethernet",
        ),
        ("match: {driver: vmxnet3}", &upstream, 1, "line 4: no card of the VM has this driver"),
        ("dhcp4: true", &json!([]), 1, "line 3: the VM has no card"),
        ("dhcp4: true", &managed, 2, ""),
        ("addresses: [192.0.2.5/24]", &upstream, 2, "line 4: all VMs would get 192.0.2.5"),
        ("addresses: [192.0.2.5/24]", &managed, 1, "line 4: the managed network front"),
        ("addresses: [10.1.0.77/24]", &managed, 1, ""),
    ] {
        let found = fault(&format!("version: 2\nethernets:\n  a:\n    {line}"), nics, count);
        assert!(
            found.starts_with(reason) && found.is_empty() == reason.is_empty(),
            "{line}: {found}"
        );
    }
}

#[test]
fn a_netmask_becomes_the_length_of_a_prefix() {
    let text = |address: &str| format!("version: 2\nethernets: {{a: {{addresses: [{address}]}}}}");
    assert_eq!(repaired(&text("192.0.2.10/255.255.255.0")), Ok(text("\"192.0.2.10/24\"")));
    assert!(repaired(&text("192.0.2.10/255.0.255.0")).unwrap_err().starts_with("line 2"));
}

#[test]
fn a_device_that_netplan_refuses_is_refused_with_its_line() {
    let first = "version: 2\nethernets:\n  a: {dhcp4: Y, dhcp6: 'off', mtu: '1500', match: {name: e*}, set-name: b}\n";
    for (rest, reason) in [
        ("vlans:\n  v: {id: 5, link: a}\nbridges: {c: {interfaces: [v, t]}}\ntunnels: {t: {}}", ""),
        ("vlans:\n  v: {id: 5, link: c, renderer: NetworkManager}", ""),
        ("vlans:\n  v: {link: a}", "line 5: a VLAN needs"),
        ("vlans:\n  v: {id: 5}", "line 5: a VLAN needs"),
        ("vlans:\n  v:\n    id: 5\n    link: b", "line 7: no device `b`"),
        ("bonds:\n  c: {interfaces: [a, d]}", "line 5: no device `d`"),
        ("  c:\n    set-name: d", "line 5: `set-name` needs"),
        ("  c:\n    routes: [{via: 192.0.2.1}]", "line 5: `routes` needs"),
        ("  c:\n    dhcp4: ture", "line 5: `dhcp4` needs"),
        ("  c:\n    mtu: jumbo", "line 5: `mtu` needs"),
        ("  c:\n    gateway4: 'fe80::1'", "line 5: `gateway4` needs"),
        ("  c:\n    gateway6: 192.0.2.1", "line 5: `gateway6` needs"),
    ] {
        let found = repaired(&format!("{first}{rest}")).err().unwrap_or_default();
        assert!(found.starts_with(reason), "{rest}: {found}");
        assert_eq!(found.is_empty(), reason.is_empty(), "{rest}: {found}");
    }
}
