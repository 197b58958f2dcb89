//! Shuts VMs down without libvirtd, through the monitor socket of each QEMU (QEMU Machine Protocol, QMP).
//!
//! libvirt's state files name the processes and their sockets. libvirt starts QEMU with `-no-shutdown`, so the process stays
//! after its guest is off, until a client ends it.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};
use trilith_node::vms::orders::AGAIN;

use super::progress::Progress;
use super::{PERIOD, pause};

/// The folder with libvirt's state file of each running VM.
const STATES: &str = "run/libvirt/qemu";

/// The QEMU of a VM.
pub(super) struct Qemu {
    pub(super) uuid: String,
    pub(super) name: String,
    monitor: PathBuf,
}

/// The request to shut a VM down. A thread repeats it as long as this value exists.
pub(super) struct Request {
    is_cut: Arc<AtomicBool>,
}

/// A connection to QEMU. Its calls wait while the VM is frozen.
struct Monitor(BufReader<UnixStream>);

/// The name of the program of a process, in the system below `root`; `None`: it has ended.
pub(super) fn program(root: &Path, pid: i32) -> Option<String> {
    Some(fs::read_to_string(root.join(format!("proc/{pid}/comm"))).ok()?.trim().to_owned())
}

/// The QEMUs that libvirt has started in the system below `root`, and that still have a process.
pub(super) fn running(root: &Path) -> Vec<Qemu> {
    let read = |file: fs::DirEntry| {
        let text = fs::read_to_string(file.path()).ok()?;
        let document = roxmltree::Document::parse(&text).ok()?;
        let state = document.root_element();
        program(root, state.attribute("pid")?.parse().ok()?).filter(|it| it.starts_with("qemu"))?;
        let part = |name: &str| state.children().find(|it| it.has_tag_name(name));
        let field = |name: &str| {
            Some(part("domain")?.children().find(|it| it.has_tag_name(name))?.text()?.to_owned())
        };
        let monitor = part("monitor")?.attribute("path")?.into();
        Some(Qemu { uuid: field("uuid")?, name: field("name")?, monitor })
    };
    fs::read_dir(root.join(STATES)).into_iter().flatten().flatten().filter_map(read).collect()
}

impl Qemu {
    /// Begins to ask the guest, and ends QEMU once the guest is off.
    pub(super) fn shut_down(self, progress: Arc<Progress>) -> Result<Request> {
        let is_cut = Arc::new(AtomicBool::new(false));
        let request = Request { is_cut: Arc::clone(&is_cut) };
        let work = move || self.keep_trying(&progress, &is_cut);
        thread::Builder::new().spawn(work).context("cannot start a thread for a VM")?;
        Ok(request)
    }

    /// Connects again after each failure, until the [`Request`] is dropped.
    fn keep_trying(&self, progress: &Progress, is_cut: &Arc<AtomicBool>) {
        let mut last = String::new();
        while Arc::strong_count(is_cut) > 1
            && let Err(error) = self.keep_asking(progress, is_cut)
        {
            if error.to_string() != last {
                last = error.to_string();
                eprintln!("cannot ask {} to shut down, trying again: {last}", self.name);
            }
            pause(PERIOD);
        }
    }

    /// Presses the power button again and again, because a guest that is booting does not react. A paused VM stays paused: it
    /// may run on another node.
    fn keep_asking(&self, progress: &Progress, is_cut: &AtomicBool) -> Result<()> {
        let mut monitor = Monitor(BufReader::new(UnixStream::connect(&self.monitor)?));
        monitor.execute("qmp_capabilities")?;
        let mut next_press = Instant::now();
        while !is_cut.load(Relaxed) {
            match monitor.execute("query-status")?["status"].as_str() {
                Some("shutdown") => break,
                Some("suspended") => _ = monitor.execute("system_wakeup")?,
                Some("running") if Instant::now() >= next_press => {
                    monitor.execute("system_powerdown")?;
                    progress.delivered.get_or_init(Instant::now);
                    progress.count_writes(monitor.writes()?, Instant::now());
                    next_press = Instant::now() + Duration::from_secs(AGAIN);
                }
                _ => {}
            }
            pause(PERIOD);
        }
        // QEMU flushes its disks, and may close the connection without an answer.
        let _answer = monitor.execute("quit");
        Ok(())
    }
}

impl Request {
    /// Ends QEMU although its guest still runs.
    pub(super) fn switch_off(&self) {
        self.is_cut.store(true, Relaxed);
    }
}

impl Monitor {
    /// The number of write requests to all disks.
    fn writes(&mut self) -> Result<u64> {
        let answer = self.execute("query-blockstats")?;
        let disks = answer.as_array().into_iter().flatten();
        Ok(disks.filter_map(|disk| disk["stats"]["wr_operations"].as_u64()).sum())
    }

    /// Runs a command, and returns its result. QEMU's greeting and its events are skipped.
    fn execute(&mut self, command: &str) -> Result<Value> {
        self.0.get_mut().write_all(format!("{}\n", json!({"execute": command})).as_bytes())?;
        loop {
            let mut line = String::new();
            ensure!(self.0.read_line(&mut line)? > 0, "QEMU has closed the connection");
            let message: Value = serde_json::from_str(&line)?;
            if let Some(error) = message.get("error") {
                bail!("QEMU refuses {command}: {}", error["desc"]);
            }
            if let Some(result) = message.get("return") {
                return Ok(result.clone());
            }
        }
    }
}
