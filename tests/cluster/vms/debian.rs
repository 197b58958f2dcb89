//! Tests a VM with a real OS, from the cloud image that `tests/guest/build` makes.

use std::fs;
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use trilith_tests::artifact;
use trilith_tests::command::run;
use trilith_tests::lab::Lab;
use trilith_tests::program::Program;

use super::{SOON, cluster, process, trilith, vm};
use crate::say;

/// The longest time for a boot without KVM.
const BOOT: Duration = Duration::from_mins(10);
/// The number of moves, unless `TRILITH_MOVES` gives another.
const MOVES: usize = 100;

/// A login to a VM.
pub(super) struct Login<'a> {
    lab: &'a Lab,
    key: PathBuf,
    address: IpAddr,
}

#[test]
fn a_cloud_image_boots_grows_and_moves_without_a_lost_write() -> Result<()> {
    let lab = cluster()?;
    let folder = lab.scratch()?;
    let mut dhcp = lab.outside("dnsmasq");
    dhcp.args(["--no-daemon", "--conf-file=/dev/null", "--port=0", "--leasefile-ro"]);
    let _dhcp = Program::start(dhcp.arg("--dhcp-range=10.30.0.100,10.30.0.199"))?;
    let login = Login::create(&lab, folder.path().join("key"))?;
    login.expect("hostname", "web1")?;
    login.expect("df --output=size --block-size=1G / | tail -n 1", "4")?;
    login.it_grows_while_it_runs()?;
    login.it_gets_and_loses_a_card_and_a_volume()?;
    login.text_is_typed()?;
    login.make_freezes_slow()?;
    login.it_moves_while_it_writes()?;
    login.it_gets_more_memory()?;
    let other = login.change_the_key()?;
    login.a_snapshot_has_data_that_was_not_written_yet(&other)?;
    login.the_former_key_is_refused(&other)?;
    let secure = Login::wait(&lab, "secure", login.key)?;
    secure.expect("od -An -j4 -tu1 /sys/firmware/efi/efivars/SecureBoot-*", "1")
}

impl<'a> Login<'a> {
    /// Creates the VMs as the manual describes it, and logs in to `web1`.
    fn create(lab: &'a Lab, key: PathBuf) -> Result<Self> {
        run(Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(&key))?;
        let (since, image) = (Instant::now(), artifact::target().join("guests/debian-13.qcow2"));
        trilith(lab, &format!("image add debian-13 {}", image.display()))?;
        say("the image is added", since);
        let options = "--image debian-13 --cpus 1 --memory 1GiB --disk 4GiB";
        for vm in ["web1", "secure --secure-boot --stopped"] {
            trilith(lab, &format!("vm create {vm} {options} --ssh-key {}.pub", key.display()))?;
        }
        Self::wait(lab, "web1", key)
    }

    /// Waits until a new VM has booted.
    pub(super) fn wait(lab: &'a Lab, name: &str, key: PathBuf) -> Result<Self> {
        let since = Instant::now();
        let address = || vm(lab, name)?.addresses.first().copied().context("it has none");
        let login =
            Self { lab, key, address: lab.node("n1")?.until("it has an address", BOOT, address)? };
        lab.node("n1")?
            .until("cloud-init is done", BOOT, || login.run("cat /run/cloud-init/result.json"))?;
        say("the login works", since);
        Ok(login)
    }

    /// Runs a shell command in the VM.
    pub(super) fn run(&self, line: &str) -> Result<String> {
        Ok(run(&mut self.command(line))?.trim().to_owned())
    }

    /// A shell command in the VM.
    pub(super) fn command(&self, line: &str) -> Command {
        let mut ssh = self.lab.outside("ssh");
        ssh.args([
            "-F",
            "none",
            "-oBatchMode=yes",
            "-oConnectTimeout=30",
            "-oStrictHostKeyChecking=accept-new",
        ]);
        ssh.arg(format!("-oUserKnownHostsFile={}.hosts", self.key.display()))
            .arg("-i")
            .arg(&self.key);
        ssh.arg(format!("debian@{}", self.address)).arg(line);
        ssh
    }

    /// Waits until a command has this output.
    pub(super) fn expect(&self, line: &str, expected: &str) -> Result<()> {
        self.lab.node("n1")?.until(line, SOON, || {
            let found = self.run(line)?;
            ensure!(found == expected, "{found:?} is not {expected:?}");
            Ok(())
        })
    }

    fn it_grows_while_it_runs(&self) -> Result<()> {
        trilith(self.lab, "vm set web1 --disk-size 5GiB --add-disk 1GiB --cpus 2")?;
        // Without KVM, Linux sees the new CPU in ACPI (15: present and enabled), but does not use it.
        self.expect("cat /sys/bus/acpi/devices/LNXCPU:01/status", "15")?;
        self.expect(
            "lsblk --nodeps --noheadings --output SIZE --include 8 | sort | xargs",
            "1G 1M 5G",
        )
    }

    /// Follows the live moves, because without KVM a VM with added memory must pause for a move.
    fn it_gets_more_memory(&self) -> Result<()> {
        let blocks = "grep -l online /sys/devices/system/memory/*/state | wc -l";
        trilith(self.lab, "vm set web1 --memory 1280MiB")?;
        self.expect(blocks, "10")?;
        let boot = "cat /proc/sys/kernel/random/boot_id";
        let before = self.run(boot)?;
        self.a_paused_move_is_cancelled()?;
        trilith(self.lab, "vm move web1")?;
        self.expect(boot, &before)?;
        self.expect(blocks, "10")
    }

    fn a_paused_move_is_cancelled(&self) -> Result<()> {
        let here = vm(self.lab, "web1")?.node.context("it has no node")?;
        let node = self.lab.node(here.as_str())?;
        let wait = |what: &str, line: &str| node.until(what, SOON, || node.shell(line));
        node.shell("virsh migrate-setspeed web1 1")?;
        trilith(self.lab, "vm move web1 --detach")?;
        wait("it copies", "virsh domjobinfo web1 | grep 'Data processed'")?;
        node.shell("virsh domstate --reason web1 | grep 'paused (migrating)'")?;
        super::busy::cancel(self.lab)?;
        wait("it runs on", "virsh domstate web1 | grep running")?;
        wait("the move is over", "! systemctl is-active trilith-drain")?;
        node.shell("virsh migrate-setspeed web1 10000").map(drop)
    }

    fn it_gets_and_loses_a_card_and_a_volume(&self) -> Result<()> {
        let cards = "ls -d /sys/class/net/e* | wc -l";
        let size = "lsblk --noheadings --output SIZE /dev/disk/by-id/*_data || echo none";
        trilith(self.lab, "vm set web1 --add-card upstream --add-card upstream")?;
        self.expect(cards, "3")?;
        trilith(self.lab, "volume create data --size 3MiB")?;
        trilith(self.lab, "volume attach data web1")?;
        self.expect(size, "3M")?;
        trilith(self.lab, "volume resize data 7MiB")?;
        self.expect(size, "7M")?;
        trilith(self.lab, "volume detach data --yes")?;
        self.expect(size, "none")?;
        trilith(self.lab, "vm set web1 --remove-card")?;
        self.expect(cards, "2")
    }

    fn text_is_typed(&self) -> Result<()> {
        let (text, file) = ("Pass_word: ~1 + $2 <ok>", self.key.with_file_name("text"));
        fs::write(&file, format!("{text}\n"))?;
        self.run("sudo sh -c 'exec 3</dev/tty1 >/run/typed 2>&1; head -n 1 <&3 &'")?;
        let mut command = self.lab.cluster().operate(&["vm", "type", "web1"])?;
        ensure!(self.lab.inside(|| Ok(command.stdin(fs::File::open(&file)?).status()?))?.success());
        self.expect("cat /run/typed", text)
    }

    /// Gives the guest agent a hook that takes 20 seconds before each freeze.
    fn make_freezes_slow(&self) -> Result<()> {
        self.run(r"printf '#!/bin/sh\n[ $1 = thaw ] || sleep 20\n' | sudo tee /hook")?;
        self.run("sudo chmod +x /hook && sudo mkdir -p /etc/qemu")?;
        self.run(r"printf '[general]\nfsfreeze-hook=/hook\n' | sudo tee /etc/qemu/qemu-ga.conf")?;
        self.run("sudo systemctl restart qemu-guest-agent").map(drop)
    }

    fn it_moves_while_it_writes(&self) -> Result<()> {
        let count = std::env::var("TRILITH_MOVES").map_or(Ok(MOVES), |it| it.parse())?;
        self.run("sudo writer /dev/sdc >/tmp/writes 2>/tmp/errors &")?;
        let (since, nodes) = (Instant::now(), self.lab.names());
        let here = vm(self.lab, "web1")?.node.context("it has no node")?;
        for node in
            nodes.iter().cycle().skip_while(|node| **node != here.as_str()).skip(1).take(count)
        {
            trilith(self.lab, &format!("vm move web1 --to {node}"))?;
            let moved = vm(self.lab, "web1")?;
            // The QEMU that it has left ends a moment later.
            self.lab.node(node)?.until("it has one process", SOON, || process(self.lab, &moved))?;
        }
        self.expect("sudo touch /run/stop; cut -d ' ' -f 2 /tmp/writes", "0")?;
        let writes: usize = self.run("cut -d ' ' -f 1 /tmp/writes")?.parse()?;
        say(&format!("{count} moves, {writes} writes, none lost"), since);
        ensure!(writes > count);
        Ok(())
    }

    /// Gives the running VM an ECDSA key and user data. Returns the login for its next boot, which expects the same host key.
    fn change_the_key(&self) -> Result<Self> {
        let (key, script) = (self.key.with_file_name("other"), self.key.with_file_name("script"));
        run(Command::new("ssh-keygen").args(["-q", "-t", "ecdsa", "-N", "", "-f"]).arg(&key))?;
        fs::copy(self.key.with_extension("hosts"), key.with_extension("hosts"))?;
        fs::write(&script, "#!/bin/sh\necho changed >/run/seed\n")?;
        trilith(self.lab, &format!("vm seed web1 --ssh-key {}.pub", key.display()))?;
        trilith(self.lab, &format!("vm seed web1 --yes --user-data {}", script.display()))?;
        Ok(Self { lab: self.lab, key, address: self.address })
    }

    fn the_former_key_is_refused(&self, other: &Self) -> Result<()> {
        self.lab.node("n1")?.until("the user data has run", BOOT, || other.run("cat /run/seed"))?;
        other.expect("cut -d ' ' -f 1 .ssh/authorized_keys | xargs", "ecdsa-sha2-nistp256")?;
        ensure!(self.run("true").is_err(), "the former key still logs in");
        Ok(())
    }

    fn a_snapshot_has_data_that_was_not_written_yet(&self, next: &Self) -> Result<()> {
        self.run("echo 0 | sudo tee /proc/sys/vm/dirty_writeback_centisecs; echo before >note")?;
        let (since, taken) = (Instant::now(), trilith(self.lab, "vm snapshot web1 first")?);
        ensure!(taken.contains("frozen") && since.elapsed().as_secs() >= 20, "{taken}");
        self.run("echo after >note; sync")?;
        let since = Instant::now();
        trilith(self.lab, "vm stop web1")?;
        say("its OS has shut down", since);
        trilith(self.lab, "vm rollback --yes web1 first")?;
        trilith(self.lab, "vm start web1 secure")?;
        self.lab.node("n1")?.until("it has booted", BOOT, || next.run("true"))?;
        next.expect("cat note", "before")
    }
}
