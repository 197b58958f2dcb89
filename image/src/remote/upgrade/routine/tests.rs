use std::fmt::Write as _;

use trilith_cluster::rollout::View;
use trilith_common::builds::{Origin, Variant};
use trilith_common::debian::Debian;
use trilith_common::kernel::Kernel;
use trilith_types::architecture::Architecture;
use trilith_types::names::{Channel, RootHash};
use trilith_types::yaml;

use super::plan::{Recipe, check_download, check_one_build, check_site, has_begun, next_version};
use super::*;
use crate::release::publisher::Published;
use crate::remote::upgrade::upload::ensure_no_rollout;

fn version(text: &str) -> Version {
    text.parse().unwrap()
}

/// Applies a decision to nodes that run these releases. `request` is `VERSION STATE`, and each of `published` is
/// `VERSION CHANNEL…`, with `-` in front if it is pruned. Node 9 is left out, if there is one.
fn decide<T>(
    running: &[(u16, &str)],
    request: &str,
    published: &[&str],
    decision: impl Fn(&Facts<'_>) -> Result<T>,
) -> Result<T, String> {
    let mut text = "nodes:\n".to_owned();
    for (id, version) in running {
        writeln!(
            text,
            "  {id}: {{name: n{id}, word: {{running: '{version}', proven: true, boot: a}}}}"
        )
        .unwrap();
    }
    if let Some((version, state)) = request.split_once(' ') {
        writeln!(
            text,
            "wish: {{number: 1, version: '{version}', state: {state}, who: admin, at: 0}}"
        )
        .unwrap();
    }
    let view: View = yaml::from_str(&text).unwrap();
    let release = |text: &&str| {
        let mut words = text.trim_start_matches('-').split(' ');
        Published {
            version: version(words.next().unwrap()),
            channels: words.map(|it| it.to_owned().try_into().unwrap()).collect(),
            is_whole: !text.starts_with('-'),
        }
    };
    let without = view.nodes.keys().copied().filter(|id| u16::from(*id) == 9).collect();
    let (channel, published) = (Channel::stable(), published.iter().map(release).collect());
    decision(&Facts { view: &view, without: &without, channel: &channel, published })
        .map_err(|it| it.to_string())
}

#[test]
fn the_newest_release_of_the_nodes_or_their_channel_is_checked() {
    let course = |running, published| decide(running, "", published, |it| it.course(None));
    assert_eq!(course(&[(1, "1")], &[]), Ok(Course::Check(version("1"))));
    assert_eq!(
        course(&[(1, "1"), (2, "2"), (9, "7")], &["1 stable"]),
        Ok(Course::Check(version("2")))
    );
    assert_eq!(
        course(&[(1, "1")], &["2 stable", "3 testing", "-4 stable"]),
        Ok(Course::Check(version("2")))
    );
}

#[test]
fn a_release_that_one_node_tries_does_not_spread() {
    let course = |running| decide(running, "", &["1 stable", "2 testing"], |it| it.course(None));
    assert!(course(&[(1, "1"), (2, "2")]).unwrap_err().contains("from another channel"));
    assert_eq!(course(&[(1, "2"), (2, "2")]), Ok(Course::Check(version("2"))));
}

#[test]
fn an_unfinished_rollout_comes_before_any_build() {
    let course = |request, wanted: Option<&str>| {
        decide(&[(1, "1"), (2, "2")], request, &["2 stable"], |it| {
            it.course(wanted.map(version).as_ref())
        })
    };
    assert_eq!(course("2 running", None), Ok(Course::Follow("2".parse().unwrap())));
    assert_eq!(course("2 running", Some("2")), Ok(Course::Follow("2".parse().unwrap())));
    assert_eq!(
        course("2 running", Some("3")),
        Err("the rollout to 2 is under way: abort it first".into())
    );
    assert_eq!(course("2 paused", None), Err("the rollout to 2 is paused: resume it".into()));
    assert_eq!(course("2 aborted", Some("3")), Ok(Course::Build(version("3"))));
    assert_eq!(
        course("1 running", None),
        Ok(Course::Check(version("2"))),
        "that rollout is complete"
    );
    let more = decide(&[(1, "1"), (9, "1")], "2 running", &[], |it| it.course(None));
    assert!(more.unwrap_err().contains("to leave out nodes"));
}

#[test]
fn a_named_version_is_built_only_once_and_must_be_newer() {
    let course = |wanted| {
        decide(&[(1, "2")], "", &["3 testing", "-4 stable"], |it| it.course(Some(&version(wanted))))
    };
    assert_eq!(course("3"), Ok(Course::RollOut(version("3"))));
    assert_eq!(course("5"), Ok(Course::Build(version("5"))));
    assert!(course("4").unwrap_err().contains("are deleted"));
    assert!(course("2").unwrap_err().contains("name a newer version"));
}

#[test]
fn no_folder_is_recovered_during_a_rollout() {
    let allows =
        |request| decide(&[(1, "1")], request, &[], |it| ensure_no_rollout(it.view)).is_ok();
    assert!(allows("") && allows("1 running") && allows("2 aborted"));
    assert!(!allows("2 running") && !allows("2 paused"));
}

#[test]
fn a_rehearsal_needs_the_image_of_the_running_release() {
    let allows = |release: &str| {
        decide(&[(1, "2")], "", &[release], |it| Ok(it.check_rehearsal().is_ok())).unwrap()
    };
    assert!(allows("2 stable") && !allows("1 stable") && !allows("-2 stable"));
}

#[test]
fn a_version_of_a_lost_folder_that_a_node_has_tried_is_not_built_again() {
    for tried in ["staged: '3'", "failed: [{version: '3', why: bad}]"] {
        let text = format!(
            "nodes: {{1: {{name: n1, word: {{running: '2', proven: true, boot: a, {tried}}}}}}}"
        );
        let (view, channel) = (yaml::from_str(&text).unwrap(), Channel::stable());
        let facts = Facts {
            view: &view,
            without: &BTreeSet::new(),
            channel: &channel,
            published: Vec::new(),
        };
        assert_eq!(facts.newest().unwrap(), version("3"));
    }
}

#[test]
fn an_aborted_rollout_is_not_repeated() {
    let needs =
        |running, request| decide(running, request, &[], |it| it.needs_rollout(&version("2")));
    assert_eq!(needs(&[(1, "1"), (2, "2")], ""), Ok(true));
    assert_eq!(needs(&[(1, "2"), (9, "1")], ""), Ok(false));
    assert_eq!(needs(&[(1, "1")], "1.5 aborted"), Ok(true));
    assert_eq!(needs(&[(1, "2")], "2 aborted"), Ok(false));
    assert!(needs(&[(1, "1"), (2, "2")], "2 aborted").unwrap_err().contains("not repeated"));
}

#[test]
fn releases_of_nodes_and_of_other_channels_are_never_pruned() {
    let published = [
        "-1 stable",
        "2 stable",
        "3 stable",
        "4 stable testing",
        "5 stable",
        "6 stable",
        "7 testing",
        "8 stable",
    ];
    let surplus = decide(&[(1, "8"), (9, "3")], "", &published, |it| Ok(it.surplus(2)));
    assert_eq!(surplus, Ok(["2", "5"].map(version).into()));
}

#[test]
fn the_next_version_is_newer_and_keeps_the_scheme_of_the_site() {
    for (newest, next) in [
        ("2026.11.21-0", "2026.12.30-1"),
        ("2026.12.30-0", "2026.12.30-1"),
        ("2026.12.30-9", "2026.12.30-10"),
        ("2027.1.1-1", "2027.1.1-2"),
        ("1.0", "1.0-1"),
        ("1.0-3", "1.0-4"),
        ("1.0-rc1", "1.0-rc1-1"),
    ] {
        assert_eq!(next_version(&version(newest), "2026.12.30").unwrap(), version(next));
        assert!(version(next) > version(newest), "{newest}");
    }
}

#[test]
fn additions_are_never_dropped_without_a_decision() {
    let accepts = |has_site, is_decided| check_site(&version("1"), has_site, is_decided).is_ok();
    assert!(accepts(Some(false), false) && accepts(Some(true), true) && accepts(None, true));
    assert!(!accepts(Some(true), false) && !accepts(None, false));
}

#[test]
fn only_a_release_that_a_node_needs_and_the_folder_lacks_is_downloaded() {
    let needs = |running, published, offered| {
        decide(running, "", published, |it| it.needs_download(&version("2"), &version(offered)))
    };
    assert_eq!(needs(&[(1, "2")], &[], "3"), Ok(true));
    assert_eq!(needs(&[(1, "2")], &[], "2"), Ok(false));
    assert_eq!(needs(&[(1, "1"), (2, "2")], &[], "2"), Ok(true));
    assert_eq!(needs(&[(1, "1")], &["2 stable"], "2"), Ok(false));
    assert!(needs(&[(1, "2")], &[], "1").unwrap_err().contains("is older than"));
}

#[test]
fn a_download_is_no_second_build_of_a_running_version() {
    let [own, offered] = ["a", "b"].map(|it| RootHash::try_from(it.repeat(64)).unwrap());
    let accepts = |running: &str, hash: Option<&RootHash>| {
        check_one_build((&version(running), hash), (&version("2"), &offered)).is_ok()
    };
    assert!(accepts("1", Some(&own)) && accepts("2", Some(&offered)) && accepts("2", None));
    assert!(!accepts("2", Some(&own)));
}

fn recipe(name: &str, packages: &str) -> Recipe {
    Recipe {
        version: version(name),
        variant: Variant {
            debian: Debian::Trixie,
            kernel: Kernel::Stable,
            architecture: Architecture::Amd64,
        },
        origin: Origin { epoch: 100, has_site: Some(false) },
        packages: Packages::parse(packages).unwrap(),
    }
}

#[test]
fn a_download_with_an_older_package_is_refused_until_one_has_caught_up() {
    let present = recipe("1", "bash 5.2-2 amd64\nopenssl 3.5.10-1 amd64\nown 1 all");
    let check = |packages: &str| check_download(&present, &recipe("2", packages), true);
    let refusal = check("bash 5.2-3 amd64\nopenssl 3.5.9-1 amd64").unwrap_err().to_string();
    assert!(refusal.contains("openssl 3.5.10-1 -> 3.5.9-1"), "{refusal}");
    assert!(refusal.contains("wait for a newer download"), "{refusal}");
    check("bash 5.2-3 amd64\nopenssl 3.5.10-1 amd64\nadded 1 all").unwrap();
}

#[test]
fn a_download_keeps_additions_variant_and_sources_of_the_running_release() {
    let offered = recipe("2", "");
    let refusal = |change: fn(&mut Recipe), drops_site| {
        let mut present = Recipe { version: version("1"), ..offered.clone() };
        change(&mut present);
        let error = check_download(&present, &offered, drops_site).err();
        error.map_or_default(|it| it.to_string())
    };
    assert_eq!(refusal(|_| {}, false), "");
    assert_eq!(refusal(|it| it.origin.epoch = 99, false), "");
    assert_eq!(refusal(|it| it.origin.has_site = Some(true), true), "");
    assert!(refusal(|it| it.origin.has_site = Some(true), false).contains("your own additions"));
    assert!(refusal(|it| it.origin.has_site = None, false).contains("does not record"));
    assert!(refusal(|it| it.origin.epoch = 101, true).contains("older programs"));
    assert!(refusal(|it| it.variant.debian = Debian::Forky, true).contains("of Debian"));
    assert!(refusal(|it| it.variant.kernel = Kernel::Backports, true).contains("kernel"));
    assert!(
        refusal(|it| it.variant.architecture = Architecture::Arm64, true).contains("architecture")
    );
}

#[test]
fn a_rollout_whose_answer_was_lost_counts_as_begun() {
    let view = |request| decide(&[(1, "1")], request, &[], |it| Ok(it.view.clone())).unwrap();
    let begun = |before, after| has_begun(&view(before), &view(after), &version("2"));
    assert!(begun("", "2 running"));
    assert!(!begun("", "") && !begun("", "3 running") && !begun("2 aborted", "2 aborted"));
}
