//! Tests the reports about failing hardware, in a cluster of one node with a worn NVMe disk and QEMU's BMC.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::Value;
use tempfile::TempDir;
use trilith_cluster::alerts::Ledger;
use trilith_cluster::problems::Cause;
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::command::run;
use trilith_tests::machine::{BOOT, Bus, Disk, Hardware, REACTION};
use trilith_tests::network::Network;
use trilith_tests::node::Node;
use trilith_tests::scenarios::Scenarios;
use trilith_types::yaml;
use trilith_types::yaml::from_str as yaml;

use crate::sriov::NOTHING;

/// The units that do nothing here, to leave the processor to the agent and the monitor. Alerts need none of them.
const IDLE: [&str; 12] = [
    "apparmor.service",
    "ceph-mgr@hv1.service",
    "ceph-mon@hv1.service",
    "frr.service",
    "libvirtd.service",
    "patroni.service",
    "prometheus.service",
    "trilith-api.service",
    "trilith-apparmor.service",
    "trilith-controller.service",
    "trilith-keeper.service",
    "zookeeper.service",
];
/// "Add SEL Entry": the power supply with the sensor 2 has failed.
const EVENT: &str = "ipmitool raw 0x0a 0x44 0 0 2 0 0 0 0 0x20 0 4 8 2 0x6f 1 0xff 0xff";
/// "Set Sensor Reading": the sensor 0 measures 42.
const READING: &str = "ipmitool raw 4 0x30 0 1 42";

/// The records that describe the sensor 0 (IPMI 2.0, section 43). QEMU creates sensors only from compact records, which
/// have no unit, so a full record adds the thermometer `Inlet`. They are a file, because QEMU's "Add SDR" is defective.
fn sensor_records() -> Vec<u8> {
    let compact: &[u8] = &[0, 0, 0x51, 2, 35, 0x20, 0, 0, 0x23, 1, 0x63, 0, 0x23, 0x6f, 0x0f, 1];
    let full: &[u8] = &[0, 0, 0x51, 1, 48, 0x20, 0, 0, 7, 1, 0x63, 0x40, 1, 1];
    let celsius: &[u8] = &[0, 1, 0, 0, 1];
    [compact, &[0; 15], b"\xc8Watchdog", full, &[0; 6], celsius, &[0; 22], b"\xc5Inlet"].concat()
}

#[test]
fn failing_hardware_raises_alerts_and_a_panic_reaches_the_support_bundle() -> Result<()> {
    let mut all = Scenarios::start();
    let network = Network::isolate()?;
    let folder = TempDir::new()?;
    let cluster = cluster_of_one(&folder)?;
    let mut spec = Node::spec(&network, &cluster, 1)?;
    spec.disks = vec![Disk::of(artifact::image()?), Disk::empty("WORN", Bus::Nvme, 1)];
    spec.bundle = Some(cluster.bundle(1)?);
    spec.drop_ins = IDLE.map(|it| (it, NOTHING)).into();
    spec.globals = vec!["nvme.smart_critical_warning=4"];
    spec.watchdog = Some("ipmi-bmc-sim,id=bmc -device isa-ipmi-kcs,bmc=bmc");
    spec.bmc_sensors = Some(sensor_records());
    // The driver of the chipset registers a watchdog even if QEMU has switched the timer off.
    spec.kernel_argument = Some("trilith.bmc_watchdog module_blacklist=iTCO_wdt");
    let mut node = Node::switch_on(Hardware::assemble(spec)?, &cluster, 1)?;
    all.require("the node boots", node.wait_booted())?;
    all.check("an event is added after the first reading", add_event(&node));
    all.check("the metrics have the sensors", sensors(&node, &cluster));
    all.check("the disk raises one alert", one_alert(&node, Cause::Disk, "WORN"));
    all.check("the event raises one alert", one_alert(&node, Cause::Hardware, "Failure detected"));
    all.check("the BMC's watchdog runs", watchdog(&node));
    all.check("the bundle has the panic", crash(&mut node, &cluster, &folder));
    all.finish()
}

fn cluster_of_one(folder: &TempDir) -> Result<Cluster> {
    let mut file: yaml::Value = yaml(&fs::read_to_string(artifact::cluster("homelab.yaml"))?)?;
    file["coordinators"] = yaml("[1]")?;
    file["nodes"] = vec![file["nodes"][0].clone()].into();
    file["node_defaults"]["osds"] = yaml("[]")?;
    file["alerts"] = yaml("{wait: 10s}")?;
    let path = folder.path().join("one.yaml");
    fs::write(&path, yaml::to_string(&file)?)?;
    let cluster = Cluster::sample(&path)?;
    cluster.make_operator(&[])?;
    Ok(cluster)
}

fn add_event(node: &Node<'_>) -> Result<()> {
    node.console().until("the monitor has read the event log", BOOT, || {
        node.ssh("cat /run/trilith-bmc/errors >&2; grep ^trilith_bmc_new_events /run/trilith-monitor/metrics")
    })?;
    node.ssh(EVENT).map(drop)
}

fn sensors(node: &Node<'_>, cluster: &Cluster) -> Result<()> {
    node.ssh(READING)?;
    node.console().until("the thermometer is measured", REACTION, || {
        let read = node
            .ssh("cd /run; cat trilith-bmc/{sensors,errors}; grep _bmc_ trilith-monitor/metrics")?;
        ensure!(
            read.contains(r#"trilith_bmc_celsius{node="hv1",sensor="Inlet (00h)"} 42"#),
            "{read}"
        );
        let shown = run(&mut cluster.look("1", &["hardware"])?)?;
        ensure!(shown.contains("42 degrees C"), "{shown}");
        eprintln!("{shown}");
        Ok(())
    })?;
    node.console().until("the kernel's tables are measured", REACTION, || {
        let read = node.ssh("grep ^trilith_node_table_ /run/trilith-monitor/metrics")?;
        // Entries and limit of three tables; both tables of neighbours have the size that the image sets.
        ensure!(read.lines().count() == 6, "{read}");
        for family in ["ipv4", "ipv6"] {
            let limit = format!(r#"_limit{{node="hv1",table="neighbours_{family}"}} 65536"#);
            ensure!(read.contains(&limit), "{read}");
        }
        eprintln!("{read}");
        Ok(())
    })
}

fn one_alert(node: &Node<'_>, cause: Cause, text: &str) -> Result<()> {
    node.console().until("the alert is raised", BOOT, || {
        let stored: Value =
            serde_json::from_str(&node.ssh("cat /var/lib/trilith-monitor/ledger.json")?)?;
        let ledger: Ledger = serde_json::from_value(stored["ledger"].clone())?;
        let own =
            ledger.alerts.iter().filter(|it| it.raised.is_some() && it.problem.cause == cause);
        let texts: Vec<&str> = own.map(|it| it.problem.text.as_str()).collect();
        ensure!(matches!(texts[..], [one] if one.contains(text)), "{ledger:#?}");
        eprintln!("alert: {texts:?}");
        Ok(())
    })
}

fn watchdog(node: &Node<'_>) -> Result<()> {
    node.console().until("the timer runs", REACTION, || {
        node.ssh("ipmitool mc watchdog get | grep Running")
    })?;
    // `trilith cluster test` recognises this watchdog by its timeout.
    node.ssh("grep -x 30 /sys/module/ipmi_watchdog/parameters/timeout")?;
    node.ssh("grep -x 3600 /sys/module/ipmi_watchdog/parameters/panic_wdt_timeout")?;
    node.ssh("systemctl show --property=RebootWatchdogUSec | grep =1h").map(drop)
}

fn crash(node: &mut Node<'_>, cluster: &Cluster, folder: &TempDir) -> Result<()> {
    // The connection may break before the command returns.
    let _cut = node.ssh("systemd-run --on-active=3 sh -c 'sync; echo c > /proc/sysrq-trigger'");
    node.machine().wait_reset(BOOT)?;
    // A panic after the mark would end the wait.
    node.wait_booted_after(node.console().mark())?;
    let path = folder.path().join("bundle.tar.zst").display().to_string();
    let expected = [
        ("pstore.txt", "sysrq_handle_crash"),
        ("kernel.txt", "Linux version"),
        ("dmi.txt", "System Information"),
        ("pci.txt", "Non-Volatile memory controller"),
        ("cards.txt", "driver: virtio_net"),
        ("bmc.txt", "Failure detected"),
        ("hardware.json", "WORN"),
    ];
    node.console().until("the bundle is complete", BOOT, || {
        run(&mut cluster.look("1", &["support-bundle", "--yes", "--output", &path])?)?;
        let tar = folder.path().join("bundle.tar");
        fs::write(&tar, zstd::decode_all(fs::read(&path)?.as_slice())?)?;
        fs::remove_file(&path)?;
        for (name, text) in expected {
            let mut unpack = Command::new("tar");
            let part =
                run(unpack.arg("-xOf").arg(&tar).args(["--wildcards", &format!("*/{name}")]))?;
            ensure!(part.contains(text), "{name} lacks {text:?}: {part:.2000}");
            ensure!(!part.contains("io.systemd.credential"), "{name} has the node bundle");
        }
        Ok(())
    })
}
