//! Tests polling by SNMP on one node, with Net-SNMP's commands and the MIB of the manual.

use std::fs::{self, File};
use std::time::Duration;

use anyhow::{Result, ensure};
use tempfile::{NamedTempFile, TempDir};
use trilith_tests::command::{attempt, run};
use trilith_tests::lab::{Lab, Spec, Wait};
use trilith_tests::quorums::PATIENCE;
use trilith_tests::{alone, counter};
use trilith_types::yaml::{self, Value};

use super::power::apply;
use super::{LIKE, add_image, trilith};

const MIB: &str = include_str!("../../../docs/monitoring/TRILITH-MIB.txt");
/// The imports of the MIB. Debian's main archive lacks these modules, and Net-SNMP has their types built in.
const IMPORTS: [(&str, &str); 2] =
    [("SNMPv2-SMI", "enterprises OBJECT IDENTIFIER ::= { iso 3 6 1 4 1 }"), ("SNMPv2-TC", "")];
const PASSWORD: &str = "a \"long\" #one\\";
/// The output of ipmitool, since a container has no BMC.
const SENSORS: &str = "Inlet | 04h | ok | 7.1 | 21 degrees C\nFan | 30h | cr | 29.1 | 120 RPM\n";
const WALK: &str = "snmpwalk 10.30.0.1 TRILITH-MIB::trilith";
const STATE: &str = "snmpget 10.30.0.1 trilithState.0";
/// `snmpEngineID` and `snmpEngineBoots`.
const ENGINE: [&str; 2] =
    ["snmpget 10.30.0.1 .1.3.6.1.6.3.10.2.1.1.0", "snmpget -Oqv 10.30.0.1 .1.3.6.1.6.3.10.2.1.2.0"];

#[test]
fn snmp_is_opened_polled_and_closed() -> Result<()> {
    let lab = &one_node()?;
    let mut it = Manager::new(lab)?;
    is_closed(&it)?;
    name_client(lab, "10.30.0.254/32")?;
    it.set_password(PASSWORD)?;
    apply(lab)?;
    it.sees(WALK, &["trilithName.0 = STRING: lab"])?;
    all_objects_have_values(&it)?;
    only_encrypted_reads_are_answered(&it)?;

    let (engine, boots) = (it.ask(ENGINE[0])?, it.ask(ENGINE[1])?.trim().parse::<u32>()?);
    it.set_password("another-password")?;
    apply(lab)?;
    it.sees(ENGINE[0], &[engine.as_str()])?;
    ensure!(it.ask(ENGINE[1])?.trim().parse::<u32>()? > boots, "the restart was not counted");
    Manager::new(lab)?.sees(STATE, &["Authentication failure"])?;

    lab.node("n1")?.shell("systemctl freeze trilith-monitor")?;
    let stale = it.sees(WALK, &["trilithState.0 = INTEGER: unknown(5)"])?;
    ensure!(!stale.contains("trilithNodeState"), "stale values are served: {stale}");
    lab.node("n1")?.shell("systemctl thaw trilith-monitor")?;
    it.sees(WALK, &["trilithNodeState.1 = INTEGER: ready(1)"])?;

    name_client(lab, "10.30.0.253/32")?;
    apply(lab)?;
    it.sees(STATE, &["Timeout"])?;
    lab.cluster().edit(|file| drop(file.as_mapping_mut().and_then(|all| all.remove("snmp"))))?;
    apply(lab)?;
    is_closed(&it)
}

fn all_objects_have_values(it: &Manager<'_>) -> Result<()> {
    let write = format!("mkdir -p /run/trilith-bmc; printf '{SENSORS}' > /run/trilith-bmc/sensors");
    it.lab.node("n1")?.shell(&write)?;
    add_image(it.lab, "counter", &counter::disk())?;
    trilith(it.lab, &format!("vm create web {LIKE} --shutdown-timeout 2s"))?;
    trilith(it.lab, &format!("vm create idle {LIKE} --stopped"))?;
    let readable = MIB.split("\n\n").filter(|part| part.contains("MAX-ACCESS read-only"));
    let names: Vec<String> =
        readable.filter_map(|part| Some(format!("::{}.", part.split_once(' ')?.0))).collect();
    let mut expected = vec![
        "trilithVms.0 = Gauge32: 2",
        "trilithVmsRunning.0 = Gauge32: 1",
        "trilithZooKeeper.0 = INTEGER: whole(1)",
        "trilithOsdsUp.0 = Gauge32: 2",
        "trilithNodeName.1 = STRING: n1",
        "trilithNodeFaults.1 = Gauge32: 1",
        "trilithVmState.\"web\" = INTEGER: running(1)",
        "trilithVmState.\"idle\" = INTEGER: off(2)",
        "trilithVmMemory.\"web\" = Gauge32: 16 MiB",
        "trilithPoolName.\"machines\" = STRING: machines",
        "trilithSensorValue.1.celsius.\"Inlet (04h)\" = INTEGER: 21000",
        "trilithSensorHealthy.1.rpm.\"Fan (30h)\" = INTEGER: no(2)",
    ];
    expected.extend(names.iter().map(String::as_str));
    let all = it.sees(WALK, &expected)?;
    println!("{all}");
    for fault in ["Wrong Type", "Entry.", "trilithSummary.", "Cannot find", "well(1)"] {
        ensure!(!all.contains(fault), "the walk contains {fault:?}");
    }
    it.sees("snmpbulkwalk 10.30.0.1 TRILITH-MIB::trilith", &expected)?;
    it.lab.node("n1")?.shell("rm /run/trilith-bmc/sensors").map(drop)
}

fn only_encrypted_reads_are_answered(it: &Manager<'_>) -> Result<()> {
    for (line, refusal) in [
        ("snmpget -v2c -c public 10.30.0.1 trilithState.0", "Timeout"),
        ("snmpget -A wrong-password 10.30.0.1 trilithState.0", "Authentication failure"),
        ("snmpget -X wrong-password 10.30.0.1 trilithState.0", "Timeout"),
        ("snmpget -l authNoPriv 10.30.0.1 trilithState.0", "authorizationError"),
        ("snmpget -l noAuthNoPriv 10.30.0.1 trilithState.0", "authorizationError"),
        ("snmpset 10.30.0.1 trilithState.0 i 1", "noAccess"),
        // `sysLocation`, which snmpd could write.
        ("snmpset 10.30.0.1 .1.3.6.1.2.1.1.6.0 s cellar", "noAccess"),
    ] {
        let answer = it.ask(line)?;
        ensure!(answer.contains(refusal), "{line}: {answer}");
    }
    Ok(())
}

fn is_closed(it: &Manager<'_>) -> Result<()> {
    let node = it.lab.node("n1")?;
    let line =
        "pgrep -ax snmpd; nft list ruleset | grep 'dport 161 '; find /run/trilith -name snmpd.conf";
    node.until("no process, rule or password of SNMP exists", PATIENCE, || {
        let found = node.shell(&format!("({line}) || true"))?;
        ensure!(found.trim().is_empty(), "{found}");
        Ok(())
    })?;
    it.sees(STATE, &["Timeout"]).map(drop)
}

fn name_client(lab: &Lab, client: &str) -> Result<()> {
    let section: Value =
        yaml::from_str(&format!("{{clients: [{client}], user: nms, secret: snmp}}"))?;
    lab.cluster().edit(|file| file["snmp"] = section)
}

fn one_node() -> Result<Lab> {
    let lab = alone::prepare(Spec::sample()?, |file| {
        file["nodes"] = vec![file["nodes"][0].clone()].into();
        file["alerts"] = yaml::from_str("{wait: 10s}")?;
        Ok(())
    })?;
    lab.start("n1")?;
    lab.node("n1")?.wait(Wait::Converged, PATIENCE)?;
    lab.cluster().make_operator(&["--admin"])?;
    lab.node("n1")?.until("all is well", PATIENCE, || {
        let status = trilith(&lab, "status")?;
        ensure!(status.contains("All well"), "{status}");
        Ok(())
    })?;
    Ok(lab)
}

/// Net-SNMP's commands of the image, on the lab's own address.
struct Manager<'a> {
    lab: &'a Lab,
    mibs: TempDir,
    password: &'static str,
}

impl<'a> Manager<'a> {
    fn new(lab: &'a Lab) -> Result<Self> {
        let mibs = lab.scratch()?;
        fs::write(mibs.path().join("TRILITH-MIB"), MIB)?;
        for (name, body) in IMPORTS {
            fs::write(
                mibs.path().join(name),
                format!("{name} DEFINITIONS ::= BEGIN\n{body}\nEND\n"),
            )?;
        }
        Ok(Self { lab, mibs, password: PASSWORD })
    }

    /// Stores the password in the secrets file, and uses it from now on.
    fn set_password(&mut self, password: &'static str) -> Result<()> {
        self.password = password;
        let file = NamedTempFile::new()?;
        fs::write(&file, password)?;
        run(self.lab.cluster().set_secret("snmp")?.stdin(File::open(&file)?)).map(drop)
    }

    /// Returns the output and the errors of a command. Its options replace the usual ones.
    fn ask(&self, line: &str) -> Result<String> {
        let usual =
            "-v3 -l authPriv -u nms -a SHA-256 -x AES -t 2 -r 1 -LE warning -M /mnt -m TRILITH-MIB";
        let (mut command, mut words) =
            (self.lab.in_image("env", self.mibs.path()), line.split(' '));
        command.arg("SNMP_PERSISTENT_DIR=/tmp").args(words.next()).args(usual.split(' '));
        command.args(["-A", self.password, "-X", self.password]).args(words);
        Ok(attempt(&mut command)?.1)
    }

    /// Repeats a command until its output contains all of these texts.
    fn sees(&self, line: &str, texts: &[&str]) -> Result<String> {
        let node = self.lab.node("n1")?;
        let result = node.until(line, Duration::from_mins(3), || {
            let answer = self.ask(line)?;
            let missing: Vec<_> = texts.iter().filter(|text| !answer.contains(**text)).collect();
            ensure!(missing.is_empty(), "{missing:?} are missing in:\n{answer}");
            Ok(answer)
        });
        let journal = "journalctl --unit trilith-snmp --lines 20";
        result.map_err(|error| error.context(node.shell(journal).unwrap_or_default()))
    }
}
