//! Looks at the hardware and measures the disks for `trilith cluster test`.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::fcntl::OFlag;
use serde::Deserialize;
use serde_json::json;
use tokio::net::UnixStream;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use trilith_cluster::selftest::probes::{Host, WORST_OSD, Writes};
use trilith_protocol::keeper::guard;
use trilith_types::architecture::Architecture;
use trilith_types::status::values::{Osd, OsdState};

use super::admin_socket::{self, SocketError};
use crate::error::chain;

/// The agent's folder in `/var`.
const VAR: &str = "/var/lib/trilith";
/// The file that exists if `/var` is in memory.
const IN_MEMORY: &str = "/run/trilith-boot/ram";
/// The value of `RuntimeWatchdogSec=` in the image, in seconds. The driver for a BMC begins with 10.
const WATCHDOG: &str = "30";
/// The size of a write in bytes.
const BLOCK: usize = 4096;
/// The number of writes to each disk, at most.
const WRITES: usize = 31;
/// The time after which no further write begins.
const ENOUGH: Duration = Duration::from_secs(3);
/// The time after which a write to `/var` counts as hung.
const HUNG: Duration = Duration::from_secs(15);
/// The pause in which an OSD removes the object of a write.
const REST: Duration = Duration::from_millis(20);

/// The answer of an OSD to `bench`.
#[derive(Deserialize)]
struct Bench {
    elapsed_sec: f64,
}

/// Describes the node. `kvm` is the result of the agent's own test, and `known` has the OSDs in its status.
pub(crate) async fn host(kvm: Option<bool>, known: &[Osd]) -> Host {
    let (osds, osds_down) = osds(known, admin_socket::FOLDER).await;
    let var = if Path::new(IN_MEMORY).exists() { None } else { Some(var(VAR.into()).await) };
    let clock = trilith_clock::published().unwrap_or_default();
    let functions = |card: &PathBuf| read(&card.join("device/sriov_numvfs")).trim().parse::<u32>();
    Host {
        is_container: Path::new("/run/systemd/container").exists(),
        has_bios: Architecture::NATIVE == Architecture::Amd64,
        kvm,
        has_iommu: !list("/sys/kernel/iommu_groups").is_empty(),
        has_functions: list("/sys/class/net").iter().any(|it| functions(it).is_ok_and(|n| n > 0)),
        has_watchdog: has_watchdog(Path::new("/sys")),
        is_clock_confirmed: clock.is_confirmed,
        clock: clock.fault,
        are_time_servers_silent: clock.are_servers_silent(),
        var,
        osds,
        osds_down,
        osd_disks: known.iter().map(|it| &it.disk).collect::<BTreeSet<_>>().len(),
    }
}

/// Whether a hardware watchdog runs. The driver for that of a BMC has no folder in the class `watchdog`, but its parameter
/// shows the timeout that systemd sets when it starts the timer.
fn has_watchdog(sys: &Path) -> bool {
    let first = |name: &str| read(&sys.join("class/watchdog/watchdog0").join(name));
    guard::is_real(&first("identity"), &first("state"), &first("timeout"))
        || read(&sys.join("module/ipmi_watchdog/parameters/timeout")).trim() == WATCHDOG
}

/// The OSDs that run, and those that are down. One whose rule was removed runs on, and has only its socket in `folder`.
async fn osds(known: &[Osd], folder: &str) -> (BTreeSet<u32>, BTreeSet<u32>) {
    let numbers = |is_active: bool| -> BTreeSet<u32> {
        let all = known.iter().filter(|it| (it.state == Some(OsdState::Active)) == is_active);
        all.map(|it| it.number).collect()
    };
    let (mut running, down) = (numbers(true), numbers(false));
    for socket in list(folder) {
        // The socket of a removed OSD may be left.
        if let Some(number) = number_of(&socket).filter(|it| !down.contains(it))
            && UnixStream::connect(&socket).await.is_ok()
        {
            running.insert(number);
        }
    }
    (running, down)
}

fn number_of(socket: &Path) -> Option<u32> {
    socket.file_name()?.to_str()?.strip_prefix("ceph-osd.")?.strip_suffix(".asok")?.parse().ok()
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

fn list(folder: &str) -> Vec<PathBuf> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// Measures a folder in another thread, so that a disk that hangs does not stop the agent.
async fn var(folder: PathBuf) -> Writes {
    let Ok(ended) = timeout(HUNG, spawn_blocking(move || append(&folder))).await else {
        return Writes { times: vec![micros(HUNG)], error: None };
    };
    match ended.unwrap_or_else(|error| Err(io::Error::other(error))) {
        Ok(times) => Writes { times, error: None },
        Err(error) => Writes { times: Vec::new(), error: Some(error.to_string()) },
    }
}

/// Appends to a file as a log of transactions does. The file has no name, so it also disappears if the agent is killed.
fn append(folder: &Path) -> io::Result<Vec<u64>> {
    let file = File::options().write(true).custom_flags(OFlag::O_TMPFILE.bits()).open(folder)?;
    let (begin, mut times) = (Instant::now(), Vec::new());
    while times.len() < WRITES && begin.elapsed() < ENOUGH {
        let start = Instant::now();
        file.write_all_at(&[0x5a; BLOCK], (times.len() * BLOCK) as u64)?;
        file.sync_data()?;
        times.push(micros(start.elapsed()));
    }
    Ok(times)
}

/// Lets an OSD write single blocks to its own store. It times each until the commit, and removes the object itself.
pub(crate) async fn osd(number: u32) -> Writes {
    let socket = Path::new(admin_socket::FOLDER).join(format!("ceph-osd.{number}.asok"));
    let command = json!({ "prefix": "bench", "count": BLOCK, "size": BLOCK, "format": "json" });
    let (begin, mut writes) = (Instant::now(), Writes::default());
    while writes.times.len() < WRITES && begin.elapsed() < ENOUGH && writes.error.is_none() {
        match admin_socket::send(&socket, &command).await.map(|answer| elapsed(&answer)) {
            Ok(Ok(time)) => writes.times.push(time),
            Ok(Err(answer)) => writes.error = Some(format!("the OSD answers: {answer}")),
            Err(SocketError::Slow { .. }) => writes.times.push(WORST_OSD),
            Err(error @ SocketError::Talk { .. }) => writes.error = Some(chain(&error).to_string()),
        }
        sleep(REST).await;
    }
    writes
}

/// The microseconds in an answer to `bench`, or else the beginning of its text.
fn elapsed(answer: &[u8]) -> Result<u64, String> {
    let bench = serde_json::from_slice::<Bench>(answer).ok();
    let time = bench.and_then(|it| Duration::try_from_secs_f64(it.elapsed_sec).ok());
    time.map(micros).ok_or_else(|| String::from_utf8_lossy(answer).chars().take(200).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn writes_leave_no_file_and_report_their_error() {
        let folder = tempfile::tempdir().unwrap();
        let writes = var(folder.path().to_owned()).await;
        assert!(!writes.times.is_empty() && writes.error.is_none(), "{writes:?}");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
        assert!(var(folder.path().join("missing")).await.error.is_some());
    }

    #[tokio::test]
    async fn an_osd_is_down_without_a_socket_and_a_stale_socket_is_no_osd() {
        let folder = tempfile::tempdir().unwrap();
        let bind = |number: u32| {
            let path = folder.path().join(format!("ceph-osd.{number}.asok"));
            tokio::net::UnixListener::bind(path).unwrap()
        };
        let _listening = [0, 2, 3].map(bind);
        fs::write(folder.path().join("ceph-osd.4.asok"), "").unwrap();
        let known = [(0, Some(OsdState::Active)), (1, None), (2, Some(OsdState::Booting))]
            .map(|(number, state)| Osd { number, disk: "sda".into(), serial: None, state });
        let found = osds(&known, folder.path().to_str().unwrap()).await;
        assert_eq!(found, (BTreeSet::from([0, 3]), BTreeSet::from([1, 2])));
    }

    #[test]
    fn the_watchdog_of_a_chipset_or_a_bmc_counts_once_it_runs() {
        let (chipset, bmc) = ("class/watchdog/watchdog0", "module/ipmi_watchdog/parameters");
        for (folder, state, seconds, runs) in [
            (chipset, "active\n", "30\n", true),
            (chipset, "inactive\n", "30\n", false),
            (bmc, "", "30\n", true),
            (bmc, "", "10\n", false),
        ] {
            let sys = tempfile::tempdir().unwrap();
            let path = sys.path().join(folder);
            fs::create_dir_all(&path).unwrap();
            fs::write(path.join("state"), state).unwrap();
            fs::write(path.join("timeout"), seconds).unwrap();
            assert_eq!(has_watchdog(sys.path()), runs, "{folder} {state} {seconds}");
        }
    }

    #[test]
    fn the_time_of_an_osd_is_read_in_microseconds() {
        assert_eq!(elapsed(br#"{"bytes_written": 4096, "elapsed_sec": 0.25}"#), Ok(250_000));
        assert_eq!(elapsed(b"ERROR: (22)"), Err("ERROR: (22)".to_owned()));
    }
}
