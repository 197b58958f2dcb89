//! Watches the processes of `trilith-backup` on a node of the lab.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread::{scope, sleep};
use std::time::Duration;

use anyhow::{Result, anyhow};

/// The time between two samples.
const PERIOD: Duration = Duration::from_millis(50);

/// Does some work, and takes samples until it ends.
pub fn sample<T: Send>(
    work: impl FnOnce() -> Result<T> + Send,
    mut take: impl FnMut(),
) -> Result<T> {
    scope(|scope| {
        let work = scope.spawn(work);
        while !work.is_finished() {
            take();
            sleep(PERIOD);
        }
        work.join().map_err(|_| anyhow!("the work has panicked"))?
    })
}

/// The highest peak of resident memory among the processes, in KiB. `root`: the root file system of the node.
pub fn peak(root: &Path) -> Option<u32> {
    let of_one = |process: &PathBuf| -> Option<u32> {
        let status = fs::read_to_string(process.join("status")).ok()?;
        status.split_once("VmHWM:")?.1.split_whitespace().next()?.parse().ok()
    };
    processes(root).iter().filter_map(of_one).max()
}

/// The number of processes that are connected to Ceph. Those that only list a target are not.
pub fn connected(root: &Path) -> usize {
    processes(root).iter().filter(|it| !named(&it.join("task"), "msgr-worker-0").is_empty()).count()
}

fn processes(root: &Path) -> Vec<PathBuf> {
    named(&root.join("proc"), "trilith-backup")
}

/// The processes or threads with this name in a folder of procfs.
fn named(folder: &Path, name: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(folder).into_iter().flatten().flatten().map(|it| it.path());
    all.filter(|it| fs::read_to_string(it.join("comm")).is_ok_and(|it| it.trim() == name)).collect()
}
