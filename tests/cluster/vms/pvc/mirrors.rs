//! Sends a VM like a PVC cluster: whole, interrupted, whole again, and then its changes.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::json;
use trilith_tests::counter;

use super::{Client, NAME, XML};
use crate::vms::{count, node, refused, trilith, vm};

const VM: &str = "/vm/Shop_1.example.net";
const DISKS: [&str; 2] = ["pool=vms&volume=shop_sda", "pool=slow&volume=shop.data"];
const SECOND: &str = "/storage/ceph/volume/slow/shop.data";
const MIB: usize = 1 << 20;

fn random(length: usize) -> Vec<u8> {
    let mut data = vec![0; length];
    fastrand::fill(&mut data);
    data
}

pub(super) fn a_vm_arrives_in_rounds_and_starts(it: &Client) -> Result<()> {
    let mut disks =
        [[counter::disk(), vec![0; 8 * MIB], random(7 * MIB)].concat(), random(9 * MIB + 512)];
    begin(it, 400, "snapshot=a", &XML.replace("vmbr100", "vmbr10000"))?;
    begin(it, 400, "snapshot=a", &XML.replace("'scsi'", "'ide'"))?;
    begin(it, 409, "snapshot=a", &XML.replace("32768", "99999999999"))?;
    whole(it, "a", &[random(20 * MIB), random(MIB)])?;
    an_interrupted_round_is_never_promoted(it)?;
    whole(it, "c", &disks)?;
    it.shows(SECOND, "/0/stats/size", "9437696B")?;

    let round = "snapshot=d&source_snapshot=c";
    begin(it, 200, round, XML)?;
    it.ok(&format!("PUT {SECOND}?new_size={}&force=True&{}&{round}", 20 * MIB, DISKS[0]))?;
    disks[1].resize(20 * MIB, 0);
    for (disk, name) in disks.iter_mut().zip(DISKS) {
        let last = disk.len() - 1000;
        for batch in [
            [(3 * MIB, random(5 * MIB)), (last, random(1000))],
            [(8 * MIB, vec![0; 4 * MIB]), (3 * MIB + 7, vec![0; 99])],
        ] {
            changes(it, 200, &format!("{name}&{round}"), &batch, 0)?;
            for (at, data) in batch {
                disk[at..at + data.len()].copy_from_slice(&data);
            }
        }
        it.ok(&format!("PATCH {VM}/snapshot/receive/block?{name}&{round}"))?;
    }
    it.ask(409, &format!("POST {VM}/state?state=start&force=False"), &[])?;
    it.ok(&format!("POST {VM}/state?state=start&wait=True&force=True&{}&{round}", DISKS[1]))?;
    count(&it.lab, NAME)?;
    // A VM never takes data from a sender.
    begin(it, 409, "snapshot=e", XML)?;
    it.compare(NAME, &disks)?;
    it_has_its_identity(it)?;
    it.ok(&format!("DELETE {VM}?delete_disks=True")).map(drop)
}

fn it_has_its_identity(it: &Client) -> Result<()> {
    let vm = vm(&it.lab, NAME)?;
    ensure!(XML.contains(vm.id.as_str()) && vm.addresses.len() == 1, "{vm:?}");
    node(&it.lab, &vm)?.shell(&format!("virsh dumpxml {NAME} | grep 52:54:00:12:34:56"))?;
    it.lab
        .node("n1")?
        .shell(&format!("rbd info machines/vm-{}-disk1 | grep 'data_pool: machines-ec'", vm.id))?;
    it.shows("/network/100/lease", "/0/mac_address", "52:54:00:12:34:56")?;
    let card =
        "<interface><mac address='52:54:00:12:34:56'/><source bridge='brupstream'/></interface>";
    let twin = format!(
        "xml=<domain><name>twin</name><memory>16384</memory><devices>{card}</devices></domain>"
    );
    ensure!(
        it.ask(409, "POST /vm", &["--data-urlencode", &twin])?
            .to_string()
            .contains("Ethernet address")
    );
    Ok(())
}

fn an_interrupted_round_is_never_promoted(it: &Client) -> Result<()> {
    let round = "snapshot=b&source_snapshot=a";
    begin(it, 200, round, XML)?;
    it.ok(&format!("PATCH {VM}/snapshot/receive/block?{}&{round}", DISKS[1]))?;
    changes(it, 400, &format!("{}&{round}", DISKS[0]), &[(0, random(5 * MIB))], 1)?;
    it.ask(409, &format!("PATCH {VM}/snapshot/receive/block?{}&{round}", DISKS[0]), &[])?;
    it.ask(409, &format!("POST {VM}/state?state=start&force=True"), &[])?;
    refused(&it.lab, &format!("pvc finish {NAME}"), "not arrived completely")?;
    ensure!(trilith(&it.lab, "pvc list")?.contains("incomplete"));
    begin(it, 409, round, XML)
}

fn begin(it: &Client, status: u16, round: &str, xml: &str) -> Result<()> {
    let line = format!("POST {VM}/snapshot/receive/config?{round}");
    it.ask(status, &line, &["--json", &json!({"xml": xml}).to_string()]).map(drop)
}

fn whole(it: &Client, snapshot: &str, disks: &[Vec<u8>; 2]) -> Result<()> {
    it.ask(404, &format!("GET {VM}"), &[])?;
    begin(it, 200, &format!("snapshot={snapshot}"), XML)?;
    for (data, name) in disks.iter().zip(DISKS) {
        it.ask(404, &format!("GET {SECOND}"), &[])?;
        let (path, file) =
            (format!("{VM}/snapshot/receive/block?{name}&snapshot={snapshot}"), it.at("disk"));
        fs::write(&file, data)?;
        let body = ["--header", "Transfer-Encoding: chunked", "--upload-file", &file];
        it.ask(200, &format!("POST {path}&size={}", data.len()), &body)?;
        it.ok(&format!("PATCH {path}"))?;
    }
    it.shows(VM, "/0/state", "mirror")?;
    it.shows(VM, "/0/snapshots/0/name", snapshot)
}

/// Sends blocks, each without its last `missing` bytes.
fn changes(
    it: &Client,
    status: u16,
    query: &str,
    blocks: &[(usize, Vec<u8>)],
    missing: usize,
) -> Result<()> {
    let mut parts = Vec::new();
    for (number, (at, data)) in blocks.iter().enumerate() {
        let file = it.at(&number.to_string());
        fs::write(
            &file,
            [&at.to_be_bytes(), &data.len().to_be_bytes(), &data[..data.len() - missing]].concat(),
        )?;
        parts.push(format!("-Fobject_{number}=@{file}"));
    }
    let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
    it.ask(status, &format!("PUT {VM}/snapshot/receive/block?{query}"), &parts).map(drop)
}
