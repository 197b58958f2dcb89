//! Changes to a running VM: devices plugged and unplugged, and the VM frozen.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use super::hardware::FREE;
use super::{Bus, Disk, Machine, Nic, REACTION};
use crate::command::tail;

impl Machine {
    /// Unplugs a NIC from its slot, and waits until the guest system has released it.
    pub fn pull(&mut self, nic: usize) -> Result<()> {
        let id = format!("nic{nic}");
        self.qmp().command("device_del", &json!({ "id": id }))?;
        let gone =
            |event: &Value| event["event"] == "DEVICE_DELETED" && event["data"]["device"] == *id;
        self.qmp().wait_event("the NIC to be released", REACTION, gone)?;
        self.qmp().forget_events();
        Ok(())
    }

    /// Plugs a NIC back into its slot ([`super::Place::Slot`]).
    pub fn put_back(&mut self, nic: usize) -> Result<()> {
        let spec = self.hardware.spec.nics.get(nic).context("no such NIC")?;
        let device = json!({
            "driver": "virtio-net-pci", "id": format!("nic{nic}"), "netdev": format!("net{nic}"),
            "mac": spec.mac, "bus": format!("slot{nic}"), "romfile": "",
            "speed": 10000, "duplex": "full",
        });
        self.qmp().command("device_add", &device).map(drop)
    }

    /// Connects or disconnects a NIC's cable.
    pub fn set_cable(&mut self, nic: usize, plugged: bool) -> Result<()> {
        let arguments = json!({ "name": format!("nic{nic}"), "up": plugged });
        self.qmp().command("set_link", &arguments).map(drop)
    }

    /// Waits until the guest system has reset the VM once more since the start or the last call.
    pub fn wait_reset(&mut self, patience: Duration) -> Result<()> {
        let by_guest = |event: &Value| event["event"] == "RESET" && event["data"]["guest"] == true;
        if let Err(error) = self.qmp().wait_event("a reset by the guest", patience, by_guest) {
            bail!("{error:#}\n{}", tail(&self.console().since(0), 40));
        }
        self.qmp().forget_events();
        Ok(())
    }

    /// Plugs a NIC into a free slot. Its tap must exist.
    pub fn plug_nic(&mut self, slot: usize, nic: &Nic) -> Result<()> {
        let net = format!("net{}", FREE + slot);
        let netdev = json!({
            "type": "tap", "id": net, "ifname": nic.tap, "script": "no", "downscript": "no",
        });
        self.qmp().command("netdev_add", &netdev)?;
        let device = json!({
            "driver": "virtio-net-pci", "id": format!("nic{}", FREE + slot), "netdev": net,
            "mac": nic.mac, "bus": format!("slot{}", FREE + slot), "romfile": "",
        });
        self.qmp().command("device_add", &device).map(drop)
    }

    /// Unplugs a NIC from a free slot.
    pub fn unplug_nic(&mut self, slot: usize) -> Result<()> {
        self.pull(FREE + slot)
    }

    /// Makes every access to the disk with this serial number fail.
    pub fn break_disk(&mut self, serial: &str) -> Result<()> {
        let number = self.hardware().spec.disks.iter().position(|disk| disk.serial == serial);
        let line = format!("drive_del drive{}", number.context("there is no such disk")?);
        self.qmp().command("human-monitor-command", &json!({ "command-line": line })).map(drop)
    }

    /// Plugs a virtio or NVMe disk into a free slot, and creates the disk's file if it does not exist.
    pub fn plug_disk(&mut self, slot: usize, disk: &Disk) -> Result<()> {
        disk.make(self.folder())?;
        let drive = format!("drive{}", FREE + slot);
        let file = disk.file(self.folder());
        let node = json!({
            "driver": "raw", "node-name": drive, "discard": "unmap",
            "detect-zeroes": if disk.sparse { "unmap" } else { "off" },
            "cache": { "no-flush": true },
            "file": { "driver": "file", "filename": file, "cache": { "no-flush": true } },
        });
        self.qmp().command("blockdev-add", &node)?;
        let driver = if disk.bus == Bus::Nvme { "nvme" } else { "virtio-blk-pci" };
        let device = json!({
            "driver": driver, "id": format!("disk{}", FREE + slot), "drive": drive,
            "serial": disk.serial, "bus": format!("slot{}", FREE + slot),
            "logical_block_size": disk.sector, "physical_block_size": disk.sector,
        });
        self.qmp().command("device_add", &device).map(drop)
    }

    /// The number of bytes that the guest system has written to the disk in this free slot.
    pub fn written(&mut self, slot: usize) -> Result<u64> {
        self.written_by(&format!("disk{}", FREE + slot))
    }

    /// The number of bytes that the guest system has written to the disk with this serial number.
    pub fn written_to(&mut self, serial: &str) -> Result<u64> {
        let mut disks = self.hardware.spec.disks.iter();
        let number = disks.position(|disk| disk.serial == serial);
        self.written_by(&format!("disk{}", number.with_context(|| format!("no disk {serial}"))?))
    }

    fn written_by(&mut self, device: &str) -> Result<u64> {
        let all = self.qmp().command("query-blockstats", &json!({}))?;
        let is_it = |one: &&Value| {
            let path = one["qdev"].as_str().unwrap_or_default();
            path.split('/').any(|part| part == device)
        };
        let one = all.as_array().into_iter().flatten().find(is_it);
        let bytes = one.and_then(|one| one["stats"]["wr_bytes"].as_u64());
        bytes.with_context(|| format!("QEMU says nothing of {device}"))
    }

    /// Stops the VM and saves its memory to a file in its folder. [`super::Hardware::thaw`] resumes it.
    pub fn freeze(mut self) -> Result<super::Hardware> {
        let events = json!({ "capabilities": [{ "capability": "events", "state": true }] });
        self.qmp().command("migrate-set-capabilities", &events)?;
        // 0 removes QEMU's bandwidth limit.
        self.qmp().command("migrate-set-parameters", &json!({ "max-bandwidth": 0 }))?;
        self.qmp().command("stop", &json!({}))?;
        // The old file may be a hard link that another VM shares, so it is removed and not overwritten.
        let _none = std::fs::remove_file(self.folder().join("memory"));
        let into = json!({ "uri": self.hardware().frozen() });
        self.qmp().command("migrate", &into)?;
        let over = |event: &Value| {
            let status = &event["data"]["status"];
            event["event"] == "MIGRATION" && (status == "completed" || status == "failed")
        };
        let event = self.qmp().wait_event("its memory to be written", REACTION, over)?;
        ensure!(event["data"]["status"] == "completed", "its memory could not be written");
        Ok(self.kill())
    }

    /// Resumes the VM once its memory is loaded.
    pub(super) fn go_on(&mut self) -> Result<()> {
        let console = self.console().clone();
        console.until("its memory is back", REACTION, || {
            let status = self.qmp().command("query-status", &json!({}))?;
            ensure!(status["status"] == "paused", "it is {}", status["status"]);
            Ok(())
        })?;
        self.qmp().command("cont", &json!({})).map(drop)
    }
}
