//! Takes a VM through start, write, moves, snapshot, backup and restore. After each step, the guest reads from its disk the
//! mark that it has written before.

use std::time::Duration;

use anyhow::Result;
use http_body_util::Full;
use hyper::body::Bytes;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;
use trilith_cluster::backups::BackupId;
use trilith_cluster::backups::api::RestoreBackup;
use trilith_cluster::backups::jobs::JobView;
use trilith_cluster::selftest::{Check, Fault, Line, Outcome, Reason, guest};
use trilith_cluster::vms::api::{CONSOLE, ChangeVm, NodeList, ViewState, VmView};
use trilith_cluster::vms::snapshots::attached::RollBackVm;
use trilith_cluster::vms::tasks::TaskState;
use trilith_endpoints as endpoints;
use trilith_types::names::{NodeName, VmName};
use trilith_types::vms::{Firmware, Power};

use super::patience::{Subject, is_before};
use super::report::Report;
use super::services::Target;
use super::{STEP, cleanup, is_interrupted, until};
use crate::cluster::random;
use crate::remote::api::{Api, is_conflict, is_missing};

/// The time in which the guest must answer, also after its start.
const GUEST: Duration = Duration::from_mins(2);
/// The time after which a question to the guest is repeated.
const ANSWER: Duration = Duration::from_secs(5);

/// The end of a step that has not passed, with a message for people.
struct Stop(Outcome, String);

impl From<anyhow::Error> for Stop {
    fn from(error: anyhow::Error) -> Self {
        Self(Outcome::Failed(Fault::RequestFails), format!("{error:#}"))
    }
}

impl From<Reason> for Stop {
    fn from(reason: Reason) -> Self {
        Self(Outcome::NotTested(reason), String::new())
    }
}

/// The VM of this run.
struct Journey<'a> {
    api: &'a mut Api,
    report: &'a mut Report,
    /// The ID of the run.
    run: String,
    name: String,
    /// The byte on the VM's disk.
    mark: u8,
    /// Why no further step is possible.
    obstacle: Option<Reason>,
}

/// Carries out all steps, and removes the objects of this run.
pub(super) fn test(
    api: &mut Api,
    report: &mut Report,
    targets: &[Target],
    obstacle: Option<Reason>,
) -> Result<()> {
    let run = format!("{:08x}", u32::from_le_bytes(random()?));
    let obstacle = obstacle.or(is_interrupted().then_some(Reason::Interrupted));
    let name = guest::name(&run);
    let mut journey = Journey { api, report, run, name, mark: b'z', obstacle };
    journey.all(targets);
    if obstacle.is_none() {
        cleanup::finish(journey.api, journey.report, targets, Some(&journey.run));
    }
    Ok(())
}

fn line(check: Check) -> Line {
    Line::new(check, Outcome::Passed)
}

impl Journey<'_> {
    fn all(&mut self, targets: &[Target]) {
        let first = self.step(line(Check::Start), Self::start);
        self.require(first.is_some());
        self.step(line(Check::Write), Self::write);
        self.moves(first.and_then(|vm| vm.node).as_ref());
        self.step(line(Check::Snapshot), Self::snapshot);
        if targets.is_empty() {
            self.report.skip(Check::Backup, Reason::NotConfigured);
            self.report.skip(Check::Restore, Reason::NotConfigured);
        }
        for target in targets {
            let line = |check| Line { number: Some(target.number), ..line(check) };
            let saved = self.step(line(Check::Backup), |it| it.backup(target));
            let reason = target.obstacle.unwrap_or(Reason::Depends);
            self.step(line(Check::Restore), |it| it.restore(target, &saved.ok_or(reason)?));
        }
    }

    /// Leaves out all further steps unless the last one has passed.
    fn require(&mut self, has_passed: bool) {
        self.obstacle = self.obstacle.or((!has_passed).then_some(Reason::Depends));
    }

    /// Carries out a step, and adds its line.
    fn step<T>(
        &mut self,
        line: Line,
        work: impl FnOnce(&mut Self) -> Result<T, Stop>,
    ) -> Option<T> {
        let result = if let Some(reason) =
            is_interrupted().then_some(Reason::Interrupted).or(self.obstacle)
        {
            Err(reason.into())
        } else {
            self.report.step(line.check.title());
            work(self)
        };
        match &result {
            Ok(_) => self.report.add(line),
            Err(Stop(outcome, detail)) => {
                self.report.explain(Line { outcome: *outcome, ..line }, detail);
            }
        }
        result.ok()
    }

    /// Like [`until`], but a signal ends the wait.
    fn wait<T>(
        &mut self,
        limit: Duration,
        subject: Subject<'_>,
        mut ask: impl FnMut(&mut Api) -> Result<Option<T>>,
    ) -> Result<Option<T>, Stop> {
        let found = until(self.api, limit, subject, |api| {
            if is_interrupted() { Ok(Some(None)) } else { Ok(ask(api)?.map(Some)) }
        })?;
        found.map(|it| it.ok_or_else(|| Stop::from(Reason::Interrupted))).transpose()
    }

    /// Waits for a state of a VM. A node learns of a new VM a moment later.
    fn reach(&mut self, name: &str, is_reached: impl Fn(&VmView) -> bool) -> Result<VmView, Stop> {
        let mut last = "the VM does not exist".to_owned();
        let found =
            self.wait(STEP, Subject::Vm(name), |api| match api.get(&endpoints::get_vm(&name)) {
                Err(error) if is_missing(&error) => Ok(None),
                answer => {
                    let vm = answer?;
                    last = vm
                        .problem
                        .clone()
                        .unwrap_or_else(|| format!("the VM is still {}", vm.state));
                    Ok(Some(vm).filter(&is_reached))
                }
            })?;
        found.ok_or(Stop(Outcome::Failed(Fault::RequestFails), last))
    }

    fn running(&mut self, name: &str) -> Result<VmView, Stop> {
        self.reach(name, |vm| vm.state == ViewState::Running)
    }

    fn start(&mut self) -> Result<VmView, Stop> {
        let (name, disk) = (self.name.clone(), Bytes::from(guest::disk()));
        let file = || Ok(Full::new(disk.clone()));
        self.api.upload(&endpoints::add_image(&name), &[], file)?;
        let spec = json!({
            "cpus": 1,
            "memory": 16 << 20,
            "firmware": Firmware::Bios,
            "disks": [{ "size": 4 << 20, "image": name }],
            "labels": { (guest::LABEL): self.run },
            "notes": "`trilith cluster test` has created this VM, and removes it.",
        });
        let request = json!({ "names": [name], "spec": spec, "power": Power::On });
        self.api.send(&endpoints::create_vms().with_json(), &request)?;
        self.running(&name)
    }

    /// Sends a byte to the guest of a VM until it answers with the mark.
    fn talk(&mut self, name: &str, question: u8) -> Result<(), Stop> {
        let (mark, mut stop) =
            (self.mark, Stop(Outcome::Failed(Fault::GuestSilent), String::new()));
        let answered = self.wait(GUEST, Subject::Unqueued, |api| {
            // A console opens once its node has reported the VM.
            match exchange(api, name, question) {
                Ok(answer) if answer == mark => return Ok(Some(())),
                Ok(_) => stop = Stop(Outcome::Failed(Fault::WrongData), String::new()),
                Err(error) => stop.1 = format!("{error:#}"),
            }
            Ok(None)
        })?;
        answered.ok_or(stop)
    }

    /// Lets the guest write the next mark.
    fn write(&mut self) -> Result<(), Stop> {
        self.mark = if self.mark == b'z' { b'a' } else { self.mark + 1 };
        self.ask(self.mark)
    }

    /// Sends a byte to the first VM. After a failure its mark is unknown, and further steps would report wrong data.
    fn ask(&mut self, question: u8) -> Result<(), Stop> {
        let answered = self.talk(&self.name.clone(), question);
        self.require(answered.is_ok());
        answered
    }

    /// Moves the VM to each other node, and then to the first one.
    fn moves(&mut self, first: Option<&NodeName>) {
        let mut nodes: Vec<_> = self
            .api
            .config()
            .into_iter()
            .flat_map(|it| it.nodes.values())
            .map(|it| (it.id, it.name.clone(), it.runs_vms))
            .collect();
        nodes.sort_by_key(|(_, name, _)| Some(name) == first);
        for (id, name, runs_vms) in nodes {
            self.step(line(Check::Move).on(id), |it| it.move_to(&name, runs_vms));
        }
    }

    fn move_to(&mut self, to: &NodeName, runs_vms: bool) -> Result<(), Stop> {
        let NodeList { nodes } = self.api.get(&endpoints::list_nodes())?;
        let node = nodes.iter().find(|it| it.name == *to).ok_or(Reason::NotApplied)?;
        if !runs_vms || node.drained {
            return Err(Reason::NoVms.into());
        }
        if !node.online {
            return Err(Stop(Outcome::Failed(Fault::Silent), String::new()));
        }
        let name = self.name.clone();
        // Each further node would wait for a VM that has ended.
        let before = self.running(&name).inspect_err(|_| self.require(false))?;
        if before.node.as_ref() == Some(to) {
            let others = nodes.iter().filter(|it| it.online && !it.drained && it.name != *to);
            let config = self.api.config()?;
            let is_alone = !others.filter_map(|it| config.node(it.id)).any(|it| it.runs_vms);
            return Err(Stop::from(if is_alone { Reason::OneNode } else { Reason::Depends }));
        }
        self.api.send(&endpoints::move_vm(&name).with_json(), &json!({ "to": to }))?;
        let vm = self.reach(&name, |vm| vm.moving.is_none() && vm.version != before.version)?;
        if vm.node.as_ref() != Some(to) {
            return Err(Stop(Outcome::Failed(Fault::RequestFails), vm.problem.unwrap_or_default()));
        }
        self.ask(guest::READ)?;
        self.write()
    }

    fn switch(&mut self, power: Power) -> Result<()> {
        let change = ChangeVm { power: Some(power), ..ChangeVm::default() };
        self.api.send(&endpoints::change_vm(&self.name), &change)
    }

    /// Takes a snapshot, overwrites the mark, and rolls back. After a failure, the state of the VM is unknown.
    fn snapshot(&mut self) -> Result<(), Stop> {
        let name = self.name.clone();
        let mark = self.mark;
        let is_off =
            |vm: &VmView| vm.state == ViewState::Off && vm.rollback.is_none() && !vm.changing;
        self.api.send(&endpoints::take_snapshot(&name).with_json(), &json!({ "name": "test" }))?;
        self.obstacle = Some(Reason::Depends);
        self.write()?;
        // The guest does not react to a request to shut down.
        self.switch(Power::Cut)?;
        self.reach(&name, is_off)?;
        self.roll_back("test")?;
        self.reach(&name, is_off)?;
        self.switch(Power::On)?;
        self.running(&name)?;
        self.mark = mark;
        self.ask(guest::READ)?;
        self.obstacle = None;
        Ok(())
    }

    /// Begins a rollback, which is refused until the controller has recorded the end of the VM.
    fn roll_back(&mut self, snapshot: &str) -> Result<(), Stop> {
        let rollback = endpoints::roll_back_vm(&self.name, snapshot);
        let mut refusal = String::new();
        let begun = self.wait(STEP, Subject::Unqueued, |api| {
            match api.send(&rollback, &RollBackVm { volumes: None }) {
                Err(error) if is_conflict(&error) => {
                    refusal = error.to_string();
                    Ok(None)
                }
                answer => answer.map(Some),
            }
        })?;
        begun.ok_or(Stop(Outcome::Failed(Fault::RequestFails), refusal))
    }

    /// Waits for the end of a job.
    fn finish(&mut self, job: &JobView) -> Result<(), Stop> {
        let mut last = job.clone();
        self.wait(STEP, Subject::Job(job), |api| {
            last = api.get(&endpoints::get_job(&job.id))?;
            Ok(last.finished)
        })?;
        if last.state == TaskState::Done {
            return Ok(());
        }
        Err(Stop(Outcome::Failed(Fault::TargetFails), last.problems.pop().unwrap_or(last.detail)))
    }

    /// Backs the VM up with a new mark, and returns the ID of the backup.
    fn backup(&mut self, target: &Target) -> Result<BackupId, Stop> {
        target.obstacle.map_or(Ok(()), Err)?;
        let is_ahead = |job: &JobView| is_before(job, &target.name, None);
        let is_free = self.wait(STEP, Subject::Target(&target.name), |api| {
            Ok((!api.get(&endpoints::list_jobs())?.jobs.iter().any(is_ahead)).then_some(()))
        })?;
        is_free.ok_or(Reason::Busy)?;
        self.write()?;
        let call = endpoints::create_backups(&target.name).with_json();
        let job = self.api.call(&call, &json!({ "vms": [self.name] }))?;
        self.finish(&job)?;
        let backup = cleanup::backups(self.api, &target.name, &self.name)?.pop();
        let missing =
            || Stop(Outcome::Failed(Fault::TargetFails), "it does not list the backup".into());
        Ok(backup.ok_or_else(missing)?.id)
    }

    /// Restores a backup as a copy, and reads the mark there.
    fn restore(&mut self, target: &Target, backup: &BackupId) -> Result<(), Stop> {
        let copy = format!("{}{}", self.name, guest::COPY);
        // The copy from the target before.
        cleanup::delete(self.api, &copy)?;
        let name = Some(VmName::try_from(copy.clone()).map_err(anyhow::Error::from)?);
        let request = RestoreBackup { name, start: true, ..RestoreBackup::default() };
        let job: JobView =
            self.api.call(&endpoints::restore_backup(&target.name, backup), &request)?;
        self.finish(&job)?;
        self.running(&copy)?;
        self.talk(&copy, guest::READ)
    }
}

/// Sends a byte to the serial port of a VM, and returns the answer.
fn exchange(api: &mut Api, name: &str, question: u8) -> Result<u8> {
    let mut console = api.upgrade(&endpoints::connect_console(&name), CONSOLE)?;
    api.block_on(async {
        console.write_u8(question).await?;
        console.flush().await?;
        Ok(timeout(ANSWER, console.read_u8()).await??)
    })
}
