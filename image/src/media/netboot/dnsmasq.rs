//! Generates the configuration of dnsmasq: DHCP, as the only server or as a proxy beside another one, and TFTP for
//! iPXE.

use std::fmt::Write as _;
use std::net::IpAddr;
use std::path::Path;
use std::str::FromStr;

use trilith_lifecycle::netboot::{VENDOR_CLASS, path};
use trilith_types::architecture::Architecture;

use super::lan::Lan;

/// The file that TFTP sends: iPXE that uses the network driver of the firmware.
pub(crate) const FIRST_STAGE: &str = "snponly.efi";

/// The DHCP server that assigns the addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Dhcp {
    /// Another server assigns the addresses; dnsmasq only adds the boot file.
    Proxy,
    /// dnsmasq assigns addresses from this range.
    Own {
        /// The first address.
        first: IpAddr,
        /// The last address.
        last: IpAddr,
    },
}

impl FromStr for Dhcp {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let rule = "write `proxy` or a range of addresses, such as 192.168.1.100-192.168.1.150";
        if text == "proxy" {
            return Ok(Self::Proxy);
        }
        let (first, last) = text.split_once('-').ok_or(rule)?;
        let parse = |text: &str| text.parse().map_err(|_| rule);
        let (first, last): (IpAddr, IpAddr) = (parse(first)?, parse(last)?);
        if first > last {
            return Err(format!("{first} is higher than {last}: write the lower address first"));
        }
        Ok(Self::Own { first, last })
    }
}

impl Dhcp {
    /// The first address of the range.
    pub(crate) fn first(&self) -> Option<IpAddr> {
        match self {
            Self::Proxy => None,
            Self::Own { first, .. } => Some(*first),
        }
    }

    /// Checks that the range is in the subnet and does not contain the address of this machine. Returns the reason if
    /// not.
    pub(crate) fn fits(&self, lan: &Lan) -> Result<(), String> {
        let (net, interface) = (lan.address, &lan.interface);
        if net.addr().is_ipv6() && net.prefix_len() != 64 {
            return Err(format!(
                "{interface} has {net}, and servers choose their IPv6 addresses only in a /64: add an address with that prefix length"
            ));
        }
        if net.addr().is_ipv6() && *self == Self::Proxy {
            return Err(format!(
                "{interface} has only IPv6, for which dnsmasq is no proxy: write --dhcp FIRST-LAST with free addresses in {}",
                net.trunc()
            ));
        }
        let Self::Own { first, last } = self else { return Ok(()) };
        let strange = [first, last].into_iter().find(|address| {
            !net.contains(*address) || **address == net.network() || **address == net.broadcast()
        });
        if let Some(address) = strange {
            return Err(format!(
                "--dhcp: {address} is not a host address in {}, the subnet of {interface}",
                net.trunc()
            ));
        }
        if (*first..=*last).contains(&net.addr()) {
            return Err(format!(
                "--dhcp: the range contains {}, the address of this machine",
                net.addr()
            ));
        }
        Ok(())
    }
}

/// The values that the configuration depends on.
pub(crate) struct Plan<'a> {
    /// The interface to serve.
    pub(crate) lan: &'a Lan,
    /// The DHCP server that assigns the addresses.
    pub(crate) dhcp: &'a Dhcp,
    /// The URL of the HTTP server, with a `/` at the end.
    pub(crate) url: &'a str,
    /// The folder with `tftp/` and the file of leases.
    pub(crate) folder: &'a Path,
    /// The architecture of the release.
    pub(crate) architecture: Architecture,
    /// Whether TFTP can send iPXE.
    pub(crate) ipxe: bool,
}

impl Plan<'_> {
    /// A line for each client architecture of PXE that can start the release, from its number (RFC 5970) and dnsmasq's name.
    fn for_each_client(&self, line: impl Fn(u16, &str) -> String) -> String {
        let clients: &[(u16, &str)] = match self.architecture {
            Architecture::Amd64 => &[(7, "X86-64_EFI"), (9, "BC_EFI")],
            Architecture::Arm64 => &[(11, "ARM64_EFI")],
        };
        clients.iter().map(|(number, name)| line(*number, name) + "\n").collect()
    }
}

/// Returns the text of the configuration file.
pub(crate) fn config(plan: &Plan<'_>) -> String {
    let mut text = general(plan);
    if plan.lan.address.addr().is_ipv6() {
        return text + &boot_urls(plan);
    }
    let url = plan.url;
    let (architecture, http) = (plan.architecture, plan.architecture.http_boot());
    let efi =
        plan.for_each_client(|number, _| format!("dhcp-match=set:efi,option:client-arch,{number}"));
    // Writing to a `String` cannot fail.
    let _ = writeln!(
        text,
        "\n# Tags by client: firmware with PXE or HTTP boot, iPXE that is running, a node in its initrd.\n\
         # Clients without UEFI on {architecture} get no boot file, because none would work.\n\
         dhcp-vendorclass=set:node,{VENDOR_CLASS}\n\
         dhcp-match=set:ipxe,175\n\
         {efi}\
         dhcp-vendorclass=set:http,HTTPClient:Arch:{http:05}\n\
         dhcp-boot=tag:node,{url}\n\
         dhcp-boot=tag:http,{url}{}\n\
         dhcp-boot=tag:efi,tag:ipxe,{url}{}",
        path::UKI,
        path::SCRIPT,
    );
    if plan.ipxe {
        first_stage(plan, &mut text);
    }
    text
}

fn general(plan: &Plan<'_>) -> String {
    let Plan { lan, dhcp, folder, .. } = plan;
    let folder = folder.display();
    let net = lan.address;
    let mut text = format!(
        "# Created by `trilith netboot`. No DNS, only this interface, log to standard error.\n\
         port=0\n\
         keep-in-foreground\n\
         log-facility=-\n\
         log-dhcp\n\
         pid-file=\n\
         bind-dynamic\n\
         interface={}\n\
         except-interface=lo\n\n",
        lan.interface
    );
    let mask = net.netmask();
    let _ = match dhcp {
        Dhcp::Proxy => writeln!(
            text,
            "# Another DHCP server assigns the addresses.\n\
             dhcp-range={},proxy,{mask}\n\
             dhcp-pxe-vendor=PXEClient,HTTPClient,{VENDOR_CLASS}",
            net.network()
        ),
        Dhcp::Own { first, last } if first.is_ipv6() => writeln!(
            text,
            "# Firmware takes a lease, and a node in its initrd chooses an address itself. This machine is no router.\n\
             dhcp-range={first},{last},slaac,64,10m\n\
             dhcp-leasefile={folder}/leases\n\
             ra-param={},10,0",
            lan.interface
        ),
        // Firmware accepts an offer for HTTP boot only with this vendor class. The option for a router is empty,
        // because this machine does not forward packets.
        Dhcp::Own { first, last } => writeln!(
            text,
            "# Short leases: clients need the addresses only to boot.\n\
             dhcp-range={first},{last},{mask},10m\n\
             dhcp-leasefile={folder}/leases\n\
             dhcp-option=option:router\n\
             dhcp-option-force=tag:http,option:vendor-class,HTTPClient\n\
             dhcp-option-force=tag:node,option:vendor-class,{VENDOR_CLASS}"
        ),
    };
    text
}

/// The vendor class without which firmware accepts no offer for HTTP boot over IPv6. dnsmasq writes two bytes of length
/// before each word, so the first word fills the four bytes of the enterprise number, which firmware ignores.
const HTTP_CLIENT: &str = "00,HTTPClient";

/// The boot file of each kind of client over IPv6, where all are URLs (RFC 5970).
fn boot_urls(plan: &Plan<'_>) -> String {
    let Plan { lan, url, folder, ipxe, architecture, .. } = plan;
    let http = architecture.http_boot();
    let efi = plan.for_each_client(|number, _| {
        format!("dhcp-vendorclass=set:efi,enterprise:343,PXEClient:Arch:{number:05}")
    });
    let mut text = format!(
        "\ndhcp-userclass=set:node,{VENDOR_CLASS}\n\
         dhcp-userclass=set:ipxe,iPXE\n\
         {efi}\
         dhcp-vendorclass=set:http,enterprise:343,HTTPClient:Arch:{http:05}\n\
         dhcp-option-force=tag:http,option6:16,{HTTP_CLIENT}\n\
         dhcp-option=tag:node,option6:bootfile-url,{url}\n\
         dhcp-option=tag:http,option6:bootfile-url,{url}{}\n\
         dhcp-option=tag:ipxe,option6:bootfile-url,{url}{}\n",
        path::UKI,
        path::SCRIPT,
    );
    if *ipxe {
        let _ = writeln!(
            text,
            "enable-tftp\n\
             tftp-root={}/tftp\n\
             dhcp-option=tag:efi,tag:!ipxe,option6:bootfile-url,tftp://[{}]/{FIRST_STAGE}",
            folder.display(),
            lan.address.addr()
        );
    }
    text
}

fn first_stage(plan: &Plan<'_>, text: &mut String) {
    let folder = plan.folder.display();
    let _ = writeln!(
        text,
        "\n# PXE: TFTP sends only iPXE, which downloads everything else over HTTP.\n\
         enable-tftp\n\
         tftp-root={folder}/tftp\n\
         dhcp-boot=tag:efi,tag:!ipxe,tag:!http,tag:!node,{FIRST_STAGE}"
    );
    if *plan.dhcp == Dhcp::Proxy {
        // A proxy sends the name of the boot file in a second exchange, on port 4011.
        *text += &plan.for_each_client(|_, name| {
            format!("pxe-service=tag:efi,tag:!ipxe,{name},\"Trilith\",{FIRST_STAGE}")
        });
    }
}

#[cfg(test)]
mod tests;
