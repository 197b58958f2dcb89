//! Tests the guard of VMs with PCI devices with a lease, and after its end. The guard has its own processes, /run and /sys,
//! so it only writes a file where it would kill. `tests/vm/watchdog.rs` has the real watchdog and QEMU.

use std::process::Command;

use anyhow::Result;
use trilith_tests::artifact::program;
use trilith_tests::command::run;

/// Renews the lease for longer than the guard waits without one: only waiting can show that the VM stays.
const SCRIPT: &str = r#"
for folder in /run /sys/class /sys/fs/cgroup; do mount -t tmpfs none $folder; done
mkdir -p /run/trilith-guard /run/trilith-keeper /run/trilith/keeper /sys/class/watchdog/watchdog0
cd /sys/class/watchdog/watchdog0; echo i6300ESB >identity; echo active >state; echo 30 >timeout
touch /run/trilith/keeper/guard
id=00000000-0000-4000-8000-000000000001
cp /bin/sh /run/qemu-system-x
/run/qemu-system-x -c 'sleep 100; true' -uuid $id &
"$0" guard &
is_killed() { find /sys/fs/cgroup -name cgroup.kill | grep --quiet $id; }
cd /run/trilith-keeper; echo "[\"$id\"]" >guarded.json
for _ in $(seq 14); do
    awk '{ printf "%.0f", $1 * 1000 }' /proc/uptime >next; mv next renewed.json; sleep 1
done
is_killed || echo runs
until is_killed; do sleep 1; done
echo killed
"#;

#[test]
fn a_guarded_vm_ends_only_without_a_lease() -> Result<()> {
    let mut command = Command::new("timeout");
    command.args([
        "--signal=KILL",
        "90",
        "unshare",
        "--net",
        "--pid",
        "--kill-child",
        "--mount-proc",
    ]);
    let printed = run(command.args(["sh", "-ec", SCRIPT]).arg(program("trilith-keeper")?))?;
    assert_eq!(printed.trim(), "runs\nkilled");
    Ok(())
}
