//! The gateway VM of a share alone, with real clients for iSCSI and NFS.

mod bench; // the VM and its disks

use std::collections::BTreeSet;
use std::os::unix::fs::FileExt as _;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use trilith_tests::command::{attempt, run};
use trilith_tests::program::Program;

use self::bench::Bench;

const READY: &str = "gateway: ready";
const CHANGED: &str = "gateway: the clients have changed";
const LUN: &str = "iscsi://user%twelve-letters@10.0.0.5/iqn.2026-01.test:store/0";
const ONE: &str = "iqn.2026-01.test:one";
const TWO: &str = "iqn.2026-01.test:two";
/// A file of a share whose name is also that of a folder of the system.
const FILE: &str = "nfs://10.0.0.5/etc/disk";

/// The suites of `iscsi-test-cu`. `Reserve6.Logout` is left out: it fails at times, because LIO releases the reservation
/// only after its answer to the logout. [`a_logout_releases_the_disk`] waits for that.
const SUITES: &str = "CompareAndWrite Unmap WriteSame16 ExtendedCopy ReceiveCopyResults PrinReadKeys \
    Reserve6.Simple Reserve6.2Initiators Reserve6.ITNexusLoss Reserve6.TargetColdReset Reserve6.TargetWarmReset Reserve6.LUNReset \
    PrinServiceactionRange PrinReportCapabilities ProutRegister ProutReserve ProutClear ProutPreempt";
/// All of their tests that do not pass.
const EXCEPTIONS: [&str; 8] = [
    // These need physical blocks of several sectors.
    "CompareAndWrite.InvalidDataOutSize skips",
    "WriteSame16.InvalidDataOutSize skips",
    "WriteSame16.UnmapUnaligned skips",
    // LIO lacks these optional functions.
    "ExtendedCopy.Large skips",
    "ReceiveCopyResults.CopyStatus skips",
    "Reserve6.TargetColdReset skips",
    "Reserve6.TargetWarmReset skips",
    "WriteSame16.ZeroBlocks skips",
];

fn settings(kind: &str, clients: &[&str]) -> Value {
    json!({
        "id": "01234567-89ab-4def-8123-456789abcdef", "name": "etc", "address": "10.0.0.5/24", "router": "10.0.0.1",
        "mtu": 1500, "kind": kind, "clients": clients,
        "target": "iqn.2026-01.test:store", "chap": {"user": "user", "secret": "twelve-letters"},
    })
}

/// Checks the answer to a command of `initiator.py`.
fn scsi(bench: &Bench, initiator: &str, command: &str, expected: &str) -> Result<()> {
    let answer =
        run(&mut bench.command(&format!("python3 initiator.py {LUN} {initiator} {command}"))?)?;
    ensure!(answer.trim() == expected, "{command} of {initiator}: {answer}");
    Ok(())
}

fn refused(bench: &Bench, line: &str, reason: &str) -> Result<()> {
    let (success, text) = attempt(&mut bench.command(line)?)?;
    ensure!(!success && text.contains(reason), "{line}: {text}");
    Ok(())
}

/// Gives `qemu-io` a command for 64 KiB, and checks its answer.
fn transfer(client: &mut Program, command: &str) -> Result<()> {
    client.say(&format!("{command} 64k"))?;
    // Wrong data is reported first, and also with its offset.
    let answer = client.until(" at offset ")?;
    ensure!(answer.contains("65536/65536"), "{command}: {answer}");
    Ok(())
}

fn grow(bench: &Bench) -> Result<Value> {
    bench.qmp("block_resize", &json!({"device": "data", "size": 1 << 30}))
}

#[test]
fn a_lun_passes_the_suites_of_libiscsi() -> Result<()> {
    let bench = Bench::new()?;
    bench.configure(&settings("iscsi", &[ONE, TWO]))?;
    let _vm = bench.boot(READY)?;
    let mut found = BTreeSet::new();
    for suite in SUITES.split_whitespace() {
        // A skipped test logs out with a reservation.
        scsi(&bench, TWO, "free", "free")?;
        let (_, text) = attempt(&mut bench.command(&format!(
            "env LD_PRELOAD=/var/usr/lib/x86_64-linux-gnu/libcunit.so.1 \
             /var/usr/bin/iscsi-test-cu --dataloss -i {ONE} -I {TWO} --test SCSI.{suite} {LUN}"
        ))?)?;
        eprintln!("{text}");
        ensure!(text.contains("Test: ") && text.contains("Run Summary"), "{suite} did not run");
        let suite = suite.split('.').next().unwrap_or(suite);
        for test in text.split("Test: ").skip(1) {
            let name = test.split(' ').next().unwrap_or_default();
            if !test.contains("passed") {
                found.insert(format!("{suite}.{name} fails"));
            } else if test.contains("[SKIPPED]") {
                found.insert(format!("{suite}.{name} skips"));
            }
        }
    }
    ensure!(found == EXCEPTIONS.map(String::from).into(), "{found:#?}");
    a_logout_releases_the_disk(&bench)
}

fn a_logout_releases_the_disk(bench: &Bench) -> Result<()> {
    scsi(bench, ONE, "reserve6", "0")?;
    scsi(bench, TWO, "free", "free")
}

/// Two initiators raise one counter by COMPARE AND WRITE.
fn count_together(bench: &Bench) -> Result<()> {
    scsi(bench, ONE, "zero", "written")?;
    let start = |name| {
        Program::start(&mut bench.command(&format!("python3 initiator.py {LUN} {name} count 500"))?)
    };
    let mut collisions = 0;
    for initiator in [start(ONE)?, start(TWO)?] {
        collisions += initiator.until("")?.parse::<u32>()?;
        ensure!(initiator.ended_well()?);
    }
    ensure!(collisions > 0, "the initiators did not run at the same time");
    scsi(bench, TWO, "counter", "1000")
}

#[test]
fn a_lun_admits_only_its_clients_and_survives_a_power_cut() -> Result<()> {
    let (bench, naa) = (Bench::new()?, "60014050123456789ab4def812345678");
    let login = |url: &str, name: &str| format!("python3 initiator.py {url} {name} naa");
    bench.configure(&settings("iscsi", &[ONE]))?;
    let vm = bench.boot(READY)?;
    scsi(&bench, ONE, "naa", naa)?;
    refused(&bench, &login(LUN, TWO), "Authorization failure")?;
    refused(&bench, &login(&LUN.replace("twelve", "eleven"), ONE), "Authentication failure")?;
    refused(&bench, &login(&LUN.replace("user%twelve-letters@", ""), ONE), "Failed to log in")?;
    grow(&bench)?;
    bench.configure(&settings("iscsi", &[ONE, TWO]))?;
    vm.until(CHANGED)?;
    scsi(&bench, TWO, "mib", "1024")?;
    count_together(&bench)?;
    let disk = json!({"driver": "raw", "file": {
        "driver": "iscsi", "transport": "tcp", "portal": "10.0.0.5", "target": "iqn.2026-01.test:store",
        "initiator-name": TWO, "user": "user", "password": "twelve-letters",
    }});
    let mut client =
        Program::start(&mut bench.command(&format!("qemu-io -t unsafe json:{disk}"))?)?;
    transfer(&mut client, "write -P 7 1M")?;
    scsi(&bench, ONE, "reserve", "None")?;

    drop(vm);
    let vm = bench.boot(READY)?;
    transfer(&mut client, "read -P 7 1M")?;
    scsi(&bench, ONE, "naa", naa)?;
    scsi(&bench, TWO, "zero", "conflict")?;
    scsi(&bench, TWO, "counter", "1000")?;
    scsi(&bench, ONE, "zero", "written")?;
    bench.configure(&settings("iscsi", &[ONE]))?;
    vm.until(CHANGED)?;
    refused(&bench, &login(LUN, TWO), "Authorization failure")?;
    drop(client);
    bench.qmp("system_powerdown", &json!({}))?;
    vm.until("Power down").map(drop)
}

#[test]
fn an_export_admits_only_its_clients_and_survives_a_power_cut() -> Result<()> {
    let (bench, create) = (Bench::new()?, format!("qemu-img create -f raw {FILE} 8M"));
    bench.configure(&settings("nfs", &["10.0.0.2", "fd00::/64"]))?;
    let vm = bench.boot(READY)?;
    ensure!(bench.agent("guest-network-get-interfaces")?.contains("10.0.0.5"));
    refused(&bench, &create, "MNT3ERR_ACCES")?;
    bench.configure(&settings("nfs", &["10.0.0.0/30"]))?;
    vm.until(CHANGED)?;
    run(&mut bench.command(&create)?)?;
    grow(&bench)?;
    vm.until("the file system has 1024 MiB")?;
    let mut client = Program::start(&mut bench.command(&format!("qemu-io -f raw {FILE}"))?)?;
    transfer(&mut client, "write -f -P 7 1M")?;

    drop(vm);
    let vm = bench.boot(READY)?;
    // The client still has its file handle.
    transfer(&mut client, "read -P 7 1M")?;
    bench.configure(&settings("nfs", &[]))?;
    vm.until(CHANGED)?;
    client.say("write 0 64k")?;
    client.until("write failed")?;
    bench.agent("guest-shutdown")?;
    ensure!(vm.ended_well()?);

    // A disk that has lost its beginning looks blank.
    let mut head = vec![0; 8 << 20];
    bench.file("data")?.write_all_at(&head, 0)?;
    let vm = bench.boot("fault: the first disk may have data")?;
    bench.file("data")?.read_exact_at(&mut head, 0)?;
    ensure!(head.iter().all(|byte| *byte == 0), "the disk was formatted");
    // The VM reboots, and tries again.
    vm.until("fault: the first disk may have data").map(drop)
}
