use super::*;

fn lan() -> Lan {
    Lan { interface: "eno1".into(), address: "10.9.0.1/24".parse().unwrap() }
}

fn written(dhcp: &str, ipxe: bool) -> String {
    let dhcp = dhcp.parse().unwrap();
    let (lan, folder) = (lan(), Path::new("/tmp/trilith-netboot-1"));
    config(&Plan {
        lan: &lan,
        dhcp: &dhcp,
        url: "http://10.9.0.1:29812/",
        folder,
        ipxe,
        architecture: Architecture::Amd64,
    })
}

#[test]
fn each_configuration_equals_its_golden_file() {
    let folder = Path::new("image/src/media/netboot/dnsmasq");
    for (name, dhcp, ipxe) in [
        ("proxy", "proxy", true),
        ("own", "10.9.0.100-10.9.0.120", true),
        ("own-http-only", "10.9.0.100-10.9.0.120", false),
    ] {
        trilith_golden::check_file(folder.join(format!("{name}.conf")), &written(dhcp, ipxe));
    }
}

#[test]
fn invalid_address_ranges_are_refused() {
    let fits = |text: &str| text.parse::<Dhcp>().and_then(|dhcp| dhcp.fits(&lan()));
    assert_eq!(fits("proxy"), Ok(()));
    assert_eq!(fits("10.9.0.100-10.9.0.120"), Ok(()));
    for (bad, words) in [
        ("10.9.0.100", "write `proxy` or a range"),
        ("10.9.0.9-10.9.0.8", "is higher than"),
        ("10.9.1.1-10.9.1.9", "not a host address in 10.9.0.0/24, the subnet of eno1"),
        ("10.9.0.0-10.9.0.9", "not a host address"),
        ("10.9.0.2-10.9.0.255", "not a host address"),
        ("10.9.0.1-10.9.0.9", "the address of this machine"),
    ] {
        let reason = fits(bad).unwrap_err();
        assert!(reason.contains(words), "{bad}: {reason}");
    }
}

#[test]
fn ipv6_needs_a_range_in_a_subnet_of_64_bits() {
    let fits = |own: &str, dhcp: &str| {
        dhcp.parse::<Dhcp>()?.fits(&Lan { address: own.parse().unwrap(), ..lan() })
    };
    assert_eq!(fits("fd09::1/64", "fd09::100-fd09::120"), Ok(()));
    assert!(fits("fd09::1/64", "proxy").unwrap_err().contains("--dhcp FIRST-LAST"));
    assert!(fits("fd09::1/96", "fd09::100-fd09::120").unwrap_err().contains("only in a /64"));
    assert!(fits("fd09::1/64", "10.9.0.1-fd09::120").unwrap_err().contains("not a host address"));
}

#[test]
fn a_release_for_arm64_is_offered_only_to_such_servers() {
    let (lan, architecture) = (lan(), Architecture::Arm64);
    let (url, folder) = ("http://10.9.0.1/", Path::new("/tmp"));
    let text =
        config(&Plan { lan: &lan, dhcp: &Dhcp::Proxy, url, folder, ipxe: true, architecture });
    for (own, other) in
        [("arch,11", "arch,7"), ("Arch:00019", "Arch:00016"), ("ARM64_EFI", "BC_EFI")]
    {
        assert!(text.contains(own) && !text.contains(other), "{text}");
    }
}
