//! The identity of this machine, as an initrd sees it: NICs still have their permanent MAC addresses.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use nix::ifaddrs::getifaddrs;
use trilith_node::identity::Machine;
use trilith_types::names::MacAddr;

/// Folder in which the kernel shows the firmware's data about the machine (SMBIOS type 1).
pub const FIRMWARE: &str = "/sys/class/dmi/id";
/// The hardware type of Ethernet interfaces (`ARPHRD_ETHER` in `linux/if_arp.h`).
const ETHERNET: u16 = 1;

/// Reads the identity as far as it is known now: a NIC may still appear. `firmware` is [`FIRMWARE`], or a replacement
/// for it. The TPM is not read.
pub fn read(firmware: &Path) -> Machine {
    Machine {
        macs: macs(),
        serial: word(&firmware.join("product_serial")),
        uuid: word(&firmware.join("product_uuid")).map(|uuid| uuid.to_lowercase()),
        tpm: None,
    }
}

/// The MAC addresses of all Ethernet interfaces: in an initrd, these are the NICs.
///
/// They come from the kernel by netlink. In the folder `/sys/class/net`, a NIC that udev renames can be missing.
fn macs() -> BTreeSet<MacAddr> {
    let links = getifaddrs().into_iter().flatten();
    let links = links.filter_map(|link| link.address?.as_link_addr().copied());
    links.filter(|link| link.hatype() == ETHERNET).filter_map(|it| it.addr()).map(MacAddr).collect()
}

fn word(path: &Path) -> Option<String> {
    let text = fs::read_to_string(path).ok()?;
    Some(text.trim().to_owned()).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod netns {
    use std::io::Write as _;
    use std::thread;

    use nix::sched::{CloneFlags, unshare};

    use super::*;
    use trilith_disks::exec;

    #[test]
    #[ignore = "needs root"]
    fn a_nic_is_found_while_udev_renames_it() {
        unshare(CloneFlags::CLONE_NEWNET).unwrap();
        let nic = "link add nic0 address 52:54:00:00:01:00 type veth peer name other";
        exec::run("ip", &nic.split(' ').collect::<Vec<_>>()).unwrap();
        let mut names = tempfile::NamedTempFile::new().unwrap();
        for number in 0..2000 {
            writeln!(names, "link set nic{number} name nic{}", number + 1).unwrap();
        }
        let udev = thread::spawn(move || exec::run("ip", &["-batch", names.path().to_str()?]).ok());
        let mac = MacAddr([0x52, 0x54, 0, 0, 1, 0]);
        while !udev.is_finished() {
            assert!(read(Path::new("/nowhere")).macs.contains(&mac));
        }
        assert!(udev.join().unwrap().is_some());
    }
}
