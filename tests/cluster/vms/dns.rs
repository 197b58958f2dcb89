//! Tests the names of VMs in a real Knot, with `dig`. The VMs stay off: their names follow from the records.

use std::fs::{self, File};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;
use trilith_tests::artifact;
use trilith_tests::command::{attempt, run};
use trilith_tests::lab::Lab;
use trilith_tests::program::Program;
use trilith_tests::quorums::PATIENCE;
use trilith_types::yaml;

use super::power::apply;
use super::{cluster, trilith, vm};

pub(super) const KEY: &str = "YSBrZXkgdGhhdCBvbmx5IHRoZXNlIHRlc3RzIHVzZS4=";
const ZONES: [&str; 3] = ["example.net", "20.10.in-addr.arpa", "0.2.d.f.ip6.arpa"];
/// The settings of Knot, on the lab's own address.
const CONFIG: &str = "
server:
  listen: 10.30.0.254@5300
  rundir: FOLDER
log:
  - target: stderr
    any: info
database:
  storage: FOLDER
key:
  - id: trilith
    algorithm: hmac-sha256
    secret: KEY
acl:
  - id: trilith
    key: trilith
    action: [update, transfer]
template:
  - id: default
    file: FOLDER/zone
    zonefile-sync: -1
    acl: trilith
zone:
  - domain: example.net
  - domain: 20.10.in-addr.arpa
  - domain: 0.2.d.f.ip6.arpa
";
/// The first content of each zone, with the records of a person and of another cluster.
const ZONE: &str = r#"
@ 60 SOA ns.example.net. root.example.net. 1 60 60 600 60
@ 60 NS ns.example.net.
ns 60 A 10.30.0.254
mail.vms 60 A 192.0.2.25
other.vms 60 A 192.0.2.26
_trilith.other.vms 60 TXT "e8d58606b5dc4a39 192.0.2.26"
"#;

#[test]
fn names_follow_their_vms_and_foreign_records_stay() -> Result<()> {
    let lab = &cluster()?;
    let folder = prepare()?;
    let knot = start(lab, &folder)?;
    let before = contents(lab)?;
    trilith(lab, "network create front --subnet 10.20.0.0/24 --subnet fd20::/64")?;
    let (web, db) = (create(lab, "web")?, create(lab, "db")?);
    publish(lab, &format!("zones: {ZONES:?}, networks: {{front: vms.example.net}}"))?;
    lab.cluster().edit(|file| file["alerts"]["wait"] = "10s".into())?;
    run(lab.cluster().set_secret("dns")?.stdin(File::open(folder.path().join("key"))?))?;
    apply(lab)?;
    resolves(lab, "web", &web, true)?;
    resolves(lab, "db", &db, true)?;

    trilith(lab, "vm rename web shop")?;
    resolves(lab, "shop", &web, true)?;
    answers(lab, "web.vms.example.net A", "")?;
    trilith(lab, "vm delete --yes shop")?;
    resolves(lab, "shop", &web, false)?;

    create(lab, "mail")?;
    status_has(lab, "mail.vms.example.net has a foreign record", true)?;
    answers(lab, "mail.vms.example.net A", "192.0.2.25")?;

    knot.terminate()?;
    let late = create(lab, "late")?;
    trilith(lab, "vm delete --yes --purge db mail")?;
    status_has(lab, "cannot publish to 10.30.0.254", true)?;
    for name in ["n1", "n2", "n3"] {
        lab.node(name)?.shell("systemctl restart trilith-controller")?;
    }
    let _knot = start(lab, &folder)?;
    resolves(lab, "late", &late, true)?;
    resolves(lab, "db", &db, false)?;
    status_has(lab, "cannot publish to", false)?;

    let remove = || lab.cluster().edit(|file| file["dns"]["publish"] = yaml::Value::Null);
    remove()?;
    let refusal =
        format!("{:#}", apply(lab).err().context("the section has gone before its records")?);
    ensure!(refusal.contains("remove only `dns.publish.networks`"), "{refusal}");

    // The network and its reverse zones leave the cluster file together.
    publish(lab, "zones: [example.net]")?;
    apply(lab)?;
    lab.node("n4")?.until("the zones are as at first", PATIENCE, || {
        let now = contents(lab)?;
        ensure!(now == before, "{now:#?} instead of {before:#?}");
        Ok(())
    })?;
    remove()?;
    lab.node("n4")?.until("the section is removed", PATIENCE, || apply(lab).map(drop))
}

fn publish(lab: &Lab, keys: &str) -> Result<()> {
    let text = format!("{{server: 10.30.0.254, port: 5300, key: trilith, secret: dns, {keys}}}");
    let section = yaml::from_str(&text)?;
    lab.cluster().edit(|file| file["dns"]["publish"] = section)
}

/// Creates a VM, and returns its addresses.
fn create(lab: &Lab, name: &str) -> Result<Vec<String>> {
    let options = "--image counter --memory 16MiB --firmware bios --network front --stopped";
    trilith(lab, &format!("vm create {name} {options}"))?;
    let addresses = vm(lab, name)?.addresses;
    ensure!(addresses.len() == 2, "{name} has the addresses {addresses:?}");
    Ok(addresses.iter().map(ToString::to_string).collect())
}

/// Writes the files of Knot into its root.
fn prepare() -> Result<TempDir> {
    let folder = TempDir::new_in(artifact::target().join("guests/knot"))?;
    // With these, a transfer has several messages.
    let fillers: Vec<String> = (0..2000).map(|it| format!("filler{it} 60 A 192.0.2.1\n")).collect();
    fs::write(folder.path().join("zone"), format!("{ZONE}{}", fillers.concat()))?;
    let config = CONFIG.replace("KEY", KEY).replace("FOLDER", &inner(&folder));
    fs::write(folder.path().join("knot.conf"), config)?;
    fs::write(folder.path().join("key"), KEY)?;
    Ok(folder)
}

/// The path of the folder inside Knot's root.
pub(super) fn inner(folder: &TempDir) -> String {
    format!("/{}", folder.path().file_name().unwrap_or_default().display())
}

pub(super) fn tool(lab: &Lab, program: &str) -> Command {
    let mut command = lab.outside("chroot");
    command.arg(artifact::target().join("guests/knot"));
    // Packages that are only extracted lack the link /lib64.
    command.args(["/usr/lib64/ld-linux-x86-64.so.2", program]);
    command
}

fn start(lab: &Lab, folder: &TempDir) -> Result<Program> {
    let config = format!("{}/knot.conf", inner(folder));
    let knot = Program::start(tool(lab, "/usr/sbin/knotd").arg("-c").arg(config))?;
    knot.until("server started")?;
    Ok(knot)
}

fn dig(lab: &Lab, question: &str) -> Result<String> {
    run(tool(lab, "/usr/bin/dig").args(["@10.30.0.254", "-p", "5300"]).args(question.split(' ')))
}

/// The records of all zones, without fillers and serial numbers.
fn contents(lab: &Lab) -> Result<Vec<String>> {
    let mut all = Vec::new();
    for zone in ZONES {
        let text = dig(lab, &format!("-y hmac-sha256:trilith:{KEY} +noall +answer {zone} AXFR"))?;
        ensure!(text.matches("filler").count() == 2000, "{text}");
        let lines = text.lines().filter(|it| !it.starts_with("filler") && !it.contains("SOA"));
        all.extend(lines.map(str::to_owned));
    }
    Ok(all)
}

pub(super) fn status(lab: &Lab) -> Result<String> {
    Ok(lab.inside(|| attempt(&mut lab.cluster().operate(&["status", "--json"])?))?.1)
}

pub(super) fn status_has(lab: &Lab, problem: &str, expected: bool) -> Result<()> {
    lab.node("n4")?.until(&format!("{problem:?} is in the status: {expected}"), PATIENCE, || {
        let text = status(lab)?;
        ensure!(text.contains("headline") && text.contains(problem) == expected, "{text}");
        Ok(())
    })
}

fn answers(lab: &Lab, question: &str, expected: &str) -> Result<()> {
    lab.node("n4")?.until(&format!("{question} gives {expected:?}"), PATIENCE, || {
        let answer = dig(lab, &format!("+short {question}"))?;
        ensure!(answer.trim() == expected, "it gives {answer:?}; the status: {}", status(lab)?);
        Ok(())
    })
}

/// Waits until the forward and reverse names of a VM exist, or until they are gone.
fn resolves(lab: &Lab, name: &str, addresses: &[String], exists: bool) -> Result<()> {
    let name = format!("{name}.vms.example.net.");
    for (kind, address) in ["A", "AAAA"].into_iter().zip(addresses) {
        let (forward, reverse) = if exists { (address.as_str(), name.as_str()) } else { ("", "") };
        answers(lab, &format!("{name} {kind}"), forward)?;
        answers(lab, &format!("-x {address}"), reverse)?;
    }
    Ok(())
}
