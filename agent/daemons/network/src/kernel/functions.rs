//! Carries out the steps for a virtual function.

use std::path::Path;
use std::{fs, io};

use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_EXCL};
use rtnetlink::packet_route::RouteNetlinkMessage as Message;
use rtnetlink::packet_route::link::{
    InfoData, InfoKind, InfoMacVtap, LinkAttribute, LinkFlags, LinkInfo, LinkMessage, LinkVfInfo,
    MacVtapMode, VfInfo, VfInfoMac, VfInfoSpoofCheck, VfInfoTrust, VfInfoVlan,
};
use trilith_node::vm_networks::functions::Step;
use trilith_types::names::MacAddr;
use trilith_types::networks::functions::Reservation;

use super::Kernel;
use super::apply::{index, link};

/// The kernel parameters of a function's interface. Macvtap leaves broadcasts to the node as well, which must ignore them.
const DEAF: [(&str, &str, &str); 3] =
    [("ipv6", "disable_ipv6", "1"), ("ipv4", "arp_ignore", "8"), ("ipv4", "rp_filter", "1")];

impl Kernel {
    /// Carries out a step for a function of the card with this link.
    pub(crate) fn change_function(
        &mut self,
        card: &str,
        function: &Reservation,
        step: &Step,
    ) -> io::Result<()> {
        let pci = function.pci.as_str();
        let device = Path::new("/sys/bus/pci/devices").join(pci);
        match step {
            Step::Unbind if !device.join("driver").exists() => Ok(()),
            Step::Unbind => fs::write(device.join("driver/unbind"), pci),
            Step::Restrict(mac, vlan) => self.restrict(card, function.number, *mac, *vlan),
            Step::Bind => {
                // The kernel looks for a driver only while this is on.
                let switch = device.join("physfn/sriov_drivers_autoprobe");
                fs::write(device.join("driver_override"), "\n")?;
                fs::write(&switch, "1")?;
                let probed = fs::write("/sys/bus/pci/drivers_probe", pci);
                fs::write(&switch, "0").and(probed)
            }
            Step::Prepare(name, mtu) => self.prepare(&device, name, *mtu),
            Step::Macvtap(name, below) => {
                let mode = InfoData::MacVtap(vec![InfoMacVtap::Mode(MacVtapMode::Passthrough)]);
                let info = vec![LinkInfo::Kind(InfoKind::MacVtap), LinkInfo::Data(mode)];
                let new =
                    link(name, [LinkAttribute::Link(index(below)?), LinkAttribute::LinkInfo(info)]);
                self.change(&Message::NewLink(new), NLM_F_CREATE | NLM_F_EXCL)?;
                self.raise(name, LinkFlags::Allmulti)
            }
        }
    }

    fn restrict(&mut self, card: &str, number: u32, mac: MacAddr, vlan: u16) -> io::Result<()> {
        let mut set = |setting| {
            self.set(link(card, [LinkAttribute::VfInfoList(vec![LinkVfInfo(vec![setting])])]))
        };
        set(VfInfo::Mac(VfInfoMac::new(number, &mac.0)))?;
        set(VfInfo::Vlan(VfInfoVlan::new(number, vlan.into(), 0)))?;
        if vlan == 0 {
            // Some cards refuse the check of a function without an address. It is on by default.
            return Ok(());
        }
        set(VfInfo::SpoofCheck(VfInfoSpoofCheck::new(number, true)))?;
        match set(VfInfo::Trust(VfInfoTrust::new(number, false))) {
            // Such a card trusts no function.
            Err(error) if error.raw_os_error() == Some(nix::libc::EOPNOTSUPP) => Ok(()),
            done => done,
        }
    }

    fn prepare(&mut self, device: &Path, name: &str, mtu: u32) -> io::Result<()> {
        let missing = || io::Error::other("the image has no driver for it");
        // udev may rename the interface at any moment, so it is found by its index.
        let find = || -> Option<u32> {
            let folder = fs::read_dir(device.join("net")).ok()?.next()?.ok()?.path();
            fs::read_to_string(folder.join("ifindex")).ok()?.trim().parse().ok()
        };
        let mut message: LinkMessage = link(name, [LinkAttribute::Mtu(mtu)]);
        message.header.index = find().or_else(find).ok_or_else(missing)?;
        self.set(message)?;
        self.raise(name, LinkFlags::empty())
    }

    /// Brings an interface up, with further flags, so that the node ignores its frames.
    fn raise(&mut self, name: &str, more: LinkFlags) -> io::Result<()> {
        for (family, key, value) in DEAF {
            fs::write(format!("/proc/sys/net/{family}/conf/{name}/{key}"), value)?;
        }
        self.set_flags(name, LinkFlags::Up | more)
    }
}
