//! Days of normal work without a fault: changes of VMs each hour, a drain each day, rollouts, and the nightly backups.
//!
//! | rule | promise |
//! |---|---|
//! | `work` | each request is accepted, each task and job succeeds, and each night has its backups |
//! | `disruption` | no node is fenced, and no VM ends without a request |
//! | `alert` | there is no alert, and outside of the work no problem |
//! | `growth` | the records do not grow in number or bytes |

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use tokio::time::sleep;
use trilith_cluster::backups::jobs::Job;
use trilith_cluster::records::TREE;
use trilith_cluster::vms::tasks::{Task, TaskState};

use crate::cluster::Shape;
use crate::operator::{act, contact};
use crate::plan::{Action, Who, line};
use crate::run::{Outcome, checked, set_up};
use crate::truth::{Records, records};
use crate::world::world;
use crate::{api, backups, node, settle};

const NODES: u16 = 5;
/// The number of VMs that run all the time.
const VMS: u16 = 8;
const DAY: Duration = Duration::from_hours(24);
/// The time after work in which the overview may still show it.
const AFTERMATH: Duration = Duration::from_mins(5);
/// The folders in which finished work stays, with the most entries that the product keeps, and a few that are just ending.
const HISTORIES: [(&str, usize); 2] = [("tasks", 1000 + 10), ("jobs", 100 + 10)];

/// The number and the bytes of the entries outside of [`HISTORIES`].
type Size = (usize, usize);

/// Runs so many days. The records of the later ones are compared with those after the second.
///
/// # Errors
/// The cluster is not valid.
pub fn run(seed: u64, days: u16) -> Result<Outcome> {
    checked(&Shape::plain(NODES), seed, async || {
        set_up(VMS).await?;
        tokio::select! {
            result = work(days) => result,
            violation = watch() => Err(violation),
        }
    })
}

/// A week takes long, so it prints its progress, and goes on after violations that do not hinder the work.
async fn work(days: u16) -> Result<(), String> {
    let (mut base, mut first) = (None, Ok(()));
    let mut keep = |result: Result<(), String>| {
        if let Err(violation) = result {
            eprintln!("after {} min: {violation}", world().elapsed().as_secs() / 60);
            first = first.clone().and(Err(violation));
        }
    };
    for day in 0..days {
        for hour in 0..24 {
            let end = DAY * u32::from(day) + Duration::from_mins(60 * u64::from(hour) + 30);
            keep(rest(end).await);
            sleep(end.saturating_sub(world().elapsed())).await;
            carry_out(&actions(day, hour)).await?;
            if hour % 6 == 5 {
                eprintln!("day {}, hour {hour}: {}", day + 1, folders(&records()));
            }
        }
        keep(backed_up());
        keep(size(&records()).and_then(|size| {
            base = base.or((day == 1).then_some(size));
            base.map_or(Ok(()), |base| growth(base, size))
        }));
    }
    first
}

/// The number and the bytes of the entries in each folder, which show where the records grow.
fn folders(records: &Records) -> String {
    let mut all: BTreeMap<&str, Size> = BTreeMap::new();
    for (path, data) in &records.entries {
        let folder = path.strip_prefix(TREE).and_then(|below| below.split('/').nth(1));
        let size = all.entry(folder.unwrap_or("others")).or_default();
        *size = (size.0 + 1, size.1 + data.len());
    }
    let used = all.iter().filter(|(_, (_, bytes))| *bytes > 0);
    let texts: Vec<String> =
        used.map(|(name, (count, bytes))| format!("{name} {count} ({bytes} B)")).collect();
    texts.join(", ")
}

/// The work of an hour.
fn actions(day: u16, hour: u16) -> Vec<Action> {
    let vm = VMS + 1 + day * 24 + hour;
    let mut all = vec![
        Action::Create { vm },
        Action::Snapshot { vm },
        Action::Move { vm, to: None },
        Action::Stop { vm },
        Action::Start { vm },
        Action::Delete { vm },
        Action::Move { vm: 1 + hour % VMS, to: None },
    ];
    let node = Who::Node(1 + day % NODES);
    match hour {
        10 => all.extend([Action::Drain { node }, Action::Undrain { node }]),
        14 if day.is_multiple_of(2) => all.push(Action::Upgrade),
        _ => {}
    }
    all
}

async fn carry_out(actions: &[Action]) -> Result<(), String> {
    for action in actions {
        act(*action).await.map_err(|reason| {
            format!("work: expected success of {}, but: {reason}", line(action))
        })?;
        settle::wait(settle::LIMIT).await?;
    }
    let records = records();
    let tasks = records.folder::<Task>("tasks").filter(|it| it.state == TaskState::Failed);
    let jobs = records.folder::<Job>("jobs").filter(|it| it.view.state == TaskState::Failed);
    let mut failed =
        tasks.map(|it| format!("{it:?}")).chain(jobs.map(|it| format!("{:?}", it.view)));
    failed.next().map_or(Ok(()), |it| Err(format!("work: expected no failure, but found {it}")))
}

/// Lets the time pass until `end`, in which the overview must show no problem.
async fn rest(end: Duration) -> Result<(), String> {
    sleep(AFTERMATH).await;
    while world().elapsed() < end {
        let node = contact().ok_or("alert: there is no node")?;
        match api::headline(node).await {
            Ok((true, _)) => sleep(Duration::from_mins(1)).await,
            Ok((false, text)) | Err(text) => {
                return Err(format!(
                    "alert: expected \"All well\" outside of the work, but n{node} answers: {text}"
                ));
            }
        }
    }
    Ok(())
}

/// Returns the first fence, end of a lasting VM, or alert.
async fn watch() -> String {
    loop {
        sleep(Duration::from_secs(10)).await;
        let records = records();
        if let Some(id) = records.fences.keys().next() {
            return format!("disruption: expected no fence, but n{id} has one");
        }
        let lasting: Vec<_> = (1..=VMS).filter_map(|number| records.vm(number)).collect();
        if let Some(end) = node::ends().iter().find(|end| lasting.iter().any(|vm| vm.id == end.vm))
        {
            return format!("disruption: expected that all VMs run on, but found {end:?}");
        }
        let Some(node) = contact() else { continue };
        // A node does not answer while a rollout restarts it.
        let answer = api::request(node, "GET", "/v1/alerts", None, None).await.unwrap_or_default();
        if let Some(alert) = answer.1["alerts"].get(0) {
            return format!("alert: expected none, but n{node} has {alert}");
        }
    }
}

fn backed_up() -> Result<(), String> {
    let (records, stored, since) =
        (records(), backups::stored(), world().time().saturating_sub(DAY).as_secs());
    let has_backup =
        |series: &str| stored.keys().any(|id| id.series == series && id.created >= since);
    let lacking = records.vms.values().find(|vm| !has_backup(vm.id.as_str()));
    lacking.map_or(Ok(()), |vm| {
        Err(format!("work: expected a backup of {} each night, but it has none", vm.name))
    })
}

/// Measures the records, and checks that finished work expires.
fn size(records: &Records) -> Result<Size, String> {
    let mut others: Vec<_> = records.entries.iter().collect();
    for (folder, most) in HISTORIES {
        let (before, prefix) = (others.len(), format!("{TREE}/{folder}/"));
        others.retain(|(path, _)| !path.starts_with(&prefix));
        let count = before - others.len();
        if count > most {
            return Err(format!("growth: expected at most {most} {folder}, but there are {count}"));
        }
    }
    Ok((others.len(), others.iter().map(|(path, data)| path.len() + data.len()).sum()))
}

/// The bytes may vary by a tenth: a node reports the VMs that have left it until its next boot.
fn growth(base: Size, now: Size) -> Result<(), String> {
    if now.0 <= base.0 && now.1 <= base.1 + base.1 / 10 {
        return Ok(());
    }
    let [base, now] =
        [base, now].map(|(entries, bytes)| format!("{entries} entries with {bytes} bytes"));
    Err(format!("growth: expected {base} as after the second day, but there are {now}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_work_of_an_hour_succeeds_and_leaves_all_well() {
        let work = async || {
            set_up(2).await?;
            carry_out(&actions(0, 0)).await?;
            rest(world().elapsed() + AFTERMATH + Duration::from_secs(1)).await
        };
        let outcome = checked(&Shape::plain(3), 1, work).unwrap();
        assert_eq!(outcome.violation, None, "{:#?}", outcome.story);
    }

    #[test]
    fn finished_tasks_count_only_above_their_limit_and_other_entries_at_once() {
        let measure = |folder: &str, count: usize| {
            let entries =
                (0..count).map(|number| (format!("{TREE}/{folder}/{number}"), vec![0; 100]));
            size(&Records { entries: entries.collect(), ..Records::default() })
        };
        assert_eq!(measure("tasks", 1000), Ok((0, 0)));
        assert!(measure("tasks", 1100).is_err());
        let base = measure("names", 50).unwrap();
        assert!(growth(base, base).is_ok());
        assert!(growth(base, measure("names", 51).unwrap()).is_err());
        assert!(growth(base, (base.0, base.1 * 2)).is_err());
    }
}
