//! The architectures of processors that Trilith runs on, and their names in other programs.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// An architecture, by its name in Debian. All nodes and VMs of a cluster have the same one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Architecture {
    /// Processors of Intel and AMD.
    #[default]
    Amd64,
    /// Arm processors with 64 bits.
    Arm64,
}

impl Architecture {
    /// The architecture that this program is compiled for.
    pub const NATIVE: Self = if cfg!(target_arch = "aarch64") { Self::Arm64 } else { Self::Amd64 };

    /// Its name in the kernel, in compilers and in libvirt.
    pub const fn processor(self) -> &'static str {
        match self {
            Self::Amd64 => "x86_64",
            Self::Arm64 => "aarch64",
        }
    }

    /// The path of QEMU.
    pub const fn emulator(self) -> &'static str {
        match self {
            Self::Amd64 => "/usr/bin/qemu-system-x86_64",
            Self::Arm64 => "/usr/bin/qemu-system-aarch64",
        }
    }

    /// QEMU's machine type for VMs.
    pub const fn machine(self) -> &'static str {
        match self {
            Self::Amd64 => "q35",
            Self::Arm64 => "virt",
        }
    }

    /// The two paths of the boot loader on an ESP: its own, and the one that firmware starts without a boot entry.
    pub const fn loaders(self) -> [&'static str; 2] {
        match self {
            Self::Amd64 => ["EFI/systemd/systemd-bootx64.efi", "EFI/BOOT/BOOTX64.EFI"],
            Self::Arm64 => ["EFI/systemd/systemd-bootaa64.efi", "EFI/BOOT/BOOTAA64.EFI"],
        }
    }

    /// The partition types of a root and of its hash tree (UAPI group, Discoverable Partitions Specification).
    pub const fn slot_types(self) -> [&'static str; 2] {
        match self {
            Self::Amd64 => {
                ["4f68bce3-e8cd-4db1-96e7-fbcaf984b709", "2c7357ed-ebd2-46d9-aec1-23d437ec2bf5"]
            }
            Self::Arm64 => {
                ["b921b045-1df0-41c3-af44-4c6f280d3fae", "df3300ce-d69f-4c92-978c-9bfb0f38d820"]
            }
        }
    }

    /// The client architecture of UEFI's HTTP boot in DHCP (RFC 5970 and IANA's list).
    pub const fn http_boot(self) -> u16 {
        match self {
            Self::Amd64 => 16,
            Self::Arm64 => 19,
        }
    }
}

impl fmt::Display for Architecture {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        })
    }
}

impl FromStr for Architecture {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "amd64" | "x86_64" | "x86-64" => Ok(Self::Amd64),
            "arm64" | "aarch64" => Ok(Self::Arm64),
            _ => Err("write amd64 or arm64"),
        }
    }
}
