//! Tests one node of the example cluster.

use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use trilith_config::credential;
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::machine::{Disk, Hardware, REACTION};
use trilith_tests::network::Network;
use trilith_tests::node::Node;
use trilith_tests::scenarios::Scenarios;
use trilith_types::status::NodeStatus;

use crate::discover::LESS_COMPILING;
use crate::kernel::{an_esp_is_written_on_fat, the_adapters_tests_pass_here};
use crate::screen::the_console_shows_the_node;

/// The path where the agent stores the bundle.
pub(crate) const KEPT: &str = "/var/lib/trilith/bundle.cred";

#[test]
fn a_node_recovers_from_kill_reload_and_corruption() -> Result<()> {
    let mut all = Scenarios::start();
    let network = Network::isolate()?;
    let cluster = Cluster::sample(&artifact::cluster("homelab.yaml"))?;
    let mut spec = Node::spec(&network, &cluster, 1)?;
    (spec.disks, spec.bundle) = (vec![Disk::of(artifact::image()?)], Some(cluster.bundle(1)?));
    (spec.tpm, spec.drop_ins) = (true, vec![LESS_COMPILING]);
    let mut node = Node::switch_on(Hardware::assemble(spec)?, &cluster, 1)?;
    all.require("the node boots", node.wait_booted())?;
    all.check("its addresses answer", node.ping_all());
    all.check("nothing has failed", nothing_has_failed(&node));
    all.check("only a key gives access", nobody_can_enter_but_by_key(&node));
    all.require("a killed agent returns", a_killed_agent_comes_back_and_changes_nothing(&node))?;
    all.check("the bundle is encrypted", the_bundle_is_kept_encrypted(&node, &cluster));
    // A failure leaves the agent without a bundle.
    all.require(
        "it opens with new firmware",
        the_bundle_opens_after_an_update_of_the_firmware(&node),
    )?;
    all.check("the adapters' tests pass", the_adapters_tests_pass_here(&node));
    all.check("an ESP is written on FAT", an_esp_is_written_on_fat(&node));
    // The console must show a converged network.
    all.require("a changed bundle is used", a_changed_bundle_is_taken_up(&node, &cluster))?;
    all.check("the console shows the node", the_console_shows_the_node(&mut node));
    all.check("a corrupted block reboots", a_corrupted_block_reboots_the_machine(&mut node));
    all.finish()
}

fn nothing_has_failed(node: &Node<'_>) -> Result<()> {
    node.wait_started()?;
    let state = node.ssh("systemctl is-system-running || true")?;
    node.no_unit_has_failed()?;
    ensure!(state.trim() == "running", "{state}");
    let cores = node.ssh("cat /proc/sys/kernel/core_pattern")?;
    ensure!(cores.trim() == "|/bin/false", "core dumps go to {cores}, which can be in /var");
    Ok(())
}

fn nobody_can_enter_but_by_key(node: &Node<'_>) -> Result<()> {
    // A service on a port that the firewall does not know, as an operator might start one.
    node.ssh("systemd-run --quiet --unit=door python3 -m http.server --bind :: 9999")?;
    node.console().until("the test service listens", REACTION, || {
        node.ssh("ss --no-header --listening --tcp --numeric 'sport = 9999' | grep -q .").map(drop)
    })?;
    let [ssh, door] = [22, 9999].map(|port| connect(node, port));
    ensure!(ssh?.is_ok() && door?.is_err(), "what listens without being opened must not be heard");
    node.ssh("systemctl stop door.service")?;

    let gettys = node.ssh("systemctl list-units --plain --no-legend '*getty@*'")?;
    ensure!(gettys.is_empty() && !node.console().since(0).contains("login:"), "{gettys}");
    let methods =
        node.ssh("sshd -T | grep -iE '^(passwordauthentication|kbdinteractiveauthentication) '")?;
    ensure!(!methods.contains("yes"), "{methods}");
    let passwords = node.ssh("cut -d: -f1,2 /etc/shadow | grep -v ':[!*]' || true")?;
    ensure!(passwords.is_empty(), "users with a password: {passwords}");
    Ok(())
}

/// Connects from outside to the node's first address.
fn connect(node: &Node<'_>, port: u16) -> Result<std::io::Result<TcpStream>> {
    Ok(TcpStream::connect_timeout(&(node.address()?, port).into(), Duration::from_secs(5)))
}

fn a_killed_agent_comes_back_and_changes_nothing(node: &Node<'_>) -> Result<()> {
    let (pid, before) = (agent(node)?, kernel_state(node)?);
    node.ssh("systemctl kill --signal=KILL trilithd.service")?;
    node.console().until("another agent runs", REACTION, || {
        ensure!(!["0", &pid].contains(&agent(node)?.as_str()));
        Ok(())
    })?;
    let status = node.wait_converged()?;
    // Only the network subject is checked: services of a single node may start and stop, because the other nodes are
    // missing.
    let network = status.subjects.get("network");
    ensure!(network.is_some_and(|network| network.steps_applied == 0), "{status:#?}");
    let after = kernel_state(node)?;
    ensure!(before == after, "before: {before:#}\nafter: {after:#}");
    Ok(())
}

fn agent(node: &Node<'_>) -> Result<String> {
    Ok(node.ssh("systemctl show --property=MainPID --value trilithd.service")?.trim().to_owned())
}

/// The kernel's links with details, addresses and routes, without values that change by themselves.
fn kernel_state(node: &Node<'_>) -> Result<Value> {
    let text = node.ssh(
        "echo \"[$(ip -d -j link), $(ip -j address), $(ip -j route show table all), \
         $(ip -6 -j route show table all)]\"",
    )?;
    let mut state: Value = serde_json::from_str(&text)?;
    drop_moving(&mut state);
    Ok(state)
}

fn drop_moving(value: &mut Value) {
    match value {
        Value::Array(items) => {
            // A service that may still be starting gives the upstream link this second name.
            items.retain(|item| item != "vm-upstream");
            items.iter_mut().for_each(drop_moving);
        }
        Value::Object(fields) => {
            fields.retain(|key, _| !key.ends_with("_timer") && key != "expires");
            fields.values_mut().for_each(drop_moving);
        }
        _ => {}
    }
}

/// At a boot without the credential the agent uses the stored bundle. The file is encrypted, so the disk alone does not
/// reveal it.
fn the_bundle_is_kept_encrypted(node: &Node<'_>, cluster: &Cluster) -> Result<()> {
    let kept = node.ssh("CREDENTIALS_DIRECTORY=/nonexistent trilithd check || true")?;
    let from = format!("node hv1 (ID 1) of cluster home, from {KEPT}");
    ensure!(kept.starts_with(&from), "{kept}");
    let bundle = cluster.bundle(1)?;
    let password = bundle.lines().find_map(|line| line.strip_prefix("  bgp: "));
    // The secret is passed as a file, so that it does not appear in a command line.
    put(node, "/run/trilith/test.pattern", password.context("no password in the bundle")?)?;
    // FRR's file is in memory. It shows that the search finds the secret.
    let found = node.ssh("grep -rlFf /run/trilith/test.pattern /var /etc /run/log || true")?;
    ensure!(found.trim() == "/etc/frr/frr.conf", "the secret is in {found:?}");
    Ok(())
}

/// A firmware update or new Secure Boot keys change PCR 7 of the TPM. A bundle that an earlier release encrypted can
/// only be decrypted while PCR 7 stays the same, so the agent encrypts it again.
fn the_bundle_opens_after_an_update_of_the_firmware(node: &Node<'_>) -> Result<()> {
    let blob = || node.ssh(&format!("cat {KEPT}"));
    ensure!(!credential::is_bound(&blob()?), "the bundle opens with unchanged firmware alone");
    let name = "--name=trilith.bundle";
    node.ssh(&format!(
        "set -eo pipefail; systemd-creds decrypt {name} {KEPT} - | \
         systemd-creds encrypt {name} --with-key=host+tpm2 --tpm2-pcrs=7 - {KEPT}.old && mv {KEPT}.old {KEPT}"
    ))?;
    ensure!(credential::is_bound(&blob()?), "that is not how an earlier release has encrypted it");
    // Without the credential at this boot, the stored bundle is the agent's only one.
    let from_the_disk = |status: &NodeStatus| status.bundle.source.as_deref() == Some(KEPT);
    put(
        node,
        "/run/systemd/system/trilithd.service.d/disk.conf",
        "[Service]\nImportCredential=\n",
    )?;
    node.ssh("systemctl daemon-reload && systemctl restart trilithd.service")?;
    node.wait_status("the bundle comes from the disk", from_the_disk)?;
    node.console().until("the bundle is encrypted again", REACTION, || {
        ensure!(!credential::is_bound(&blob()?));
        Ok(())
    })?;
    let other = "1".repeat(64);
    node.ssh(&format!("tpm2_pcrextend 7:sha256={other} && systemctl restart trilithd.service"))?;
    node.wait_status("the bundle comes from the disk still", from_the_disk)?;
    node.ssh("rm /run/systemd/system/trilithd.service.d/disk.conf").map(drop)
}

/// The agent prefers the credential, which cannot change while the VM runs, so this test gives the agent another file.
fn a_changed_bundle_is_taken_up(node: &Node<'_>, cluster: &Cluster) -> Result<()> {
    let bundle = cluster.bundle(1)?;
    put(node, "/run/trilith/test.yaml", &bundle)?;
    put(
        node,
        "/run/systemd/system/trilithd.service.d/test.conf",
        "[Service]\nExecStart=\nExecStart=/usr/bin/trilithd run --bundle /run/trilith/test.yaml\n",
    )?;
    node.ssh("systemctl daemon-reload && systemctl restart trilithd.service")?;
    let mtu = "ip -j link | grep -o '\"mtu\":1400' | wc -l";
    node.wait_converged()?;
    ensure!(node.ssh(mtu)?.trim() == "0");

    // First an atomic replacement by renaming, then a change in place with a signal.
    let changed = bundle.replace("mtu: 1500", "mtu: 1400");
    put(node, "/run/trilith/test.yaml", &cluster.sign(&changed)?)?;
    node.console().until("the new MTU is set", REACTION, || {
        ensure!(node.ssh(mtu)?.trim() == "1");
        Ok(())
    })?;
    put(node, "/run/trilith/test.yaml", &bundle)?;
    node.ssh("systemctl reload trilithd.service")?;
    node.console().until("the old MTU is set again", REACTION, || {
        ensure!(node.ssh(mtu)?.trim() == "0");
        Ok(())
    })?;
    node.wait_converged().map(drop)
}

/// Writes lines to a file that only root may read.
pub(crate) fn put(node: &Node<'_>, path: &str, text: &str) -> Result<()> {
    let text = text.trim_end_matches('\n');
    let command = format!(
        "mkdir -p $(dirname {path}) && umask 077 && cat >{path}.new <<'END' && mv {path}.new {path}\n{text}\nEND"
    );
    node.ssh(&command).map(drop)
}

/// Corrupts some bytes in the last block of the root, which no program reads while the node runs. Reading it must reset
/// the VM. The VM would reset again at each boot, because udev reads the end of every device.
fn a_corrupted_block_reboots_the_machine(node: &mut Node<'_>) -> Result<()> {
    let corrupt = r#"set -e
        root=$(readlink -f "$(findmnt --noheadings --output SOURCE --first-only /)")
        last=$(($(blockdev --getsize64 "$root") / 4096 - 1))
        # Of the two partitions below, the larger one holds the data, the other the hashes.
        data=$(cd "/sys/block/${root#/dev/}/slaves" && for name in *; do echo "$(cat "$name/size") $name"; done |
            sort -n | tail -n 1 | cut -d' ' -f2)
        head -c 64 /dev/urandom | dd of="/dev/$data" bs=64 seek=$((last * 64)) conv=notrunc,fsync status=none
        echo "$root $last""#;
    let found = node.ssh(corrupt)?;
    let (root, block) = found.trim().split_once(' ').unwrap_or_default();
    let before = node.console().mark();
    // The command never returns, because the VM resets during the read.
    let read =
        node.ssh(&format!("dd if={root} bs=4096 skip={block} count=1 iflag=direct of=/dev/null"));
    ensure!(read.is_err(), "the corrupted block {block} of {root} could be read");
    node.machine().wait_reset(REACTION)?;
    let corrupted = format!("data block {block} is corrupted");
    ensure!(node.console().since(before).contains(&corrupted), "the reset has another cause");
    Ok(())
}
