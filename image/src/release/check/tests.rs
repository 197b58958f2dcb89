use serde_json::{Value, json};
use trilith_common::debian::Debian;

use super::sources::Index;
use super::*;

/// An index. Each package is `NAME VERSION SIZE [SOURCE]`.
fn index(suite: &str, packages: &[&str]) -> Index {
    let paragraph = |package: &&str| {
        let words: Vec<_> = package.splitn(4, ' ').collect();
        let source = words.get(3).map_or(String::new(), |it| format!("Source: {it}\n"));
        let (name, version, size) = (words[0], words[1], words[2]);
        format!(
            "Package: {name}\n{source}Version: {version}\nArchitecture: amd64\n Version: 9\nSize: {size}\n"
        )
    };
    let text = packages.iter().map(paragraph).collect::<Vec<_>>().join("\n");
    Index { suite: suite.to_owned(), text }
}

/// Checks packages, each `NAME VERSION`. All source packages have this changelog.
fn check(installed: &[&str], indexes: &[Index], changelog: Option<&str>) -> Report {
    let packages = Packages::parse(&(installed.join(" amd64\n") + " amd64")).unwrap();
    let is_forky =
        installed.iter().any(|it| it.starts_with("debian13/") || it.starts_with("base-files 14"));
    let debian = if is_forky { Debian::Forky } else { Debian::Trixie };
    let (sources, unchecked) = sources::compare(&packages, debian, indexes);
    let with_changelog = |source| (changelog.map(Changelog::parse), source);
    let sources: Vec<_> = sources.into_iter().map(with_changelog).collect();
    Report::new((Version::number(1), &packages), &sources, unchecked)
}

/// One field of each entry of a list in the JSON.
fn column(report: &Report, list: &str, field: &str) -> Value {
    let report = serde_json::to_value(report).unwrap();
    report[list].as_array().unwrap().iter().map(|it| it[field].clone()).collect()
}

const LOG: &str = "\
a (1-3) trixie; urgency=high

  * Fix CVE-2026-0003, CVE-2026-10004 (and not CVE-2026-1 or CVE-XXXX-1234).
    other (9) package; CVE-2026-0005

a (1-2) trixie-security; urgency=high

  * CVE-2026-0002

a (1-1) unstable; urgency=low

  * CVE-2026-0001
";

#[test]
fn a_fix_that_a_point_release_has_absorbed_is_a_security_fix() {
    let report = check(&["liba 1-2+b1"], &[index("trixie", &["liba 1-3 1 a"])], Some(LOG));
    let names = ["CVE-2026-0003", "CVE-2026-0005", "CVE-2026-10004"];
    assert_eq!(column(&report, "updates", "cves"), json!([names]));
    assert_eq!(column(&report, "updates", "security"), json!([true]));
}

#[test]
fn a_rebuild_is_an_update_without_fixes() {
    let report = check(&["a 1-3"], &[index("trixie", &["a 1-3+b1 1 a (1-3)"])], Some(LOG));
    assert_eq!(column(&report, "updates", "cves"), json!([[]]));
    assert_eq!(column(&report, "updates", "security"), json!([false]));
}

#[test]
fn cve_names_are_unknown_if_the_source_version_is() {
    let indexes = [index("trixie", &["liba 2:7-3 1 a (1-3)", "a 1-3 1"])];
    let cves =
        |installed: &[&str]| column(&check(installed, &indexes, Some(LOG)), "updates", "cves");
    assert_eq!(cves(&["liba 2:7-2"]), json!([null]));
    assert_eq!(cves(&["liba 2:7-2", "a 1-2"])[0][0], "CVE-2026-0003");
}

#[test]
fn backports_replace_only_backports() {
    let indexes = [
        index("trixie", &["a 1-1 1", "b 1-1 1"]),
        index("trixie-backports", &["a 3-1~bpo13+1 1", "b 3-1~bpo13+1 1"]),
    ];
    let report = check(&["a 1-1", "b 2-1~bpo13+1"], &indexes, None);
    assert_eq!(column(&report, "updates", "source"), json!(["b"]));
}

#[test]
fn the_root_of_the_other_ceph_follows_its_own_release() {
    let indexes = [index("forky", &["a 2-1 1"]), index("trixie-security", &["a 1-2 1"])];
    let report = check(&["a 2-1", "debian13/a 1-1"], &indexes, None);
    assert_eq!(column(&report, "updates", "source"), json!(["debian13/a"]));
    assert_eq!(column(&report, "updates", "packages")[0][0]["available"], "1-2");
}

#[test]
fn testing_counts_for_zookeeper_ceph_and_the_security_fixes_of_its_libraries() {
    let offered = ["a 1-3 1", "ceph-mon 20.2.5-1 1 ceph", "zookeeper 3.9.7-1 1"];
    let indexes = [index("forky", &offered), index("trixie", &["a 1-1 1"])];
    let installed = ["a 1-1", "debian14/a 1-1", "debian14/ceph-mon 20.2.4-1", "zookeeper 3.9.6-1"];
    let updates = |log| column(&check(&installed, &indexes, log), "updates", "source");
    assert_eq!(updates(None), json!(["zookeeper", "debian14/ceph"]));
    assert_eq!(updates(Some(LOG)), json!(["debian14/a", "zookeeper", "debian14/ceph"]));
}

#[test]
fn the_changelog_of_the_signed_kernel_comes_from_small_packages_of_linux() {
    let all = [
        "linux-image-amd64 6.12.63-1 1500 linux-signed-amd64 (6.12.63+1)",
        "linux-image-6.12.63 6.12.63-1 100000000 linux-signed-amd64 (6.12.63+1)",
        "linux-libc-dev 6.12.63-1 2000000 linux",
        "linux-libc-dev 6.12.57-1 1000000 linux",
    ];
    let indexes = [index("trixie", &all), index("trixie-security", &all[..1])];
    let packages = Packages::parse("linux-image-amd64 6.12.57-1 amd64").unwrap();
    let (sources, _) = sources::compare(&packages, Debian::Trixie, &indexes);
    let carriers: Vec<_> = sources[0].carriers().map(|it| (it.name, it.version)).collect();
    assert_eq!(carriers, [("linux-image-amd64", "6.12.63-1"), ("linux-libc-dev", "6.12.63-1")]);
    assert_eq!((&*sources[0].name, sources[0].installed), ("linux", Some("6.12.57-1")));
}

#[test]
fn a_known_vulnerability_ends_with_a_fix_of_ceph_or_of_debian() {
    let unfixed = |installed: &str, log| {
        let newest = if installed.starts_with("18") { "18.2.7+ds-2" } else { installed };
        let indexes = [index("trixie", &[&format!("ceph-mon {newest} 1 ceph")])];
        column(&check(&[&format!("ceph-mon {installed}")], &indexes, log), "unfixed", "cve")
    };
    let both = json!(["CVE-2025-30156", "CVE-2026-50152"]);
    for version in ["18.2.7+ds-1", "19.2.5-1", "20.2.3+ds-1"] {
        assert_eq!(unfixed(version, None), both, "{version}");
    }
    for version in ["19.2.6-1", "20.2.4+ds-1", "21.2.0-1"] {
        assert_eq!(unfixed(version, None), json!([]), "{version}");
    }
    let log = Some("ceph (18.2.7+ds-2) trixie; urgency=high\n  * CVE-2026-50152\n");
    for version in ["18.2.7+ds-1", "18.2.7+ds-2"] {
        assert_eq!(unfixed(version, log), json!(["CVE-2025-30156"]), "{version}");
    }
}

#[test]
fn a_known_vulnerability_is_listed_if_the_mirror_lacks_the_package() {
    let unfixed = |installed| column(&check(&[installed], &[], None), "unfixed", "cve");
    assert_eq!(unfixed("ceph-mon 18.2.7-1"), json!(["CVE-2025-30156", "CVE-2026-50152"]));
    assert_eq!(unfixed("ceph-mon 19.2.6-1"), json!([]));
    let counts = ["zookeeper 3.9.3-1+deb13u1", "zookeeper 3.9.6-1", "zookeeper 3.9.7-1"];
    assert_eq!(counts.map(|it| unfixed(it).as_array().unwrap().len()), [4, 3, 0]);
}

#[test]
fn the_list_of_a_second_build_does_not_count_for_the_running_release() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("trilith_1.roothash"), "a".repeat(64) + "\n").unwrap();
    let is_accepted = |version, digits: &[&str]| {
        let hashes: Vec<_> = digits.iter().map(|it| it.repeat(64).try_into().unwrap()).collect();
        package_list::ensure_build(folder.path(), &Version::number(version), &hashes).is_ok()
    };
    assert!(is_accepted(1, &["a", "a"]) && is_accepted(2, &["b"]));
    assert!(!is_accepted(1, &["a", "b"]));
}

#[test]
fn java_is_compared_with_the_jdk_of_debian_13() {
    let jdk = |suite, version| {
        index(suite, &[&format!("openjdk-21-jdk-headless {version} 1 openjdk-21")])
    };
    let indexes = [jdk("trixie", "21.0.9-1"), jdk("forky", "21.0.10-1")];
    let report = check(&["trilith-jre 21.0.8-1", "trilith-omits 1"], &indexes, None);
    assert_eq!(column(&report, "updates", "packages")[0][0]["available"], "21.0.9-1");
    let text = |installed: &[&str]| check(installed, &indexes, None).text();
    assert_eq!(
        text(&["trilith-jre 21.0.9-1", "trilith-omits 1"]),
        "1 has Debian's newest packages"
    );
    assert!(text(&["trilith-jre 1"]).starts_with("not checked"));
}

#[test]
fn the_text_lists_security_fixes_first_and_names_what_is_unknown() {
    let indexes = [
        index("trixie", &["a 1-4 1", "b 1-1 1", "c 1-3 1", "lagging 1-1 1"]),
        index("trixie-security", &["d 1-4 1"]),
    ];
    let installed = ["a 1-3", "b 1-1", "c 1-1", "d 1-3", "lagging 1-2", "own 1"];
    assert_eq!(
        check(&installed, &indexes, Some(LOG)).text(),
        "SOURCE  INSTALLED  AVAILABLE  FIXES\n\
         c       1-1        1-3        CVE-2026-0002, CVE-2026-0003, CVE-2026-0005 and 1 more\n\
         d       1-3        1-4        security, without CVE names\n\
         a       1-3        1-4        unknown\n\
         not checked, because the archive has no such or newer version: lagging, own\n\
         updates since 1: 3, with security fixes: 2"
    );
}
