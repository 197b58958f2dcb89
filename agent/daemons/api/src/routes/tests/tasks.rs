use trilith_cluster::backups::jobs::{Job, Work};
use trilith_cluster::vms::tasks::view::TaskView;
use trilith_cluster::vms::tasks::{Goal, Task, TaskState};

use super::*;
use crate::routes::events::objects;

const JOB: &str = "0123456789abcdef";
const PATH: &str = "/v1/tasks/01234567-89ab-cdef-0000-000000000000";

/// An API with a finished task and a later backup, both for web01.
fn with_job(edit: fn(&mut Job)) -> Shared {
    let mut all = records();
    let vm = all.vm_named("web01").unwrap().value.clone();
    let work = ("back up web01".to_owned(), Work::Backup([vm.id.clone()].into()));
    let mut job = Job::new(JOB.into(), "nas".to_owned().try_into().unwrap(), work, ("alice", 7));
    edit(&mut job);
    all.snapshot.set(&Key::of(&job), &job, 0, 18);
    let id = vm.id.to_string().try_into().unwrap();
    let task = Task::new(id, ("stop", Goal::Off), &[vm], ("alice", 7));
    all.snapshot.set(&Key::of(&task), &task, 0, 17);
    Api::new(api(1, records()).settings.clone(), None, Handle::in_memory(all))
}

async fn answer(api: &Shared, method: &str, path: &str) -> Value {
    let request = Request::builder().method(method).uri(path).body(Body::empty()).unwrap();
    send_to(Arc::clone(api), Some(Right::Upgrade), request).await.2
}

/// The tool of an older release reads each entry as a `Task`.
#[tokio::test]
async fn jobs_are_listed_among_the_tasks() {
    let api = with_job(|_| {});
    for (query, expected) in [
        ("", "backups: back up web01, stop"),
        ("?vm=web01", "backups: back up web01, stop"),
        ("?vm=web02", ""),
        ("?limit=1", "backups: back up web01"),
        ("?state=done", "stop"),
    ] {
        let list = answer(&api, "GET", &format!("/v1/tasks{query}")).await;
        let tasks: Vec<Task> = serde_json::from_value(list["tasks"].clone()).unwrap();
        let actions: Vec<_> = tasks.into_iter().map(|it| it.action).collect();
        assert_eq!(actions.join(", "), expected, "{query}");
    }
}

#[tokio::test]
async fn task_of_a_job_has_its_step_and_its_failures() {
    let api = with_job(|job| {
        job.view.detail = "copying".into();
        job.fail("no\nspace");
    });
    for path in [PATH.to_owned(), format!("/v1/tasks/{JOB}")] {
        let view: TaskView = serde_json::from_value(answer(&api, "GET", &path).await).unwrap();
        assert_eq!(view.task.state, TaskState::Running);
        assert_eq!(view.job_lines(), ["copying", "no space"]);
    }
}

#[tokio::test]
async fn job_is_cancelled_as_a_task_and_gives_an_event() {
    let api = with_job(|_| {});
    let event =
        || serde_json::from_str::<Value>(&objects(&api, &api.records().unwrap())[PATH]).unwrap();
    assert_eq!(answer(&api, "DELETE", &format!("{PATH}?plan=true")).await["job"]["id"], JOB);
    assert_eq!(event()["state"], "running");
    let follow = format!("{PATH}?wait=60");
    let (ended, _) = tokio::join!(answer(&api, "GET", &follow), answer(&api, "DELETE", PATH));
    assert_eq!(ended["state"], "cancelled");
    assert_eq!(event(), ended);
    assert_eq!(answer(&api, "DELETE", PATH).await["status"], 409);
}
