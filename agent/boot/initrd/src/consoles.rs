//! Tests the script `find-consoles` on sample files.

use std::fs;
use std::process::Command;

const SCRIPT: &str =
    include_str!("../../../../overlays/initrd/rootfs/usr/lib/trilith/find-consoles");
/// Replaces the programs that the script starts with functions that print the device and its speed.
const MOCKS: &str = r#"stty() { printf '%s ' "$3"; }; systemctl() { echo "${3#*@}"; }"#;

/// Runs the script on a machine with these types of COM1 to COM3, and this address and speed in SPCR.
#[expect(clippy::disallowed_methods, reason = "the script is the subject of the test")]
fn found(types: [u8; 3], spcr: Option<(u64, u8)>) -> Vec<String> {
    let root = tempfile::tempdir().unwrap();
    let put = |path: &str, content: &[u8]| {
        let path = root.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    };
    put("sys/class/tty/console/active", b"tty0 ttyS0\n");
    put("sys/class/tty/tty0/active", b"tty1\n");
    for (number, port) in ["0x3F8\n", "0x2F8\n", "0x3E8\n"].into_iter().enumerate() {
        let tty = format!("sys/class/tty/ttyS{number}");
        put(&format!("{tty}/type"), format!("{}\n", types[number]).as_bytes());
        put(&format!("{tty}/port"), port.as_bytes());
        put(&format!("{tty}/iomem_base"), b"0x0\n");
    }
    if let Some((address, speed)) = spcr {
        let mut table = [0; 80];
        table[44..52].copy_from_slice(&address.to_le_bytes());
        table[58] = speed;
        put("sys/firmware/acpi/tables/SPCR", &table);
    }
    let script = format!("{MOCKS}\n{SCRIPT}");
    let output = Command::new("sh").args(["-c", &script, "sh"]).arg(root.path()).output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    let files = fs::read_dir(root.path().join("run/trilith-other-consoles")).unwrap();
    assert_eq!(files.count(), text.lines().count());
    text.lines().map(|line| line.replace(".service", "")).collect()
}

#[test]
fn the_monitor_and_an_existing_com2_are_consoles() {
    assert_eq!(found([0, 0, 0], None), ["tty0"]);
    assert_eq!(found([4, 0, 4], None), ["tty0"]);
    assert_eq!(found([0, 4, 0], None), ["tty0", "115200 ttyS1"]);
}

#[test]
fn the_port_of_spcr_is_a_console_with_its_speed() {
    assert_eq!(found([4, 0, 4], Some((0x3e8, 4))), ["tty0", "19200 ttyS2"]);
    assert_eq!(found([4, 4, 0], Some((0x2f8, 6))), ["tty0", "57600 ttyS1"]);
    // The kernel's own console keeps its speed.
    assert_eq!(found([4, 0, 0], Some((0x3f8, 3))), ["tty0"]);
    assert_eq!(found([4, 0, 4], Some((0, 7))), ["tty0"]);
}
