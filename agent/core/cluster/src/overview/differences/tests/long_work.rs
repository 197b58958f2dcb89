//! Uploads and rollouts, which are well for any time while they make progress.

use trilith_types::vms::volumes;

use super::*;
use crate::overview::tests::read_view;
use crate::rollout::Hours;
use crate::rollout::node_report::Work as Staging;
use crate::vms::volume::Volume;

/// A cluster whose rollout upgrades n4.
fn upgrading() -> Cluster {
    let mut it = Cluster::new();
    let mut view = read_view(&trilith_golden::section("rollout/it_restarts", "view.yaml"));
    view.nodes.remove(&id(5));
    view.nodes.get_mut(&id(4)).unwrap().silent = None;
    it.answers.view = Some(view);
    it
}

#[test]
fn an_upload_is_abandoned_only_while_none_of_its_volumes_gets_data() {
    for (volume, running, is_found) in [
        ("image-a", "image-a", false),
        ("image-a", "image-ab", true),
        ("vm-1-", "vm-1-disk2", false),
    ] {
        let differences = vec![Difference::abandoned("image a", volume.into(), "image list")];
        let summary =
            Recorded { differences, uploads: vec![running.into()], ..Recorded::default() };
        let all = find(&Cluster::new().answers, &[(id(1), summary)].into());
        assert_eq!(all.iter().any(|it| it.upload.is_some()), is_found, "{running}");
    }
}

#[test]
fn an_incomplete_volume_is_well_while_any_coordinator_receives_it() {
    let record = json!({
        "format": 1, "id": ID, "name": "data", "size": 0, "pool": "machines",
        "complete": false, "created": 0, "creator": "me",
    });
    let volume: Volume = serde_json::from_value(record).unwrap();
    let is_found = |uploads| {
        let differences = records::volume(&volume, 100).into_iter().collect();
        let newest = Recorded { transaction: 2, differences, ..Recorded::default() };
        let summaries = [(id(1), newest), (id(2), Recorded { uploads, ..Recorded::default() })];
        find(&Cluster::new().answers, &summaries.into()).iter().any(|it| it.upload.is_some())
    };
    assert!(is_found(Vec::new()));
    assert!(!is_found(vec![volumes::separate(&volume.id)]));
}

#[test]
fn a_rollout_hides_a_stuck_request_only_while_it_moves_the_vm() {
    let mut it = upgrading();
    it.vm.control.changes = 1;
    it.report().leaving = [(it.vm.id.clone(), id(3))].into();
    it.shows(WAIT, WELL);
    it.report().leaving.clear();
    it.shows(WAIT, "has not got its last change");
}

#[test]
fn the_upgrade_of_a_node_is_a_problem_after_an_hour_without_progress() {
    let mut it = upgrading();
    for at in 1..4 {
        it.vitals(4).drain_reported = Some(at);
        it.shows(3600, WELL);
    }
    it.shows(WAIT, "the upgrade to 2 makes no progress on n4");
}

#[test]
fn a_rollout_may_wait_for_its_window_and_for_downloads() {
    let mut it = upgrading();
    let view = it.answers.view.as_mut().unwrap();
    (view.upgrading, view.hours) = (None, Hours::Closed("it is Monday".into()));
    it.shows(86_400, WELL);
    for percent in 1..4 {
        let view = it.answers.view.as_mut().unwrap();
        view.hours = Hours::Open;
        let report = view.nodes.get_mut(&id(2)).unwrap().report.as_mut().unwrap();
        report.work = Staging::Busy(format!("fetching the root: {percent} %"));
        it.shows(3600, WELL);
    }
    it.shows(WAIT, "the upgrade to 2 makes no progress");
}

#[test]
fn the_time_of_a_queued_start_begins_when_a_shutdown_of_the_cluster_ends() {
    let mut it = Cluster::new();
    it.vm.place.start = None;
    it.has(1, None);
    let shutdown = json!({"phase": "vms", "running": 1, "stopping": [], "missing": []});
    let shutdown = serde_json::from_value(shutdown).unwrap();
    it.answers.availability = Some(Availability { shutdown, ..Availability::default() });
    it.shows(600, "stays `starting`");
    it.answers.availability = None;
    it.shows(2 * WAIT - 1, WELL);
    it.shows(1, "stays `starting`");
}
