//! Uses the parts of PVC's API whose objects differ from those of Trilith.

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use trilith_cluster::vms::volume::VolumeView;

use super::Client;
use super::adapter::task;
use crate::vms::{count, refused, trilith, vm};

pub(super) fn a_profile_is_made_from_its_parts(it: &Client) -> Result<()> {
    for path in [
        "template/system?name=a&vcpus=1&vram=16&node_limit=n2",
        "template/network?name=a",
        "template/network/a/net/100",
        "template/network/a/net/100?permit_duplicate=True",
        "template/storage?name=a",
        "template/storage/a/disk/sdb?pool=slow&disk_size=2",
        "template/storage/a/disk/sda?pool=vms&disk_size=1",
        "script?name=counter&data=pass",
    ] {
        it.ok(&format!("POST /provisioner/{path}"))?;
    }
    it.ask(409, "POST /provisioner/template/storage?name=a", &[])?;
    it.ok("DELETE /provisioner/template/network/a/net/100")?;
    it.shows("/provisioner/template", "/storage_templates/0/disks/1/pool", "slow")?;
    it.ok("POST /provisioner/profile?name=a&system_template=a&network_template=a&storage_template=a&script=counter")?;
    for path in ["template/system/a", "template/network/a", "template/storage/a", "script/counter"]
    {
        it.ok(&format!("DELETE /provisioner/{path}"))?;
        it.ask(404, &format!("GET /provisioner/{path}"), &[])?;
    }
    task(it, "POST /provisioner/create?name=made&profile=a")?;
    count(&it.lab, "made")?;
    let spec = vm(&it.lab, "made")?.spec;
    ensure!(spec.networks().eq(["vni100-office"]) && spec.disks[1].size == 2 << 30, "{spec:?}");
    it.shows("/vm/made", "/0/node", "n2")?;
    it.ok("DELETE /vm/made?delete_disks=True").map(drop)
}

pub(super) fn an_added_pool_has_volumes_with_snapshots(it: &Client) -> Result<()> {
    let in_ceph = |start: &str| {
        let all: Vec<VolumeView> = serde_json::from_str(&trilith(&it.lab, "volume list --json")?)?;
        all.iter()
            .find(|it| it.name.as_str().starts_with(start))
            .map(|it| format!("volume-{}", it.id))
            .context("no volume")
    };
    let fill = |byte: u8| {
        let volume = format!("rbd.Image(ceph.open_ioctx('machines'), '{}')", in_ceph("data")?);
        it.lab.node("n1")?.shell(&format!(
            "python3 -c \"import os, rados, rbd; ceph = rados.Rados(conffile=''); ceph.connect()
with {volume} as it: it.write(bytes([{byte}]), 0)
os._exit(0)\""
        ))
    };
    let remove = "DELETE /storage/ceph/pool/shop?yes-i-really-mean-it=yes";
    it.ask(501, "POST /storage/ceph/pool/shop?replcfg=copies=4,mincopies=2", &[])?;
    it.ok("POST /storage/ceph/pool/shop?replcfg=copies=3,mincopies=2")?;
    it.ok("POST /storage/ceph/volume/shop/data?size=1M")?;
    fill(1)?;
    it.ok("POST /storage/ceph/snapshot/shop/data/first")?;
    fill(2)?;
    it.ok("PUT /storage/ceph/volume/shop/data?new_name=data2")?;
    it.ok("PUT /storage/ceph/snapshot/shop/data2/first?new_name=Old_1")?;
    it.shows("/storage/ceph/snapshot?pool=shop", "/0/snapshot", "Old_1")?;
    ensure!([it.content(&in_ceph("snap-")?)?[0], it.content(&in_ceph("data")?)?[0]] == [1, 2]);
    it.shows("/storage/ceph/pool/shop", "/0/volume_count", 1)?;
    it.shows("/storage/ceph/volume?pool=vms", "", json!([]))?;
    it.ask(409, remove, &[])?;
    it.ok("DELETE /storage/ceph/volume/shop/data2")?;
    it.ok(remove)?;
    it.ask(404, "GET /storage/ceph/pool/shop", &[]).map(drop)
}

pub(super) fn both_clients_see_the_settings_of_a_network(it: &Client) -> Result<()> {
    let own =
        |line: &str| trilith(&it.lab, &format!("network {}", line.replace("NET", "vni100-office")));
    own("acl add NET rest in drop")?;
    it.ok("POST /network/100/acl/Allow_SSH?direction=in&order=0&rule=tcp+dport+22+accept")?;
    it.shows("/network/100/acl/rest", "/0/order", 1)?;
    it.ok("PUT /network/100?domain=example.net")?;
    let shown = own("reserve NET 10.9.0.9 --mac 12:34:56:78:90:ab")?;
    ensure!(
        ["example.net", "10.9.0.9 for 12:34", "accept  tcp:22"].iter().all(|it| shown.contains(it)),
        "{shown}"
    );
    it.shows("/network/100/lease", "/0/ip4_address", "10.9.0.9")?;
    refused(
        &it.lab,
        "vm create late --template a --network vni100-office=10.9.0.9",
        "is reserved",
    )?;
    it.ok("DELETE /network/100/acl/Allow_SSH")?;
    for line in
        ["acl remove NET rest --yes", "release NET 10.9.0.9", "set NET --domain NET.internal"]
    {
        own(line)?;
    }
    it.shows("/network/100", "/0/domain", "None")?;
    it.shows("/network/100/lease", "", json!([]))?;
    it.shows("/network/100/acl", "", json!([]))
}
