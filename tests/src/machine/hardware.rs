//! A VM that is off: its disks and its firmware variables, which survive a shutdown or a power cut.

use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use tempfile::TempDir;
use trilith_types::architecture::Architecture;

use super::{
    Disk, FIRMWARE, Machine, Nic, SECURE_FIRMWARE, UUID, VARIABLES, in_tools_with, nic, tpm,
};
use crate::accel::Accel;
use crate::artifact;

/// The number of the first free PCI slot.
pub(super) const FREE: usize = 100;

/// The PCI address of the device that a VM with an IOMMU has for VMs of its own.
pub const SPARE_DEVICE: &str = "0000:00:1e.0";

/// QEMU's arguments for the IOMMU, which must be the first device. With it, the kernel panics if its test of the timer fails,
/// as it does on a busy host.
const IOMMU: &str = "-machine kernel-irqchip=split -device intel-iommu,intremap=on -device edu,addr=1e.0 \
    -smbios type=11,value=io.systemd.stub.kernel-cmdline-extra=no_timer_check";

/// Describes the hardware of a VM.
#[derive(Debug, Clone)]
pub struct Spec {
    /// The name of the VM and its log, and its hardware serial number.
    pub name: String,
    /// The architecture. arm64 needs its own tools tree, and has no SATA, TPM, IOMMU, watchdog or Secure Boot here.
    pub architecture: Architecture,
    /// Disks, sticks and discs. The firmware detects them and remembers them. Unless a boot order is set, it boots
    /// removable ones first, and the network if no disk boots.
    pub disks: Vec<Disk>,
    /// A UKI that the firmware starts instead of a boot loader (QEMU's `-kernel`), for disks that it has no driver for.
    pub uki: Option<PathBuf>,
    /// The node bundle, passed as a systemd credential through SMBIOS.
    pub bundle: Option<String>,
    /// NICs, in the order of their slots.
    pub nics: Vec<Nic>,
    /// The memory in MiB.
    pub memory: u32,
    /// The number of processors, by default one: emulated processors wait for each other's locks, and on a busy host
    /// they miss each other's timers.
    pub cores: u32,
    /// Whether the VM has a TPM.
    pub tpm: bool,
    /// Whether the VM has an IOMMU, and QEMU's example device at [`SPARE_DEVICE`].
    pub iommu: bool,
    /// The watchdog: QEMU's name of a device, or `None` for that of the chipset.
    pub watchdog: Option<&'static str>,
    /// The sensor data records of an `ipmi-bmc-sim`; `None` for those of QEMU.
    pub bmc_sensors: Option<Vec<u8>>,
    /// Whether the firmware supports Secure Boot. It is in setup mode until keys are enrolled, and enforces Secure Boot
    /// afterwards.
    pub secure_boot: bool,
    /// The time of the VM's clock at power-on, such as `1970-01-01T00:00:00`; `None` for the host's time.
    pub clock: Option<&'static str>,
    /// The name of the log, if it differs from the VM's name.
    pub log: Option<String>,
    /// The number of free slots, into which disks can be plugged while the VM runs.
    pub slots: usize,
    /// Settings for the firmware (QEMU's `fw_cfg`): name and value.
    pub firmware: Vec<(&'static str, &'static str)>,
    /// The serial ports (QEMU's `-serial`), separated by blanks: `stdio`, `null stdio` for a console on the second
    /// port, or `none`, with which the console stays empty.
    pub serial_port: &'static str,
    /// Properties for all devices of a kind (QEMU's `-global`), such as `nvme.smart_critical_warning=4`.
    pub globals: Vec<&'static str>,
    /// One more argument for the kernel. It has no effect with Secure Boot or an IOMMU.
    pub kernel_argument: Option<&'static str>,
    /// Drop-ins for systemd's units, passed as credentials through SMBIOS: unit and text.
    pub drop_ins: Vec<(&'static str, &'static str)>,
}

impl Spec {
    /// A VM with this name and no devices.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.into(),
            architecture: Architecture::Amd64,
            disks: vec![],
            uki: None,
            bundle: None,
            nics: vec![],
            memory: 2048,
            cores: 1,
            tpm: false,
            iommu: false,
            watchdog: None,
            bmc_sensors: None,
            secure_boot: false,
            clock: None,
            log: None,
            slots: 0,
            firmware: vec![],
            serial_port: "stdio",
            globals: vec![],
            kernel_argument: None,
            drop_ins: vec![],
        }
    }
}

/// A VM that is off. It keeps the data of its disks and its firmware variables until this value is dropped.
#[derive(Debug)]
pub struct Hardware {
    /// The hardware. Changes, such as a removed stick or an added disk, take effect at the next start.
    pub spec: Spec,
    folder: TempDir,
}

impl Hardware {
    /// Creates a new VM.
    pub fn assemble(spec: Spec) -> Result<Self> {
        let folder = folder(&spec.name)?;
        let hardware = Self { spec, folder };
        hardware.forget()?;
        hardware.make_disks()?;
        Ok(hardware)
    }

    /// A copy of this VM in its current state: copies of the firmware variables and of the frozen memory, and disks
    /// that are layers over this VM's. This VM must stay off as long as copies exist.
    pub fn twin(&self, log: &str) -> Result<Self> {
        let mut spec = self.spec.clone();
        spec.log = Some(log.to_owned());
        for disk in &mut spec.disks {
            if let Some(content) = disk.layer(self.folder()) {
                disk.content = content;
            }
        }
        let folder = folder(&spec.name)?;
        let at = |name: &str| self.folder().join(name);
        fs::copy(at("vars.fd"), folder.path().join("vars.fd"))
            .context("cannot copy the firmware's variables")?;
        if at("memory").exists() {
            // A link is enough, because the file is only read.
            fs::hard_link(at("memory"), folder.path().join("memory"))
                .context("cannot link the frozen memory")?;
        }
        let hardware = Self { spec, folder };
        hardware.make_disks()?;
        Ok(hardware)
    }

    /// Switches the VM on.
    pub fn start(self) -> Result<Machine> {
        Machine::switch_on(self, &[])
    }

    /// Resumes the VM from the state that [`Machine::freeze`] saved, with the current disks and variables. This can be
    /// repeated. No device may have been plugged in before the freeze.
    pub fn thaw(self) -> Result<Machine> {
        let from = self.frozen();
        let mut machine = Machine::switch_on(self, &["-incoming", &from])?;
        machine.go_on()?;
        Ok(machine)
    }

    /// The disk with this serial number.
    pub fn disk(&self, serial: &str) -> Result<&Disk> {
        let found = self.spec.disks.iter().find(|disk| disk.serial == serial);
        found.with_context(|| format!("{} has no disk {serial}", self.spec.name))
    }

    /// The path of the file of the disk with this serial number.
    pub fn file(&self, serial: &str) -> Result<PathBuf> {
        Ok(self.file_of(self.disk(serial)?))
    }

    /// The path of the file of a disk that was plugged in while the VM ran.
    pub fn file_of(&self, disk: &Disk) -> PathBuf {
        disk.file(self.folder())
    }

    /// Removes the disk, stick or disc with this serial number. Its file stays, so that it can be put back.
    pub fn pull(&mut self, serial: &str) -> Result<Disk> {
        let at = self.spec.disks.iter().position(|disk| disk.serial == serial);
        let at = at.with_context(|| format!("{} has no disk {serial}", self.spec.name))?;
        Ok(self.spec.disks.remove(at))
    }

    /// Enlarges the disk with this serial number by this many GiB, as a cloud provider does with a volume.
    pub fn grow(&self, serial: &str, by: u64) -> Result<()> {
        let file = File::options().write(true).open(self.file(serial)?)?;
        let size = file.metadata()?.len() + (by << 30);
        file.set_len(size).context("cannot make the disk larger")
    }

    /// Resets the firmware variables to the factory state, as an empty battery does.
    pub fn forget(&self) -> Result<()> {
        let kept = self.folder().join("vars.fd");
        let new = match self.spec.architecture {
            Architecture::Amd64 => VARIABLES,
            Architecture::Arm64 => "usr/share/AAVMF/AAVMF_VARS.fd",
        };
        fs::copy(artifact::tools()?.join(new), kept)
            .context("cannot copy the firmware's variables")
            .map(drop)
    }

    /// A folder for files that belong to this VM, removed with it.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// The location of the frozen memory, in QEMU's syntax.
    pub(super) fn frozen(&self) -> String {
        format!("file:{}", self.folder().join("memory").display())
    }

    /// Creates the disk files that do not exist yet.
    fn make_disks(&self) -> Result<()> {
        self.spec.disks.iter().try_for_each(|disk| disk.make(self.folder()))
    }

    /// The QEMU command, ready to start. Its error output goes to the file `stderr`.
    pub(super) fn qemu(&self) -> Result<Command> {
        self.make_disks()?;
        if let Some(bundle) = &self.spec.bundle {
            fs::write(self.folder().join("smbios"), credential("trilith.bundle", bundle))?;
        }
        let mut folders = vec![self.folder()];
        for disk in &self.spec.disks {
            folders.extend(disk.outside()?.filter(|outside| !folders.contains(outside)));
        }
        folders.extend(self.spec.uki.as_deref().and_then(Path::parent));
        let complaints = File::create(self.folder().join("stderr"))?;
        // QEMU prefers /dev/tapINDEX to the tap that it is given. That file can belong to a VM in another namespace.
        let devices =
            "--dev /dev --dev-bind /dev/net/tun /dev/net/tun --dev-bind-try /dev/kvm /dev/kvm";
        let devices: Vec<String> = devices.split(' ').map(String::from).collect();
        let mut qemu = in_tools_with(self.spec.architecture.emulator(), &folders, &devices)?;
        qemu.args(self.arguments()?);
        if let Some(records) = &self.spec.bmc_sensors {
            let file = self.folder().join("sdr");
            fs::write(&file, records)?;
            qemu.args(["-global", &format!("ipmi-bmc-sim.sdrfile={}", file.display())]);
        }
        qemu.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(complaints);
        Ok(qemu)
    }

    /// QEMU's arguments. They are split at blanks, so no path may contain one.
    fn arguments(&self) -> Result<Vec<String>> {
        let spec = &self.spec;
        let at = |name: &str| self.folder().join(name).display().to_string();
        let mut arguments: Vec<String> = processor(spec.architecture)?.map(String::from).into();
        let mut add = |text: &str| arguments.extend(text.split_whitespace().map(String::from));
        add(&format!("-name {} -nodefaults -no-user-config -display none", spec.name));
        add(&format!("-smp {} -m {}", spec.cores, spec.memory));
        add(if spec.iommu { IOMMU } else { "" });
        add("-device virtio-rng-pci -device VGA -device qemu-xhci,id=usb");
        add(&spec.serial_port.split(' ').flat_map(|it| ["-serial ", it, " "]).collect::<String>());
        add(&spec.uki.as_ref().map_or_default(|it| format!("-kernel {}", it.display())));
        add(&spec.globals.iter().flat_map(|it| ["-global ", *it, " "]).collect::<String>());
        add(&firmware(spec, &at("vars.fd")));
        add(&spec
            .watchdog
            .map_or_default(|it| format!("-global ICH9-LPC.enable_tco=off -device {it}")));
        if let Some(clock) = spec.clock {
            add(&format!("-rtc base={clock}"));
        }
        for (number, disk) in spec.disks.iter().enumerate() {
            add(&disk.arguments(number, self.folder()));
        }
        for (name, value) in &spec.firmware {
            add(&format!("-fw_cfg name={name},string={value}"));
        }
        add(&format!("-smbios type=1,serial={} -uuid {UUID}", spec.name));
        add(&format!("-qmp unix:{},server=on,wait=off", at("qmp")));
        // The variable is for debugging, with arguments such as `systemd.journald.forward_to_console`.
        let more = env::var("TRILITH_KERNEL_ARGUMENTS").ok();
        let more = more.as_deref().into_iter().chain(spec.kernel_argument).collect::<Vec<_>>();
        if !more.is_empty() {
            let text = format!("io.systemd.stub.kernel-cmdline-extra={}", more.join(" "));
            fs::write(self.folder().join("cmdline"), text)?;
            add(&format!("-smbios type=11,path={}", at("cmdline")));
        }
        if spec.tpm {
            add(&tpm::arguments(self.folder()));
        }
        if spec.bundle.is_some() {
            add(&format!("-smbios type=11,path={}", at("smbios")));
        }
        for (unit, text) in &spec.drop_ins {
            let name = format!("systemd.unit-dropin.{unit}");
            add(&format!("-smbios type=11,value={}", credential(&name, text)));
        }
        add(&nic::arguments(&spec.nics));
        for number in 0..spec.slots {
            // These slots come after those of the NICs.
            add(&super::slot(FREE + number));
        }
        Ok(arguments)
    }
}

/// QEMU's arguments for the processor.
fn processor(architecture: Architecture) -> Result<[&'static str; 4]> {
    match architecture {
        Architecture::Amd64 => Accel::find().map(Accel::arguments),
        Architecture::Arm64 => Ok(["-accel", "tcg", "-cpu", "neoverse-n1"]),
    }
}

/// QEMU's arguments for the firmware. With Secure Boot the variables are in memory that only the firmware can access
/// (SMM), so that the operating system cannot change them.
fn firmware(spec: &Spec, variables: &str) -> String {
    let (machine, code) = if spec.architecture == Architecture::Arm64 {
        ("virt,gic-version=3,virtualization=on", "/usr/share/AAVMF/AAVMF_CODE.fd")
    } else if spec.secure_boot {
        ("q35,smm=on -global driver=cfi.pflash01,property=secure,value=on", SECURE_FIRMWARE)
    } else {
        ("q35", FIRMWARE)
    };
    format!(
        "-machine {machine} -drive if=pflash,format=raw,readonly=on,file={code} \
         -drive if=pflash,format=raw,file={variables}"
    )
}

fn folder(name: &str) -> Result<TempDir> {
    let runs = artifact::machines()?.join("run");
    fs::create_dir_all(&runs).with_context(|| format!("cannot make {}", runs.display()))?;
    tempfile::Builder::new()
        .prefix(&format!("{name}."))
        .tempdir_in(runs)
        .context("cannot make a folder")
}

/// An SMBIOS type 11 string, from which systemd reads a credential.
fn credential(name: &str, text: &str) -> String {
    format!("io.systemd.credential.binary:{name}={}", BASE64_STANDARD.encode(text))
}
