//! Tests the first boots of imported and of cloned VMs with a real Debian, and the checks that come before them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use trilith_tests::alone::one_node;
use trilith_tests::api::{ask, trilith};
use trilith_tests::artifact;
use trilith_tests::command::{attempt, run};
use trilith_tests::lab::{Lab, Wait};
use trilith_tests::program::Program;
use trilith_tests::quorums::PATIENCE;
use trilith_tests::scenarios::Scenarios;
use trilith_types::vms::Firmware;

use crate::say;
use crate::vms::{refused, vm};

/// The longest time for three boots side by side without KVM.
const BOOT: Duration = Duration::from_mins(6);

/// The Ethernet address of the VM that is cloned.
const ORIGIN: &str = "52:54:00:00:00:01";
/// Those of its clones.
const CLONES: [&str; 2] = ["52:54:00:00:00:02", "52:54:00:00:00:03"];
/// That of the imported VM, as in `first_boots.sh`.
const IMPORTED: &str = "56:6f:00:00:00:04";

/// A cluster, and the folder with the files of `first_boots.sh` and the leases of the DHCP server.
struct Site<'a> {
    lab: &'a Lab,
    at: &'a Path,
}

#[test]
fn imported_and_cloned_vms_boot_as_themselves() -> Result<()> {
    let (mut all, lab) = (Scenarios::start(), &one_node()?);
    let folder = lab.scratch()?;
    let site = Site { lab, at: folder.path() };
    let mut bash = Command::new("bash");
    bash.current_dir(site.at).args(["-ec", include_str!("first_boots.sh"), "bash"]);
    run(bash.arg(artifact::target().join("guests")))?;
    let mut dhcp = lab.outside("dnsmasq");
    dhcp.args([
        "--no-daemon",
        "--conf-file=/dev/null",
        "--port=0",
        "--dhcp-range=10.30.0.100,10.30.0.199",
    ]);
    dhcp.arg(format!("--log-facility={}/dhcp.log", site.at.display()));
    let _dhcp = Program::start(dhcp.arg(format!("--dhcp-leasefile={}/leases", site.at.display())))?;
    let node = lab.node("n1")?;
    node.wait(Wait::Converged, PATIENCE)?;
    lab.cluster().make_operator(&["--admin"])?;
    node.until("it stores volumes", PATIENCE, || trilith(lab, "volume create first --size 10MB"))?;
    all.require("the origin is created", site.create_origin())?;
    let imported = site
        .succeeds("vm import lvm.ovf --network upstream")
        .and_then(|_| site.succeeds("vm start lvm"));
    all.check("damaged files", site.the_api_refuses_damaged_files());
    all.check("an unstated firmware", site.the_disk_chooses_the_firmware());
    all.check("network configurations", site.unusable_networks_are_refused());
    all.check("a root on two disks", imported.and_then(|_| site.the_imported_vm_answers()));
    all.require("a new key", site.a_new_key_runs_no_user_data())?;
    all.check("clones", site.clones_get_their_own_addresses());
    all.check("a new network configuration", site.a_new_network_runs_no_user_data());
    all.finish()
}

impl Site<'_> {
    /// Runs `trilith` in the folder, and returns all of its output.
    fn succeeds(&self, line: &str) -> Result<String> {
        let mut command = self.lab.cluster().operate(&line.split(' ').collect::<Vec<_>>())?;
        let (is_done, said) = self.lab.inside(|| attempt(command.current_dir(self.at)))?;
        ensure!(is_done, "{line}: {said}");
        Ok(said)
    }

    /// The address that the DHCP server has last given to a card.
    fn address(&self, mac: &str) -> Result<String> {
        let leases = fs::read_to_string(self.at.join("leases"))?;
        let own = leases.lines().filter(|it| it.contains(&format!(" {mac} 10."))).max();
        Ok(own
            .and_then(|it| it.split(' ').nth(2))
            .with_context(|| format!("no lease: {leases}"))?
            .to_owned())
    }

    /// Runs a shell command in the VM with this card. The host key of a VM must stay the same.
    fn ssh(&self, mac: &str, key: &str, line: &str) -> Result<String> {
        let user = if mac == IMPORTED { "root" } else { "debian" };
        let mut ssh = self.lab.outside("ssh");
        ssh.args([
            "-F",
            "none",
            "-oBatchMode=yes",
            "-oConnectTimeout=20",
            "-oServerAliveInterval=10",
        ]);
        ssh.args([
            "-oStrictHostKeyChecking=accept-new",
            &format!("-oHostKeyAlias={}", mac.replace(':', "")),
        ]);
        ssh.arg(format!("-oUserKnownHostsFile={}/hosts", self.at.display()))
            .arg("-i")
            .arg(self.at.join(key));
        Ok(run(ssh.arg(format!("{user}@{}", self.address(mac)?)).arg(line))?.trim().to_owned())
    }

    /// Waits until cloud-init is done in a VM, and then runs a command there.
    fn after_boot(&self, mac: &str, key: &str, line: &str) -> Result<String> {
        let (since, done) =
            (Instant::now(), || self.ssh(mac, key, "cat /run/cloud-init/result.json"));
        let result = self.lab.node("n1")?.until("cloud-init is done", BOOT, done)?;
        say(&format!("{mac} has booted"), since);
        ensure!(result.contains(r#""errors": []"#), "{result}");
        self.ssh(mac, key, line)
    }

    fn create_origin(&self) -> Result<()> {
        self.succeeds("image add debian-13 debian-13.qcow2")?;
        let hardware = format!("--cpus 1 --memory 512M --disk 1.5GB --mac {ORIGIN}");
        self.succeeds(&format!(
            "vm create origin --image debian-13 {hardware} --ssh-key old.pub --user-data count.yaml"
        ))
        .map(drop)
    }

    fn the_api_refuses_damaged_files(&self) -> Result<()> {
        for (name, header, expected) in [
            ("whole.vmdk", "Trilith-Raw: no", 201),
            ("cut.vmdk", "Trilith-Raw: no", 400),
            ("cut.raw", "Trilith-Raw: no", 400),
            ("noise.raw", "Trilith-Raw: no", 400),
            ("noise.raw", "Trilith-Raw: yes", 201),
        ] {
            let file = format!("{}/{name}", self.at.display());
            let options = ["--upload-file", &file, "--header", header];
            let (code, answer) = ask(self.lab, "n1", &format!("/v1/images/{name}"), &options)?;
            ensure!(code == expected, "{name}: {code} {answer}");
            if code == 400 {
                refused(self.lab, &format!("image add {name} {file}"), "the file")?;
            }
        }
        Ok(())
    }

    fn the_disk_chooses_the_firmware(&self) -> Result<()> {
        let said = self.succeeds("vm import efi.vmx")?;
        ensure!(
            said.contains("--firmware uefi")
                && vm(self.lab, "efi")?.spec.firmware == Firmware::Uefi,
            "{said}"
        );
        fs::create_dir(self.at.join("efi.vmx.lck"))?;
        refused(
            self.lab,
            &format!("vm import {}/efi.vmx --name other", self.at.display()),
            "--accept-damage",
        )
    }

    fn unusable_networks_are_refused(&self) -> Result<()> {
        let folder = self.at.display();
        let create =
            format!("vm create other --image debian-13 --network-config {folder}/network.yaml");
        refused(self.lab, &create, "line 3: no card of the VM")?;
        refused(
            self.lab,
            &format!("vm seed origin --network-config {folder}/count.yaml"),
            "line 2: this is no network",
        )
    }

    fn the_imported_vm_answers(&self) -> Result<()> {
        let disks = || {
            self.ssh(
                IMPORTED,
                "lvm.key",
                "lsblk --inverse --list --noheadings --output TYPE /dev/guest/root",
            )
        };
        let found = self.lab.node("n1")?.until("it answers SSH", BOOT, disks)?;
        ensure!(found.matches("disk").count() == 2, "{found}");
        ensure!(
            self.ssh(IMPORTED, "lvm.key", "findmnt --noheadings --output SOURCE /")?
                == "/dev/mapper/guest-root"
        );
        // The CD drive of a running VM keeps its place in the boot order.
        self.succeeds("vm set lvm --iso whole.vmdk")?;
        self.succeeds("vm stop --now lvm").map(drop)
    }

    fn a_new_key_runs_no_user_data(&self) -> Result<()> {
        let state = "cat /var/runs /etc/machine-id; readlink /var/lib/cloud/instance";
        let before = self.after_boot(ORIGIN, "old", state)?;
        ensure!(before.matches("ran").count() == 1, "{before}");
        self.succeeds("vm seed origin --ssh-key new.pub")?;
        self.succeeds("vm restart origin")?;
        let after = self.after_boot(ORIGIN, "new", state)?;
        ensure!(after == before, "{before} has become {after}");
        ensure!(self.ssh(ORIGIN, "old", "true").is_err(), "the former key still logs in");
        Ok(())
    }

    fn clones_get_their_own_addresses(&self) -> Result<()> {
        self.succeeds("vm stop origin")?;
        for (number, mac) in CLONES.iter().enumerate() {
            self.succeeds(&format!("vm clone origin clone{number} --mac {mac} --ssh-key new.pub"))?;
        }
        // Like a restored copy, this one has a start on record and a changed seed before its first boot.
        self.succeeds("vm stop --now clone1")?;
        self.succeeds("vm seed clone1 --ssh-key new.pub --ssh-key old.pub")?;
        self.succeeds("vm start clone1")?;
        self.succeeds("vm seed origin --network-config network.yaml")?;
        self.succeeds("vm start origin")?;
        let mut seen = BTreeSet::new();
        for mac in CLONES.into_iter().chain([ORIGIN]) {
            let line = "cat /etc/machine-id; cut -d ' ' -f 2 /etc/ssh/ssh_host_ed25519_key.pub; ip -4 -brief address show scope global | grep -o '10[.0-9]*/'";
            let found = self.after_boot(mac, "new", line)?;
            println!("{mac}: {found:?}");
            ensure!(
                found.lines().count() == 3 && found.lines().all(|it| seen.insert(it.to_owned())),
                "{seen:?}"
            );
        }
        // A clone with the identity of its origin would have got the same lease for a moment.
        let log = fs::read_to_string(self.at.join("dhcp.log"))?;
        let granted = log.lines().filter_map(|line| line.split_once("DHCPACK"));
        let mut owners = BTreeMap::new();
        for (_, lease) in granted {
            let words: Vec<&str> = lease.split(' ').collect();
            let [_, address, mac, ..] = words[..] else { bail!("{lease}") };
            ensure!(*owners.entry(address).or_insert(mac) == mac, "{log}");
        }
        ensure!(owners.len() > CLONES.len(), "{log}");
        Ok(())
    }

    fn a_new_network_runs_no_user_data(&self) -> Result<()> {
        let found = self.after_boot(ORIGIN, "new", "cat /var/runs /sys/class/net/front/address")?;
        ensure!(found == format!("ran\n{ORIGIN}"), "{found}");
        Ok(())
    }
}
