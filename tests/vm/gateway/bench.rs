//! A gateway VM without a cluster. QEMU and the clients run in the root of the image.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Cursor, Write as _};
use std::os::unix::fs::FileExt as _;
use std::os::unix::net::UnixStream;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::Result;
use fatfs::{FileSystem, FormatVolumeOptions, FsOptions, format_volume};
use nix::sched::{CloneFlags, unshare};
use serde_json::{Value, json};
use tempfile::TempDir;
use trilith_node::vms::gateway::arguments;
use trilith_tests::artifact;
use trilith_tests::command::{run, sh};
use trilith_tests::program::{PATIENCE, Program};
use trilith_tests::qmp::Qmp;
use trilith_types::architecture::Architecture;

const QEMU: &str = "qemu-system-x86_64 -M q35 -m 512 -nodefaults -display none -serial stdio \
    -kernel system/kernel -initrd system/initrd -qmp unix:qmp,server,wait=off \
    -drive if=none,id=data,file=data,format=raw,discard=unmap -device virtio-blk,drive=data,serial=disk1 \
    -drive if=none,id=state,file=state,format=raw,discard=unmap -device virtio-blk,drive=state,serial=disk2 \
    -drive if=none,id=seed,file=seed,format=raw,readonly=on -device virtio-scsi -device scsi-hd,drive=seed \
    -netdev tap,id=net,ifname=gateway,script=no,downscript=no -device virtio-net,netdev=net,romfile= \
    -chardev socket,id=agent,path=agent,server=on,wait=off \
    -device virtio-serial -device virtserialport,chardev=agent,name=org.qemu.guest_agent.0";

/// The folder with the disks of the VM, which has the address 10.0.0.5. The test has 10.0.0.1.
pub(super) struct Bench(TempDir);

impl Bench {
    /// Moves the thread into namespaces of its own, and packs the system as a node does.
    pub(super) fn new() -> Result<Self> {
        unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWNET)?;
        sh("mount --make-rprivate /")?;
        sh("ip tuntap add gateway mode tap")?;
        sh("ip address add 10.0.0.1/24 dev gateway")?;
        sh("ip link set gateway up")?;
        let bench = Self(tempfile::tempdir_in(artifact::target())?);
        let root = artifact::machines()?.join("gateway-root");
        fs::create_dir_all(&root)?;
        run(Command::new("mount").args(["-o", "loop,ro"]).arg(artifact::root()?).arg(root))?;
        run(&mut bench.command("/usr/lib/trilith/pack-gateway /tmp/system")?)?;
        bench.file("initiator.py")?.write_all(include_bytes!("initiator.py"))?;
        for disk in ["data", "state"] {
            bench.file(disk)?.set_len(512 << 20)?;
        }
        Ok(bench)
    }

    /// Opens or creates a file in the folder.
    pub(super) fn file(&self, name: &str) -> Result<File> {
        let path = self.0.path().join(name);
        Ok(File::options().read(true).write(true).create(true).truncate(false).open(path)?)
    }

    /// A command in the root of the image, with the folder as `/tmp` and libiscsi's tools below `/var`.
    pub(super) fn command(&self, line: &str) -> Result<Command> {
        let mut command = Command::new("bwrap");
        command.arg("--ro-bind").arg(artifact::machines()?.join("gateway-root")).arg("/");
        command.arg("--ro-bind").arg(artifact::target().join("guests/initiators")).arg("/var");
        command.arg("--bind").arg(self.0.path()).arg("/tmp");
        command.args("--dev-bind /dev /dev --proc /proc --chdir /tmp --die-with-parent".split(' '));
        command.args(line.split_whitespace());
        Ok(command)
    }

    /// Writes the seed volume in place.
    pub(super) fn configure(&self, settings: &Value) -> Result<()> {
        let mut disk = Cursor::new(vec![0; 1 << 20]);
        format_volume(&mut disk, FormatVolumeOptions::new())?;
        let system = FileSystem::new(&mut disk, FsOptions::new())?;
        system.root_dir().create_file("user-data")?.write_all(settings.to_string().as_bytes())?;
        system.unmount()?;
        Ok(self.file("seed")?.write_all_at(disk.get_ref(), 0)?)
    }

    /// Starts the VM, and waits for a text on its console. Dropping the result is a power cut.
    pub(super) fn boot(&self, text: &str) -> Result<Program> {
        let begin = Instant::now();
        // The lock waits for the end of a killed QEMU.
        let mut qemu = self.command(&format!("flock --no-fork lock {QEMU} -append"))?;
        let vm = Program::start(qemu.arg(arguments(Architecture::Amd64)))?;
        vm.until_within(text, Duration::from_mins(3))?;
        eprintln!("the boot took {:.1?}", begin.elapsed());
        Ok(vm)
    }

    /// Gives QEMU a command.
    pub(super) fn qmp(&self, name: &str, arguments: &Value) -> Result<Value> {
        Qmp::connect(&self.0.path().join("qmp"))?.command(name, arguments)
    }

    /// Asks the guest agent.
    pub(super) fn agent(&self, name: &str) -> Result<String> {
        let (mut channel, mut line) =
            (UnixStream::connect(self.0.path().join("agent"))?, String::new());
        channel.set_read_timeout(Some(PATIENCE))?;
        writeln!(channel, "{}", json!({"execute": name}))?;
        BufReader::new(channel).read_line(&mut line)?;
        Ok(line)
    }
}
