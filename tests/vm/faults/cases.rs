//! All faults of the matrix: how each is created, and on which release the node must end.

use super::bench::Start;

/// A row of the matrix.
pub(crate) struct Case {
    pub(crate) name: &'static str,
    pub(crate) start: Start,
    pub(crate) fault: Fault,
    /// The release on which the node must end.
    pub(crate) ends: Ends,
    /// Text that the recorded reason for the failure must contain; empty for any reason.
    pub(crate) why: &'static str,
    /// Text that must appear on the console, as proof that the fault occurred.
    pub(crate) shows: &'static str,
}

/// The fault of a row.
pub(crate) enum Fault {
    /// No fault.
    None,
    /// A fault in the file of the new UKI.
    File(File),
    /// A fault in the behaviour of the new UKI, which is otherwise unchanged and correctly signed.
    System(System),
    /// A fault in the new release's slot, created by a script with the variables `$data` and `$tree`.
    Slot(&'static str),
    /// A fault on the node before the upgrade request, created by the script. The updater must refuse the request with
    /// this text.
    Refused(&'static str, &'static str),
    /// A power cut during the upgrade.
    Cut(Cut),
    /// A wrong clock at the first boot of the new release.
    Clock(&'static str),
}

/// A fault in the UKI's file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum File {
    Unsigned,
    Stranger,
    Truncated,
    Missing,
}

/// A UKI with a fault in its behaviour.
pub(crate) struct System {
    /// Additional kernel arguments.
    pub(crate) arguments: &'static str,
    /// Replaces the kernel argument with this prefix by another one.
    pub(crate) instead: Option<(&'static str, &'static str)>,
    /// A script that runs in the initrd once root and /var are mounted; empty for none.
    pub(crate) script: &'static str,
    /// The number of boot tries. It is 1 for faults that take minutes to detect.
    pub(crate) tries: u32,
}

/// The moment of a power cut.
pub(crate) struct Cut {
    /// Whether the release shall also be activated, or only staged.
    pub(crate) activate: bool,
    pub(crate) when: When,
    /// The number of MiB written to the disk after that moment before the power cut.
    pub(crate) more: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum When {
    /// The upgrade request exists.
    Requested,
    /// The updater or the health check has logged this text.
    Says(&'static str),
    /// The release is staged.
    Staged,
    /// The VM has restarted and prints this text on its console.
    Restarted(&'static str),
    /// The release has passed its health check.
    Proven,
}

/// The release on which a node ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ends {
    Old,
    New,
    /// The old release with Secure Boot. Without it the change is not a fault, and the node ends on the new release.
    OldIfSigned,
    /// Either release: the new one has no fault, and the node works with both.
    Either,
}

impl Ends {
    /// Whether the node may end on this release.
    pub(crate) fn allows(self, new: bool, secure_boot: bool) -> bool {
        match self {
            Self::Old => !new,
            Self::New => new,
            Self::OldIfSigned => new != secure_boot,
            Self::Either => true,
        }
    }
}

/// The default time limit of the health check in seconds.
pub(crate) const LIMIT: u64 = 900;
/// The limit for releases that cannot pass.
const SHORT_LIMIT: u64 = 150;
/// The limit with a wrong clock, with which a try may fail: in 2038 all certificates have expired, and libvirt does not
/// start.
const CLOCK_LIMIT: u64 = 300;
/// The limit for a coordinator, whose services need this long to start.
const FORMED_LIMIT: u64 = 420;

impl Case {
    /// The time limit of the health check for this case, in seconds.
    pub(crate) fn limit(&self) -> u64 {
        match (&self.fault, self.start) {
            (Fault::System(_) | Fault::Slot(_), Start::Formed) => FORMED_LIMIT,
            (Fault::System(_) | Fault::Slot(_), _) => SHORT_LIMIT,
            (Fault::Clock(_), _) => CLOCK_LIMIT,
            _ => LIMIT,
        }
    }
}

fn case(name: &'static str, fault: Fault, ends: Ends) -> Case {
    Case { name, start: Start::Staged, fault, ends, why: "", shows: "" }
}

/// A fault that is detected quickly, so all boot tries are used.
fn quick(arguments: &'static str, script: &'static str) -> Fault {
    Fault::System(System { arguments, instead: None, script, tries: 3 })
}

/// A fault that is only detected at the time limit, so a single boot try is used.
fn slow(arguments: &'static str, script: &'static str) -> Fault {
    Fault::System(System { arguments, instead: None, script, tries: 1 })
}

fn cut(name: &'static str, when: When, ends: Ends) -> Case {
    let before = matches!(when, When::Staged) || name.starts_with("cut: fetch");
    let start = if ends == Ends::Old { Start::Plain } else { Start::Staged };
    Case { start, ..case(name, Fault::Cut(Cut { activate: !before, when, more: 0 }), ends) }
}

fn after(mib: u64, mut case: Case) -> Case {
    if let Fault::Cut(cut) = &mut case.fault {
        cut.more = mib;
    }
    case
}

fn saying(why: &'static str, case: Case) -> Case {
    Case { why, ..case }
}

fn showing(shows: &'static str, case: Case) -> Case {
    Case { shows, ..case }
}

fn from(start: Start, case: Case) -> Case {
    Case { start, ..case }
}

/// All cases, in the order of an upgrade.
pub(crate) fn cases() -> Vec<Case> {
    let mut all = vec![
        case("no fault", Fault::None, Ends::New),
        from(Start::Formed, case("no fault: all quorums", Fault::None, Ends::New)),
    ];
    all.extend(node());
    all.extend(system());
    all.extend(services());
    all.extend(cuts());
    all
}

/// Faults of the node: no free space.
fn node() -> Vec<Case> {
    vec![
        from(Start::Plain, case("ESP full", Fault::Refused(FILL_ESP, "are free"), Ends::Old)),
        // The release is staged already, but the updater cannot store its metadata.
        case("/var full", Fault::Refused(FILL_VAR, "No space left"), Ends::Old),
        from(
            Start::Plain,
            case("/var: no room", Fault::Refused(CROWD_VAR, "make room"), Ends::Old),
        ),
    ]
}

/// Faults that stop the boot of the new release.
fn system() -> Vec<Case> {
    let nowhere = ("roothash=", NO_ROOT);
    let no_root = System { arguments: "", instead: Some(nowhere), script: "", tries: 1 };
    let file = |name, file, ends| saying(NO_REPORT, case(name, Fault::File(file), ends));
    let silent = |shows, case| saying(NO_REPORT, showing(shows, case));
    vec![
        file("UKI unsigned", File::Unsigned, Ends::OldIfSigned),
        file("UKI signed by a stranger", File::Stranger, Ends::OldIfSigned),
        file("UKI truncated", File::Truncated, Ends::Old),
        saying("no longer", case("UKI missing", Fault::File(File::Missing), Ends::Old)),
        silent(
            "Kernel panic",
            case("kernel panics", quick("rdinit=/none init=/none", ""), Ends::Old),
        ),
        silent(
            "this boot has failed",
            case("initrd finds no root", Fault::System(no_root), Ends::Old),
        ),
        silent("+ sleep", case("initrd hangs", slow("", "sleep infinity"), Ends::Old)),
        silent("is corrupted", case("verity: hash tree", Fault::Slot(SPOIL_TREE), Ends::Old)),
        silent("is corrupted", case("verity: a block", Fault::Slot(SPOIL_BLOCK), Ends::Old)),
        // After the crash PID 1 prints nothing on this console, so no reason is expected: the health check may or may
        // not have recorded one before.
        showing("Started fault.service", case("PID 1 crashes", quick("", CRASH), Ends::Old)),
        saying("boot:", case("unit hangs", slow("", HANG), Ends::Old)),
        case("clock at 1970", Fault::Clock("1970-01-01T00:00:00"), Ends::Either),
        case("clock at 2038", Fault::Clock("2038-01-19T03:14:00"), Ends::Either),
    ]
}

/// Faults after which the new release boots, but parts of the node do not work.
fn services() -> Vec<Case> {
    let formed = |case| from(Start::Formed, case);
    let no_driver = slow("module_blacklist=virtio_net", "");
    vec![
        saying("agent", case("agent missing", slow("", NO_AGENT), Ends::Old)),
        saying("agent", case("agent crashes", slow("", AGENT_CRASHES), Ends::Old)),
        saying("agent", case("agent hangs", slow("", AGENT_HANGS), Ends::Old)),
        saying("network", case("network: no driver", no_driver, Ends::Old)),
        saying("network", case("network: wrong NIC", slow("", OTHER_NIC), Ends::Old)),
        saying("libvirt", case("libvirt does not start", slow("", NO_LIBVIRT), Ends::Old)),
        saying("zookeeper", formed(case("quorum not rejoined", slow("", NO_ZOOKEEPER), Ends::Old))),
        saying("osds", formed(case("OSD does not start", slow("", NO_OSD), Ends::Old))),
    ]
}

/// Power cuts. The updater names each step when it begins.
fn cuts() -> Vec<Case> {
    use When::{Proven, Requested, Restarted, Says, Staged};
    vec![
        after(1, cut("cut: fetch begins", Requested, Ends::Old)),
        after(700, cut("cut: fetch half done", Requested, Ends::Old)),
        cut("cut: fetched slot is read", Says("verify slot"), Ends::Old),
        cut("cut: slot is named", Says("label slot"), Ends::Old),
        cut("cut: system is fetched", Says("stage the UKI"), Ends::Old),
        after(40, cut("cut: system half staged", Says("copy the UKI"), Ends::Old)),
        cut("cut: staged", Staged, Ends::Old),
        cut("cut: state is recorded", Says("record what works"), Ends::Either),
        cut("cut: activation", Says("activate"), Ends::Either),
        after(40, cut("cut: half activated", Says("activate"), Ends::Either)),
        cut("cut: about to reboot", Says("reboot"), Ends::New),
        cut("cut: boot loader", Restarted("BdsDxe: starting Boot"), Ends::New),
        cut("cut: initrd", Restarted("Running in initrd"), Ends::New),
        cut("cut: on trial", Restarted("trilithd: network converged"), Ends::New),
        cut("cut: blessed", Proven, Ends::New),
    ]
}

/// The recorded reason if no boot of the release reached the health check.
const NO_REPORT: &str = "no boot reported a reason";

/// The root hash of a root that does not exist.
const NO_ROOT: &str = "roothash=0000000000000000000000000000000000000000000000000000000000000000";

/// Fills the ESP except for a few MiB.
const FILL_ESP: &str = r"set -e
    free=$(df --output=avail --block-size=1M /run/test-esp | tail -n 1)
    dd if=/dev/zero of=/run/test-esp/fill bs=1M count=$((free - 8)) status=none";

/// Leaves less free space in /var than a UKI needs.
const CROWD_VAR: &str = r"set -e
    free=$(($(stat -f -c '%a*%S' /var)))
    fallocate -l $((free - (32 << 20))) /var/fill";

/// Fills /var completely, including the blocks reserved for root. The journal leaves first, or it would make room.
const FILL_VAR: &str = r#"journalctl --relinquish-var
    size=$(($(stat -f -c '%f*%S' /var))) number=0
    while [ "$size" -gt 2048 ]; do
        fallocate -l "$size" "/var/fill.$number" 2> /dev/null || size=$((size / 2))
        number=$((number + 1))
    done"#;

/// Overwrites the block after the superblock, which is the top of the hash tree.
const SPOIL_TREE: &str =
    "dd if=/dev/urandom of=$tree bs=4096 seek=1 count=1 conv=notrunc,fsync status=none";
/// Overwrites the root's first block, which contains its superblock.
const SPOIL_BLOCK: &str =
    "dd if=/dev/urandom of=$data bs=4096 count=1 conv=notrunc,fsync status=none";

/// Replaces or removes the agent's program with an overlay, because the root itself is read-only. `$what` writes the
/// replacement to the overlay's folder.
macro_rules! in_place_of_the_agent {
    ($what:literal) => {
        concat!(
            "mkdir -p /run/fault/upper /run/fault/work\n",
            $what,
            "\nmount -t overlay fault /sysroot/usr/bin -o ",
            "lowerdir=/sysroot/usr/bin,upperdir=/run/fault/upper,workdir=/run/fault/work"
        )
    };
}

const NO_AGENT: &str = in_place_of_the_agent!("mknod /run/fault/upper/trilithd c 0 0");
const AGENT_CRASHES: &str = in_place_of_the_agent!(
    "printf '#!/bin/sh\\nkill -SEGV $$\\n' > /run/fault/upper/trilithd
    chmod 755 /run/fault/upper/trilithd"
);
/// The agent reports that it is ready, and then hangs.
const AGENT_HANGS: &str = in_place_of_the_agent!(
    "printf '#!/bin/sh\\nexec systemd-notify --ready --exec \";\" sleep infinity\\n' > /run/fault/upper/trilithd
    chmod 755 /run/fault/upper/trilithd"
);

/// Provides a bundle of the same cluster with a NIC that the VM does not have, at the first path where the agent looks
/// for a bundle.
const OTHER_NIC: &str = "mkdir -m 0711 -p /run/trilith
    cp /usr/lib/trilith/fault.yaml /run/trilith/bundle.yaml
    chmod 600 /run/trilith/bundle.yaml";

const NO_LIBVIRT: &str = "mkdir -p /run/systemd/system
    ln -s /dev/null /run/systemd/system/libvirtd.service";
const NO_ZOOKEEPER: &str = "mkdir -p /run/systemd/system
    ln -s /dev/null /run/systemd/system/zookeeper.service";
/// Changes the template of all OSD units, because the number of this node's OSD is not known here.
const NO_OSD: &str = "mkdir -p /run/systemd/system/ceph-osd@.service.d
    printf '[Service]\\nExecStart=\\nExecStart=/bin/false\\n' > /run/systemd/system/ceph-osd@.service.d/fault.conf";

/// Crashes PID 1 during the boot with a signal that it cannot ignore.
const CRASH: &str = "mkdir -p /run/systemd/system/multi-user.target.wants
    printf '[Service]\\nExecStart=/bin/sh -c \"kill -SEGV 1\"\\n' > /run/systemd/system/fault.service
    ln -s ../fault.service /run/systemd/system/multi-user.target.wants/fault.service";

/// A unit that never completes its start, so the boot never completes.
const HANG: &str = "mkdir -p /run/systemd/system/multi-user.target.wants
    printf '[Unit]\\nBefore=multi-user.target\\n[Service]\\nType=oneshot\\nTimeoutStartSec=infinity\\nExecStart=sleep infinity\\n' \\
        > /run/systemd/system/fault.service
    ln -s ../fault.service /run/systemd/system/multi-user.target.wants/fault.service";
