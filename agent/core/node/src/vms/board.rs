//! The parts of a VM's hardware that depend on the architecture.

use trilith_types::architecture::Architecture;
use trilith_types::vms::Spec;
use trilith_types::vms::hardware::FIRST_REVISION;

/// The hardware of all VMs of one architecture, as parts of libvirt's definition.
pub(super) struct Board {
    /// Whether it is a PC. Only PCs have SATA, vmxnet3, CPU models, nested VMs, Hyper-V and a generation ID.
    pub(super) is_pc: bool,
    /// The start tag and the model of the CPU under KVM.
    pub(super) cpu: &'static str,
    /// The same without KVM.
    pub(super) emulated_cpu: &'static str,
    /// The factor by which the number of CPUs can grow while a VM runs.
    pub(super) cpu_growth: u16,
    /// The number of PCI Express ports for the devices that every VM has, and for four network cards that are added while it runs.
    pub(super) ports: usize,
    /// The bus of the CD drives, for which every installer has a driver.
    pub(super) drive_bus: &'static str,
    /// The places of the two CD drives on it.
    pub(super) drives: [&'static str; 2],
    /// The graphics card, with keyboard and mouse unless the machine type has them.
    pub(super) video: &'static str,
    /// The device with which an OS reports its crash.
    pub(super) panic: &'static str,
    /// The model of the TPM.
    pub(super) tpm: &'static str,
    /// The element that switches the sleep states of ACPI off. A VM in them would not react to a request to shut down.
    pub(super) sleep: &'static str,
    plain: Uefi,
    secure: Uefi,
}

/// A UEFI firmware.
pub(super) struct Uefi {
    /// The file with its code.
    pub(super) code: &'static str,
    /// The attribute that keeps the OS from writing the variables directly.
    pub(super) secure: &'static str,
    /// The features of the machine.
    pub(super) features: &'static str,
    variables: &'static str,
}

const AMD64: Board = Board {
    is_pc: true,
    cpu: "<cpu mode='host-model'>",
    emulated_cpu: "<cpu mode='host-model'>",
    cpu_growth: 4,
    ports: 8,
    drive_bus: "sata",
    drives: ["target='0' unit='0'", "target='0' unit='1'"],
    video: "<video><model type='vga'/></video>",
    panic: "<panic model='isa'/>",
    tpm: "tpm-crb",
    sleep: "\n  <pm><suspend-to-mem enabled='no'/><suspend-to-disk enabled='no'/></pm>",
    plain: Uefi {
        code: "/usr/share/OVMF/OVMF_CODE_4M.fd",
        secure: "",
        features: "<acpi/><apic/>",
        variables: "/usr/share/OVMF/OVMF_VARS_4M.fd",
    },
    secure: Uefi {
        code: "/usr/share/OVMF/OVMF_CODE_4M.secboot.fd",
        secure: " secure='yes'",
        features: "<acpi/><apic/><smm state='on'/>",
        variables: "/usr/share/OVMF/OVMF_VARS_4M.ms.fd",
    },
};

/// KVM on arm64 has no CPU models, and QEMU can add no CPUs. The machine has no sleep states.
const ARM64: Board = Board {
    is_pc: false,
    cpu: "<cpu mode='host-passthrough'>",
    emulated_cpu: "<cpu mode='custom'><model>neoverse-n1</model>",
    cpu_growth: 1,
    ports: 11,
    drive_bus: "scsi",
    drives: ["target='255' unit='0'", "target='254' unit='0'"],
    video: "<video><model type='virtio'/></video><input type='keyboard' bus='virtio'/><input type='tablet' bus='virtio'/>",
    panic: "<panic model='pvpanic'/>",
    tpm: "tpm-tis",
    sleep: "",
    plain: Uefi {
        code: "/usr/share/AAVMF/AAVMF_CODE.fd",
        secure: "",
        features: "<acpi/>",
        variables: "/usr/share/AAVMF/AAVMF_VARS.fd",
    },
    secure: Uefi {
        code: "/usr/share/AAVMF/AAVMF_CODE.secboot.fd",
        secure: "",
        features: "<acpi/>",
        variables: "/usr/share/AAVMF/AAVMF_VARS.ms.fd",
    },
};

impl Board {
    pub(super) fn of(architecture: Architecture) -> &'static Self {
        match architecture {
            Architecture::Amd64 => &AMD64,
            Architecture::Arm64 => &ARM64,
        }
    }

    /// The firmware of a VM.
    pub(super) fn uefi(&self, spec: &Spec) -> &Uefi {
        if spec.secure_boot { &self.secure } else { &self.plain }
    }
}

/// Whether a VM has the standard devices of revision 2.
pub(super) fn is_revised(spec: &Spec) -> bool {
    spec.hardware.revision > FIRST_REVISION
}

/// The file with the initial variables of a VM's firmware. libvirt does not write them into a volume, and the firmware
/// does not start with an empty one.
pub fn variables(spec: &Spec) -> &'static str {
    Board::of(Architecture::NATIVE).uefi(spec).variables
}

/// The size of the volume for these initial variables, in bytes. The flash memory of arm64 has a fixed size.
pub fn flash_size(variables: &[u8]) -> u64 {
    match Architecture::NATIVE {
        Architecture::Amd64 => variables.len() as u64,
        Architecture::Arm64 => 64 << 20,
    }
}
