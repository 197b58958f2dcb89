//! Tables of valid and invalid values for each type.

use std::fmt::Debug;

use serde::de::DeserializeOwned;

use super::*;
use crate::yaml;

/// Checks that YAML texts are accepted or refused.
fn table<T: DeserializeOwned + Debug>(good: &[&str], bad: &[&str]) {
    for text in good {
        let read = yaml::from_str::<T>(text);
        assert!(read.is_ok(), "{text} was refused: {read:?}");
    }
    for text in bad {
        let read = yaml::from_str::<T>(text);
        assert!(read.is_err(), "{text} was accepted: {read:?}");
    }
}

#[test]
fn names_and_numbers_of_interfaces_are_checked() {
    table::<IfName>(
        &["eth0", "enp3s0f0", "bond0.100", "a", "abcdefghijklmno"],
        &["''", "abcdefghijklmnop", "a/b", "'a b'", "'a:b'", ".", ".."],
    );
    table::<MacAddr>(
        &["52:54:00:12:34:56", "52-54-00-12-34-56", "AA:bb:cc:dd:ee:ff", "3cec.ef12.3450"],
        &[
            "''",
            "52:54:00:12:34",
            "52:54:00:12:34:56:78",
            "5:54:00:12:34:56",
            "gg:54:00:12:34:56",
            "'+2:54:00:12:34:56'",
            "3cecef.12.3450",
        ],
    );
    table::<VlanId>(&["1", "4094"], &["0", "4095", "-1", "x"]);
    table::<Mtu>(&["1280", "1500", "65535"], &["1279", "65536"]);
    table::<PciPath>(
        &["'0000:03:00.1'", "10de:ff:1f.7", "'03:00.0'"],
        &["'3:00.0'", "'0000:03:00.8'", "'0000:03:00:1'", "'0000:G3:00.1'", "'0000.03.00.1'"],
    );
    table::<VmDevice>(
        &["'41:00.0'", "'0000:41:00.0'", "'0A12:0001'", "1-2", "1-2.3.4"],
        &["'403:6001'", "'0000:41'", "1-0", "1-2.", "01-2", "1-2/..", "'1-2:1.0'", "usb1"],
    );
    table::<DriverName>(&["ixgbe", "virtio_net"], &["''", "'a b'", "a/b"]);
}

#[test]
fn hosts_and_urls_are_checked() {
    table::<NodeName>(&["a", "hv-1", "n1"], &["''", "A", "-a", "a-", "a_b", "a.b"]);
    table::<DomainName>(&["lab", "a.b-c.d", "A.b."], &["''", ".", "a..", ".a", "a..b", "a_b"]);
    table::<Host>(
        &["10.0.0.1", "'fd00::1'", "ntp.example.net", "https://10.0.0.1/login"],
        &["10.0.0.256", "''", "a b", "10.0.0", "https://10.0.0.1:8443", "ftp://10.0.0.1"],
    );
    table::<Endpoint>(
        &["a:1", "10.0.0.1:514", "'[fd00::1]:514'"],
        &["a", "a:0", "a:65536", "'fd00::1:514'", "'[fd00::1]'", "'[fd00::1]x514'"],
    );
    table::<HttpUrl>(
        &["https://a.b/c", "http://10.0.0.1:8080", "https://[fd00::1]/x?y=z"],
        &[
            "a.b",
            "ftp://a",
            "https://",
            "https://me@a",
            "https://a b",
            "https://a/#x",
            "https://a:b/",
        ],
    );
}

#[test]
fn hardware_ids_are_checked() {
    table::<HardwareUuid>(
        &["4c4c4544-0035-5a10-8051-b9c04f4d3232", "4C4C4544-0035-5A10-8051-B9C04F4D3232"],
        &["''", "4c4c4544", "4c4c4544-0035-5a10-8051-b9c04f4d323"],
    );
    table::<HardwareSerial>(&["X1", "'A B'"], &["''", "' X'", "'X '"]);
    table::<DiskId>(&["nvme-eui.0025385b71b0a1b2"], &["''", "/dev/sda", "'a b'"]);
    table::<Wwn>(
        &["'0x5000c500a1b2c3d4'", "'0xABC1'", "eui.0025385b71b0a1c2", "5000c500a1b2c3d4"],
        &["''", "WD-1234", "0025385b71b0a1c2", "5000c500a1b2c3d"],
    );
}

#[test]
fn names_of_the_kernel_differ_from_serial_numbers() {
    for name in ["/dev/sda", "sda", "sdab", "vdb", "xvda", "nvme0n1", "/dev/disk/by-path/pci-0"] {
        assert!(is_device_name(name), "{name}");
    }
    for name in ["", "SDA", "sd", "sdabcd", "sda1X", "vd-1", "nvme-eui.0025", "nvme0", "ata-sda"] {
        assert!(!is_device_name(name), "{name}");
    }
}

#[test]
fn numbers_with_units_are_checked() {
    table::<Period>(
        &["0s", "30s", "500ms", "2h", "365d", "1.5s", "1 s", "10 minutes"],
        &["30", "s", "-1s", "1w", "366d", "1.s", ".5s", "0.1ms", "1M"],
    );
    table::<ByteSize>(
        &["0B", "8GiB", "900GB", "1TiB", "8gib", "8Gi", "1.5GiB", "0.512TB"],
        &["8", "8G", "99999999TiB", "1.920GB", "'1,92TB'", "1.2.3GB", "8 X"],
    );
    table::<DiskSize>(&["900G", "1.92 TB", "480gb"], &["900", "G", "1.920T", "9 0G"]);
    table::<TimeOfDay>(
        &["'00:00'", "'23:59'", "'1:00'"],
        &["'24:00'", "'01:60'", "'01:0'", "'+1:00'", "'0100'"],
    );
    table::<Count>(&["1", "65535"], &["0", "65536"]);
}

/// The text of a value uses the largest unit that divides it, and gives the same value again.
#[test]
fn values_with_units_survive_writing_and_reading() {
    for text in ["0ms", "1500ms", "30s", "90s", "2m", "36h", "2d"] {
        assert_eq!(yaml::from_str::<Period>(text).unwrap().to_string(), text);
    }
    for text in ["0B", "1536B", "900GB", "8GiB", "1TiB"] {
        assert_eq!(yaml::from_str::<ByteSize>(text).unwrap().to_string(), text);
    }
}

/// Messages end with the text to write instead, if there is one.
#[test]
fn messages_end_with_the_text_to_write_instead() {
    fn message<T: TryFrom<String, Error = BadValue> + Debug>(text: &str) -> String {
        T::try_from(text.to_owned()).unwrap_err().0
    }
    let size =
        |text: &str| yaml::from_str::<ByteSize>(&format!("'{text}'")).unwrap_err().to_string();
    for (message, instead) in [
        (message::<NodeName>("PVE-01"), "pve-01"),
        (message::<ClusterName>("My Lab"), "my-lab"),
        (message::<DomainName>("lab_1.example.net"), "lab-1.example.net"),
        (message::<LabelKey>("Rack 1"), "rack-1"),
        (message::<LabelValue>("r 1"), "r-1"),
        (message::<Host>("10.0.9.5/24"), "10.0.9.5"),
        (message::<Host>("https://[fd00::5]:8443/ui"), "fd00::5"),
        (message::<Wwn>("0025385b71b0a1c2"), "0x0025385b71b0a1c2 for SAS and SATA"),
        (size("8G"), "8GiB or 8GB"),
        (size("1,92TB"), "1.92TB"),
        (size("1.920GB"), "1920GB or 1.92GB"),
        (size("1.920.383GB"), "1920383GB"),
    ] {
        let advice = message.split_once(INSTEAD).map(|(_, advice)| advice);
        assert!(advice.is_some_and(|advice| advice.starts_with(instead)), "{message}");
    }
}

#[test]
fn labels_secret_names_and_keys_are_checked() {
    table::<LabelKey>(&["rack", "a.b-c_1"], &["''", "1a", "A", "'a b'"]);
    table::<LabelValue>(&["r1", "R-1/2"], &["''", "'a b'", "ä"]);
    table::<SecretName>(&["bmc", "bgp-core-1"], &["''", "Hunter2!", "1a", "a_b"]);
    table::<Asn>(&["1", "64512", "4294967294"], &["0", "23456", "65535", "4294967295"]);
    table::<SshKey>(
        &[
            "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAILM+rvN+ot98qgEN796jTiQfZfG1KaT0PtFDJ/XFSqti me@host",
        ],
        &[
            "ssh-ed25519",
            "ssh-ed25519 AAAA",
            "ssh-dss AAAAB3NzaC1kc3MAAACB",
            "-----BEGIN OPENSSH PRIVATE KEY-----",
        ],
    );
    table::<NodeId>(&["1", "65535"], &["0", "65536"]);
}
