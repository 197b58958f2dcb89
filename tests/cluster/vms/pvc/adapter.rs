//! Uses PVC's API, and checks the effects with `trilith` and on the nodes.

use anyhow::{Context as _, Result, ensure};
use trilith_tests::api::COUNTER;
use trilith_tests::command::run;

use super::{Client, answer};
use crate::vms::{SOON, count, node, process, trilith, vm};

pub(super) fn vms_volumes_and_nodes_are_managed(it: &Client) -> Result<()> {
    trilith(&it.lab, &format!("template save small {COUNTER}"))?;
    task(it, "POST /provisioner/create?name=web&profile=small")?;
    count(&it.lab, "web")?;
    task(it, "POST /vm/web/snapshot?snapshot_name=before")?;
    an_undefined_vm_returns_with_its_disks(it)?;
    vms_move_and_return(it)?;
    the_cluster_is_shown(it)?;
    volumes_are_attached_and_booted(it)?;
    only_named_clients_with_their_roles_get_in(it)?;
    task(it, "POST /vm/web/snapshot/rollback?snapshot_name=before")?;
    task(it, "DELETE /vm/web/snapshot?snapshot_name=before")?;
    it.ok("POST /vm/web/rename?new_name=Web_2")?;
    vm(&it.lab, "web-2")?;
    it.ask(409, "DELETE /network/100", &[])?;
    it.ok("DELETE /vm/Web_2?delete_disks=True")?;
    it.ok("DELETE /network/100").map(drop)
}

pub(super) fn task(it: &Client, line: &str) -> Result<()> {
    let path =
        format!("/tasks/{}", it.ask(202, line, &[])?["task_id"].as_str().context("no task")?);
    it.lab.node("n1")?.until(line, SOON, || it.shows(&path, "/state", "SUCCESS"))
}

/// The argument with the definition of the VM.
fn definition(it: &Client) -> Result<String> {
    Ok(format!("xml={}", it.ok("GET /vm/web")?[0]["xml"].as_str().context("no XML")?))
}

fn an_undefined_vm_returns_with_its_disks(it: &Client) -> Result<()> {
    let card = "<interface><mac address='52:54:00:00:00:09'/><source bridge='vmbr100'/></interface></devices>";
    let xml = definition(it)?.replace("</devices>", card).replace(">16<", ">24<");
    it.ok("DELETE /vm/web?delete_disks=False")?;
    it.ask(404, "GET /vm/web", &[])?;
    it.ok("POST /network/100/lease?macaddress=52:54:00:00:00:09&ipaddress=10.9.0.66")?;
    it.ask(200, "POST /vm?node=n3&user_tags=a&user_tags=b", &["--data-urlencode", &xml])?;
    it.shows("/network/100/lease/web", "/0/ip4_address", "10.9.0.66")?;
    it.ok("DELETE /network/100/lease/52:54:00:00:00:09")?;
    it.ok("POST /network/100/lease?macaddress=52:54:00:00:00:09&ipaddress=10.9.0.77")?;
    it.ok("POST /vm/web/state?state=start&wait=True")?;
    count(&it.lab, "web")?;
    it.ask(409, "PUT /vm/web?restart=False", &["--data-urlencode", &xml.replace(">24<", ">16<")])?;
    let web = vm(&it.lab, "web")?;
    ensure!(
        web.spec.memory == 24 << 20 && format!("{:?}", web.addresses) == "[10.9.0.77]",
        "{web:?}"
    );
    it.shows("/vm?tag=b", "/0/snapshots/0/name", "before")
}

fn vms_move_and_return(it: &Client) -> Result<()> {
    for (line, is_home) in [
        ("POST /vm/web/node?action=migrate&force_live=true&wait=true", false),
        ("POST /vm/web/node?action=unmigrate&wait=true", true),
        ("POST /node/n3/domain-state?state=flush&wait=true", false),
        ("POST /node/n3/domain-state?state=ready&wait=true", true),
    ] {
        it.ok(line)?;
        ensure!((node(&it.lab, &vm(&it.lab, "web")?)?.name() == "n3") == is_home, "{line}");
        it.shows("/vm/web", "/0/migrated", if is_home { "no" } else { "from n3" })?;
    }
    Ok(())
}

fn the_cluster_is_shown(it: &Client) -> Result<()> {
    // The answer arrives although the floating address leaves the node that was asked.
    for node in ["n3", "n2"] {
        let line = format!(
            "POST https://10.30.0.250:7370/api/v1/node/{node}/coordinator-state?state=primary"
        );
        it.ask(200, &line, &["--location", "--max-time", "20"])?;
        it.lab.node(node)?.until("it is the primary", SOON, || {
            it.shows("/status/primary_node", "/primary_node", node)
        })?;
    }
    for state in ["true", "false"] {
        it.ok(&format!("POST /status?state={state}"))?;
        it.shows("/status", "/maintenance", state)?;
    }
    for (pointer, number) in
        [("/nodes/run,ready", 4), ("/osds/up,in", 4), ("/vms/start", 1), ("/snapshots", 1)]
    {
        it.shows("/status", pointer, number)?;
    }
    let metrics = run(&mut it.curl("user", "GET /metrics"))?;
    ensure!(metrics.contains("\npvc_ceph_osd_up_states{state=\"up\"} 4\n"), "{metrics}");
    it.shows("/storage/ceph/pool/vms", "/0/volume_count", 1)?;
    it.shows("/storage/ceph/osd/3", "/0/stats/class", "ssd")?;
    let first = it.lab.node("n1")?;
    first.shell("ceph osd set noscrub")?;
    first.until("the flag is a fault", SOON, || {
        it.shows("/faults/ceph-OSDMAP_FLAGS", "/0/health_delta", 10)
    })
}

fn volumes_are_attached_and_booted(it: &Client) -> Result<()> {
    let path = "/storage/ceph/volume/vms";
    it.ask(409, &format!("POST {path}/large?size=100T&force=False"), &[])?;
    it.ok(&format!("PUT {path}/web_sda?new_size=3M"))?;
    trilith(&it.lab, "volume create first --image counter")?;
    it.ok(&format!("POST {path}/first/clone?new_volume=db_sda"))?;
    it.ok(&format!("PUT {path}/first?new_name=dataX"))?;
    let disk = "xml=<disk><source protocol='rbd' name='vms/dataX'/></disk>";
    let other = definition(it)?.replace("web", "db").replace("00:09", "00:0a");
    it.ask(202, "POST /vm/web/device", &["--data-urlencode", disk])?;
    it.ask(409, &format!("PUT {path}/dataX?new_name=other"), &[])?;
    let web = vm(&it.lab, "web")?;
    ensure!(web.volumes.len() == 1 && web.spec.disks[0].size == 3 << 20, "{web:?}");
    it.ask(202, "DELETE /vm/web/device", &["--data-urlencode", disk])?;
    it.ok(&format!("DELETE {path}/dataX"))?;
    it.ask(200, "POST /vm", &["--data-urlencode", &other])?;
    it.ok("POST /vm/db/state?state=start&wait=True")?;
    let host = node(&it.lab, &vm(&it.lab, "db")?)?;
    host.until("it boots from its volume", SOON, || {
        host.shell("grep alive /var/log/libvirt/qemu/db.console.log")
    })?;
    it.ok("DELETE /vm/db?delete_disks=True").map(drop)
}

fn only_named_clients_with_their_roles_get_in(it: &Client) -> Result<()> {
    let connect = |port| {
        it.lab.node("n4")?.shell(&format!("timeout 3 bash -c ': </dev/tcp/10.30.0.1/{port}'"))
    };
    ensure!(connect(443).is_ok() && connect(7370).is_err());
    answer(403, &mut it.curl("user", "DELETE /vm/web?delete_disks=True"))?;
    answer(501, &mut it.curl("user", "POST /vm/web/mirror/create?destination_api_key=hush"))?;
    answer(200, &mut it.curl("user", "POST /vm/web/state?state=stop&wait=True"))?;
    ensure!(process(&it.lab, &vm(&it.lab, "web")?).is_err());
    trilith(&it.lab, "token revoke user")?;
    it.lab
        .node("n1")?
        .until("the token is refused", SOON, || answer(401, &mut it.curl("user", "GET /vm")))?;
    let log = it.lab.node("n1")?.shell("journalctl --unit=trilith-api")?;
    for line in ["DELETE /v1/vms/web: 403", "PATCH /v1/vms/web: 202"] {
        ensure!(log.contains(&format!("token:user from 10.30.0.254: {line}")), "{log}");
    }
    ensure!(!log.contains("hush") && !log.contains("trl_"), "a key is in the log");
    Ok(())
}
