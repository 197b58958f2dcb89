//! The power button, and the channel of QEMU's guest agent. The channel is open only while the share is served, which is how
//! the cluster knows the state of a gateway.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};
use ipnet::IpNet;
use nix::fcntl::OFlag;
use serde_json::{Value, json};

use crate::system;

static HAS_FAULT: AtomicBool = AtomicBool::new(false);

/// Switches the VM off at the first event of its power button.
pub(crate) fn watch_button() -> Result<()> {
    let (_, path) = system::device("input", "device/name", "Power Button")?;
    let path = path.replace("/dev", "/dev/input");
    let mut button = File::open(path).context("cannot open the power button")?;
    thread::spawn(move || {
        if button.read_exact(&mut [0; size_of::<nix::libc::input_event>()]).is_ok() {
            system::power_off();
        }
    });
    Ok(())
}

/// Closes the channel.
pub(crate) fn report_fault() {
    HAS_FAULT.store(true, Ordering::Relaxed);
}

/// Opens the channel, and answers the requests that libvirt sends for a node.
pub(crate) fn answer(address: IpNet) -> Result<()> {
    let (_, path) = system::device("virtio-ports", "name", "org.qemu.guest_agent.0")?;
    let port =
        File::options().read(true).write(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(path);
    let port = port.context("cannot open the channel of the guest agent")?;
    let mac = fs::read_to_string(format!("{}/address", system::CARD))?;
    let cards = json!([{"name": "eth0", "hardware-address": mac.trim(), "ip-addresses": [{
        "ip-address-type": if address.addr().is_ipv4() { "ipv4" } else { "ipv6" },
        "ip-address": address.addr(), "prefix": address.prefix_len(),
    }]}]);
    thread::spawn(move || {
        let (mut reader, mut line) = (BufReader::new(&port), Vec::new());
        while !HAS_FAULT.load(Ordering::Relaxed) {
            if reader.read_until(b'\n', &mut line).is_ok() && line.ends_with(b"\n") {
                // A failure means that libvirt has left. It starts again with `guest-sync`.
                let _lost = reply(&port, &line, &cards);
                line.clear();
            } else {
                // `poll` would return at once for as long as libvirt is not connected.
                thread::sleep(Duration::from_millis(100));
            }
        }
    });
    Ok(())
}

fn reply(mut port: &File, line: &[u8], cards: &Value) -> io::Result<()> {
    let request: Value = serde_json::from_slice(line)?;
    let answer = match request["execute"].as_str().unwrap_or_default() {
        "guest-sync" => json!({"return": request["arguments"]["id"]}),
        "guest-ping" => json!({"return": {}}),
        "guest-network-get-interfaces" => json!({"return": cards}),
        // The disks always have all acknowledged writes, so a snapshot needs no pause.
        "guest-fsfreeze-freeze" | "guest-fsfreeze-thaw" => json!({"return": 1}),
        "guest-shutdown" if request["arguments"]["mode"] == "reboot" => {
            system::reboot();
            return Ok(());
        }
        "guest-shutdown" => {
            system::power_off();
            return Ok(());
        }
        _ => json!({"error": {"class": "CommandNotFound", "desc": "a gateway lacks this command"}}),
    };
    port.write_all(format!("{answer}\n").as_bytes())
}
