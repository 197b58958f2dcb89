//! Golden plans, and the syntax of unit names.

mod converges; // properties against a simulated host

use trilith_types::yaml;

use super::*;

#[test]
fn golden_plans() {
    trilith_golden::check_plans::<Services>("services", 50);
}

#[test]
fn a_unit_is_outdated_until_its_restart_has_ended() {
    let desired =
        "{units: {a.service: {reads: {/a: restart}}}, files: {/a: {content: new, mode: 0}}}";
    let desired: Desired = yaml::from_str(desired).unwrap();
    for (content, marks, state, expected) in [
        ("old", "", "active, job: false", true),
        ("new", "a.service: restart", "active, job: false", true),
        ("new", "", "active, job: true", true),
        ("new", "", "activating, job: false", true),
        ("new", "b.service: restart", "active, job: false", false),
    ] {
        let text = format!(
            "{{files: {{/a: {{content: {content}, mode: 0}}}}, pending: {{{marks}}}, \
             units: !units {{a.service: {{load: loaded, result: success, active: {state}}}}}}}"
        );
        let observed = yaml::from_str(&text).unwrap();
        assert_eq!(outdated(&desired, &observed).is_some(), expected, "{text}");
    }
}

#[test]
fn units_and_files_of_ssh_are_owned() {
    assert!(owned::is_unit(&owned::ssh::UNIT) && owned::is_file(owned::ssh::AUTHORIZED_KEYS));
}

#[test]
fn only_valid_unit_names_are_accepted() {
    for good in ["ssh.service", "ceph-osd@3.service", "dev-disk-by\\x2dlabel-a.device", "a.b.timer"]
    {
        UnitName::try_from(good.to_owned()).unwrap();
    }
    let long = format!("{}.service", "a".repeat(250));
    for bad in [
        "",
        "ssh",
        ".service",
        "ssh.serv",
        "a b.service",
        "a/b.service",
        "ä.service",
        long.as_str(),
    ] {
        UnitName::try_from(bad.to_owned()).unwrap_err();
    }
}

#[test]
fn lines_that_matter_only_at_the_start_need_no_restart() {
    let file = File::new("a = 1\nhosts = x, y\n").with_initial(&["hosts = "]);
    for (old, is_known) in [
        ("a = 1\nhosts = x\n", true),
        ("a = 1\n", true),
        ("a = 2\nhosts = x, y\n", false),
        ("", false),
    ] {
        assert_eq!(file.is_known_to_readers_of(old), is_known, "{old:?}");
    }
    let file = File::new("a = 1\n");
    assert!(!file.is_known_to_readers_of("a = 1\n"), "its mode or owner differs");
}

#[test]
fn a_printed_step_does_not_show_the_content_of_a_file() {
    let file = File::secret("secret", Owner::new("frr", "frr"));
    let step = Step::Write { path: "/x".into(), file, marks: Marks::new() };
    assert_eq!(step.to_string(), "write /x (6 bytes, mode 0600, frr:frr)");
    assert!(!format!("{step:?}").contains("secret"));
}
