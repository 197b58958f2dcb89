//! The VMs of the campaign, which write to their disks all the time, and what their consoles confirm.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use trilith_tests::api::{COUNTER, add_image, trilith};
use trilith_tests::command::output;
use trilith_tests::journal::{self, Record};
use trilith_tests::lab::Lab;
use trilith_types::vms::volumes;

use super::records::Rooms;
use crate::vms::vms;

/// The number of VMs. They are called `w1`, `w2` and so on.
pub(super) const COUNT: usize = 4;
/// The time after which a silent console is opened again: its node may be gone.
const SILENT: Duration = Duration::from_secs(6);
/// The pause before that.
const AGAIN: Duration = Duration::from_secs(1);

/// The records that each VM has printed while its console was open, by its name.
#[derive(Default)]
pub(super) struct Guests(Mutex<BTreeMap<String, Vec<Record>>>);

impl Guests {
    /// Creates one VM on each node. The smallest node has room for two; they use almost none of their memory.
    pub(super) fn create(lab: &Lab, rooms: &Rooms) -> Result<Self> {
        add_image(lab, "journal", &journal::disk()?)?;
        let memory = rooms.values().min().context("there is no node")? * 9 / 20;
        let like =
            COUNTER.replace("counter", "journal").replace("16MiB", &format!("{}MiB", memory >> 20));
        trilith(lab, &format!("vm create w{{1..{COUNT}}} {like} --disk 64MiB --spread"))?;
        Ok(Self::default())
    }

    fn with<T>(&self, name: &str, work: impl FnOnce(&mut Vec<Record>) -> T) -> T {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        work(all.entry(name.to_owned()).or_default())
    }

    /// The last record that a VM has printed.
    pub(super) fn last(&self, name: &str) -> Record {
        self.with(name, |records| records.last().copied().unwrap_or_default())
    }

    /// Reads the console of a VM until `done` is set.
    pub(super) fn follow(&self, lab: &Lab, name: &str, done: &AtomicBool) -> Result<()> {
        let goes_on = || !done.load(Ordering::Relaxed);
        while goes_on() {
            let mut command = lab.cluster().operate(&["vm", "console", name])?;
            command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
            let mut console = lab.inside(|| Ok(command.spawn()?))?;
            let lines = BufReader::new(console.stdout.take().context("it has no output")?).lines();
            let (sender, received) = channel();
            thread::spawn(move || lines.map_while(Result::ok).try_for_each(|it| sender.send(it)));
            while goes_on()
                && let Ok(line) = received.recv_timeout(SILENT)
            {
                self.with(name, |records| records.extend(Record::parse(&line)));
            }
            console.kill()?;
            console.wait()?;
            // While the VM is down, the command fails at once. Without a pause, repeating it would take a whole CPU.
            thread::sleep(AGAIN);
        }
        Ok(())
    }

    /// Stops the VMs, and checks their disks.
    pub(super) fn check(&self, lab: &Lab) -> Result<()> {
        trilith(lab, &format!("vm stop --now w{{1..{COUNT}}}"))?;
        for vm in vms(lab)? {
            let volume = format!("machines/{}", volumes::disk(&vm.id, 0));
            let disk = output(lab.node("n1")?.command("rbd")?.args(["export", &volume, "-"]))?;
            ensure!(disk.status.success(), "{}", String::from_utf8_lossy(&disk.stderr));
            let printed = self.with(vm.name.as_str(), |records| records.clone());
            let Record { boot, count } =
                journal::check(&disk.stdout, &printed).with_context(|| vm.name.to_string())?;
            println!(
                "{}: {count} writes in {boot} boots, {} seen on its console",
                vm.name,
                printed.len()
            );
        }
        Ok(())
    }
}
