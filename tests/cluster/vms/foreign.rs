//! Tests `trilith vm import` with VMs of VMware and Proxmox, among them a Debian without virtio modules.

mod esxi; // VMware's simulator

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;
use trilith_cluster::vms::api::ViewState;
use trilith_tests::artifact;
use trilith_tests::command::{attempt, run};
use trilith_tests::lab::Lab;
use trilith_tests::program::Program;
use trilith_tests::scenarios::Scenarios;

use super::{SOON, cluster, node, trilith, vm, vms};

/// The longest time for two boots side by side without KVM.
const BOOT: Duration = Duration::from_mins(15);

/// The Debian VMs, as `sources.sh` describes them.
const GUESTS: [Guest; 2] = [
    Guest { name: "ova", driver: "vmxnet3", mac: "00:50:56:01:02:03", address: "10.30.0.101" },
    Guest { name: "vma", driver: "e1000e", mac: "bc:24:11:04:05:06", address: "10.30.0.102" },
];

struct Guest {
    name: &'static str,
    driver: &'static str,
    mac: &'static str,
    /// The address that DHCP reserves for `mac`.
    address: &'static str,
}

/// The folder with the files of `sources.sh`, and the cluster that imports them.
struct Sources<'a> {
    lab: &'a Lab,
    at: &'a Path,
}

#[test]
fn vms_of_vmware_and_proxmox_are_imported_boot_and_move() -> Result<()> {
    let (mut all, folder) = (Scenarios::start(), TempDir::new_in(artifact::target())?);
    let at = folder.path();
    fs::write(at.join("vma.py"), include_str!("foreign/vma.py"))?;
    all.require("the sources are written", bash(at, include_str!("foreign/sources.sh")))?;
    let lab = &cluster()?;
    let (sources, _dhcp) = (Sources { lab, at }, serve_addresses(lab)?);
    all.check("a cut VMA", sources.only_a_whole_backup_becomes_a_vm());
    let simulated = esxi::Host::start(&sources).map(|host| {
        all.check("ESXi: the login", host.the_password_is_protected());
        all.check("ESXi: two disks", host.disks_arrive_in_spite_of_faults());
        all.check("ESXi: refusals", host.only_a_vm_that_stays_off_is_imported());
        all.check("ESXi: an interruption", host.a_killed_import_continues());
    });
    all.check("ESXi: the simulator", simulated);
    let mut ova = sources.import(&["debian.ova", "--map", "VM Network=upstream"])?;
    all.check("an OVA", sources.succeeds(&mut ova).and_then(|_| start(lab, "ova")));
    let piped = sources.piped("cat debian.vma.zst", |it| sources.succeeds(it));
    all.check("a VMA", piped.and_then(|_| start(lab, "vma")));
    all.check("unchanged sources", bash(at, "cksum $(cut -d ' ' -f 3 sums) | diff sums -"));
    for guest in &GUESTS {
        all.check(&format!("{} boots and moves", guest.name), guest.boots_and_moves(lab));
    }
    let found = GUESTS[1].run(lab, "for it in /dev/sd?; do head -c 16M $it | cksum; done");
    let (found, expected) = (found.unwrap_or_else(|it| it.to_string()), bash(at, "cksum <data")?);
    all.check("the VMA's other disk", found.find(&expected).context(found));
    all.finish()
}

/// Runs a script, with the folder of the guests as its argument.
fn bash(at: &Path, script: &str) -> Result<String> {
    let guests = artifact::target().join("guests");
    run(Command::new("bash").current_dir(at).args(["-ec", script, "bash"]).arg(guests))
}

fn serve_addresses(lab: &Lab) -> Result<Program> {
    let mut dhcp = lab.outside("dnsmasq");
    dhcp.args(["--no-daemon", "--conf-file=/dev/null", "--port=0", "--leasefile-ro"]);
    dhcp.args(GUESTS.map(|it| format!("--dhcp-host={},{}", it.mac, it.address)));
    Program::start(dhcp.arg("--dhcp-range=10.30.0.0,static"))
}

fn start(lab: &Lab, name: &str) -> Result<()> {
    let imported = vm(lab, name)?;
    ensure!(imported.state == ViewState::Off, "{imported:?}");
    trilith(lab, &format!("vm start {name}")).map(drop)
}

impl Sources<'_> {
    fn import(&self, words: &[&str]) -> Result<Command> {
        let mut command = self.lab.cluster().operate(&["vm", "import"])?;
        command.args(words).current_dir(self.at);
        Ok(command)
    }

    /// Runs an import, and returns all of its output.
    fn succeeds(&self, command: &mut Command) -> Result<String> {
        let (is_done, said) = self.lab.inside(|| attempt(command))?;
        ensure!(is_done && !said.contains("hunter2"), "{said}");
        Ok(said)
    }

    /// Runs an import that must fail with this text, and leave no VM.
    fn fails(&self, command: &mut Command, why: &str) -> Result<()> {
        let before = vms(self.lab)?.len();
        let (is_done, said) = self.lab.inside(|| attempt(command))?;
        ensure!(!is_done && said.contains(why), "expected a failure with {why:?}: {said}");
        ensure!(!said.contains("hunter2"), "the password is shown: {said}");
        ensure!(vms(self.lab)?.len() == before, "a VM is left: {said}");
        Ok(())
    }

    /// Gives `act` an import that reads the output of a shell command.
    fn piped<T>(&self, line: &str, act: impl FnOnce(&mut Command) -> Result<T>) -> Result<T> {
        let mut shell = Command::new("sh");
        let mut writer =
            shell.current_dir(self.at).args(["-c", line]).stdout(Stdio::piped()).spawn()?;
        let pipe = writer.stdout.take().context("it has no output")?;
        let result = act(self.import(&["-", "--network", "upstream"])?.stdin(pipe));
        writer.wait()?;
        result
    }

    /// Compares a disk of a VM with a file. The disk may have more zeros at its end.
    fn has(&self, name: &str, disk: u8, file: &str) -> Result<()> {
        let output = format!("{name}-{disk}.img");
        let folder = self.at.display();
        trilith(self.lab, &format!("vm export {name} --disk {disk} --output {folder}/{output}"))?;
        bash(self.at, &format!("qemu-img compare -f raw -F raw {output} {file}")).map(drop)
    }

    fn only_a_whole_backup_becomes_a_vm(&self) -> Result<()> {
        // Nothing of an earlier backup of the same VM may remain, not even in the holes.
        self.piped("head -c 6M earlier.vma", |it| self.fails(it, "cut short"))?;
        // Between two extents, only the number of clusters shows the cut.
        let last = "$(LC_ALL=C grep -abo VMAE small.vma | tail -n 1 | cut -d : -f 1)";
        for length in ["1M", last] {
            let line = format!("head -c {length} small.vma | zstd");
            self.piped(&line, |it| self.fails(it, "cut short"))?;
        }
        let said = self.piped("zstd <small.vma", |it| self.succeeds(it))?;
        ensure!(said.contains("continuing at"), "{said}");
        self.has("small", 1, "data")
    }
}

impl Guest {
    fn run(&self, lab: &Lab, line: &str) -> Result<String> {
        let mut ssh = lab.outside("ssh");
        ssh.args([
            "-F",
            "none",
            "-oBatchMode=yes",
            "-oConnectTimeout=30",
            "-oServerAliveInterval=10",
        ]);
        ssh.args(["-oStrictHostKeyChecking=accept-new", "-oUserKnownHostsFile=/dev/null", "-i"]);
        ssh.arg(artifact::target().join("guests/foreign.key"));
        run(ssh.arg(format!("root@{}", self.address)).arg(format!("timeout 60 sh -ec '{line}'")))
    }

    /// The output on the serial console within a few seconds.
    fn console(&self, lab: &Lab) -> Result<String> {
        let inner = lab.cluster().operate(&["vm", "console", self.name])?;
        let mut limited = lab.outside("timeout");
        Ok(attempt(limited.arg("5").arg(inner.get_program()).args(inner.get_args()))?.1)
    }

    fn boots_and_moves(&self, lab: &Lab) -> Result<()> {
        let Self { name, driver, mac, .. } = self;
        let before = vm(lab, name)?;
        ensure!(before.state == ViewState::Running, "{before:?}");
        let old = node(lab, &before)?;
        old.until("it answers SSH", BOOT, || self.run(lab, "touch /run/booted"))
            .with_context(|| format!("its console: {:?}", self.console(lab)))?;
        let line = "cd /sys/class/net/e*; cat address; basename $(readlink device/driver); \
            find /usr/lib/modules -name \"virtio*.ko*\"";
        let found = self.run(lab, line)?;
        ensure!(found == format!("{mac}\n{driver}\n"), "{found}");
        let new = if old.name() == "n1" { "n2" } else { "n1" };
        trilith(lab, &format!("vm move {name} --to {new}"))?;
        ensure!(node(lab, &vm(lab, name)?)?.name() == new, "it is not on {new}");
        let line = "cat /run/booted; dd if=/bin/sh of=/copy conv=fsync; \
            dd if=/copy bs=1M iflag=direct | cmp - /bin/sh";
        old.until("its card and its disk work without a boot", SOON, || self.run(lab, line))
            .map(drop)
    }
}
