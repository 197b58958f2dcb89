//! `trilith task`: requested changes of VMs, with their progress and results.

use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use hyper::Method;
use trilith_core::cluster::vms::tasks::{Item, Task, TaskList, TaskState};
use trilith_core::types::names::VmName;

use super::api::{Api, time};
use super::show::{self, Output, print};
use super::vm;
use crate::exit::Exit;
use crate::progress::Progress;

/// The path of all tasks in the API.
const TASKS: &str = "/v1/tasks";

/// Show requested changes of VMs, wait for them or cancel them.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the newest tasks.
    List(ListOptions),
    /// Show the progress or the result for each VM of a task.
    Show(One),
    /// Wait for the end of a task. The exit code is 0 if it is done.
    Wait(One),
    /// Cancel the moves of a task, and its starts that have not begun.
    Cancel(One),
}

#[derive(Debug, Args)]
pub(crate) struct ListOptions {
    /// List only the tasks of this VM.
    #[arg(long, value_name = "NAME", value_parser = vm::one)]
    vm: Option<VmName>,
    /// Number of tasks.
    #[arg(long, value_name = "NUMBER", default_value_t = 20)]
    limit: usize,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct One {
    /// ID of the task, or its beginning.
    id: String,
    #[command(flatten)]
    output: Output,
}

/// Runs a command.
pub(crate) fn run(command: &Command) -> Result<Exit> {
    match command {
        Command::List(ListOptions { vm, limit, output }) => output.reach.with(|api| {
            let vm = vm.as_ref().map(|vm| format!("&vm={vm}")).unwrap_or_default();
            let TaskList { tasks } = api.get(&format!("{TASKS}?limit={limit}{vm}"))?;
            print(tasks.as_slice(), output.json, list)
        }),
        Command::Show(One { id, output }) => {
            output.reach.with(|api| print(&find(api, id)?, output.json, full))
        }
        Command::Wait(One { id, output }) => output.reach.with(|api| {
            let task = find(api, id).and_then(|task| wait(api, task))?;
            print(&task, output.json, full)?;
            Ok(if task.state == TaskState::Done { Exit::Ok } else { Exit::Failed })
        }),
        Command::Cancel(One { id, output }) => output.reach.with(|api| {
            let path = format!("{TASKS}/{}", find(api, id)?.id);
            print(&api.change(&Method::DELETE, &path, &())?, output.json, full)
        }),
    }
}

/// Finds a task by the beginning of its ID.
fn find(api: &mut Api, id: &str) -> Result<Task> {
    let TaskList { mut tasks } = api.get(TASKS)?;
    tasks.retain(|task| task.id.as_str().starts_with(id));
    match tasks.pop() {
        None => bail!("there is no task {id}; `trilith task list` shows the newest"),
        Some(task) if tasks.is_empty() => Ok(task),
        Some(_) => bail!("the IDs of several tasks begin with {id:?}: give more of it"),
    }
}

/// Waits for the task of a VM with this action, if one is running. Returns whether there was one; its failure is an error.
pub(super) fn complete(api: &mut Api, vm: &str, action: &str) -> Result<bool> {
    let TaskList { tasks } = api.get(&format!("{TASKS}?vm={vm}"))?;
    let found = tasks.into_iter().find(|it| it.state == TaskState::Running && it.action == action);
    let Some(task) = found else { return Ok(false) };
    let items = wait(api, task)?.items;
    items.iter().find(|it| it.state != TaskState::Done).map_or(Ok(true), |it| bail!(line(it)))
}

/// Waits for the end of a task, and prints the changes on the way.
fn wait(api: &mut Api, mut task: Task) -> Result<Task> {
    let progress = Progress::start();
    while task.state == TaskState::Running {
        let next: Task = api.get(&format!("{TASKS}/{}?wait=1", task.id))?;
        for item in next.items.iter().filter(|item| !task.items.contains(item)) {
            progress.step(&line(item));
        }
        task = next;
    }
    Ok(task)
}

fn line(Item { name, state, detail, .. }: &Item) -> String {
    match state {
        _ if detail.is_empty() => format!("{name}: {state}"),
        TaskState::Running => format!("{name}: {detail}"),
        _ => format!("{name}: {state}: {detail}"),
    }
}

fn state(task: &Task) -> String {
    match task.state {
        TaskState::Running => {
            format!("running, {} of {} finished", task.finished(), task.items.len())
        }
        state => state.to_string(),
    }
}

fn list(tasks: &[Task]) -> String {
    let row = |task: &Task| {
        let id = format!("{:.8}", task.id.as_str());
        [id, time(task.created), task.creator.clone(), state(task), task.action.clone()]
    };
    show::list(["ID", "requested", "by", "state", "action"], tasks.iter().map(row), "no tasks")
}

fn full(task: &Task) -> String {
    show::fields([
        ("action", task.action.clone()),
        ("state", state(task)),
        ("requested", format!("{} by {}", time(task.created), task.creator)),
        ("ID", task.id.to_string()),
        ("VMs", task.items.iter().map(|item| line(item) + "\n").collect()),
    ])
}
