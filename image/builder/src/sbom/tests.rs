use trilith_common::builds::Origin;

use super::*;

const STATUS: &str = "\
Package: zlib1g
Status: install ok installed
Architecture: amd64
Source: zlib
Version: 1:1.3.dfsg+really1.3.1-1+b1
Description: compression library
 Version: of a continuation line, not a field

Package: gone
Status: deinstall ok config-files
Architecture: amd64
Version: 1

Package: bash
Status: install ok installed
Architecture: amd64
Version: 5.2.37-2
";

const CRATES: &str = "\
trilith-agent v0.1.0 (/src/agent)|Apache-2.0 OR MIT
libc v0.2.180|MIT OR Apache-2.0
serde_derive v1.0.228 (proc-macro)|MIT OR Apache-2.0
libc v0.2.180|MIT OR Apache-2.0 (*)
";

fn inputs() -> Inputs<'static> {
    Inputs {
        name: "trilith",
        version: "1.2.3",
        epoch: 86_400,
        packages: packages(STATUS, Debian::Trixie).leak(),
        crates: CRATES,
        npm: "",
        has_site: false,
    }
}

#[test]
fn only_installed_packages_are_listed_sorted_by_name() {
    let packages = packages(STATUS, Debian::Trixie);
    assert_eq!(
        package_list(&packages, Debian::Trixie),
        "bash 5.2.37-2 amd64\nzlib1g 1:1.3.dfsg+really1.3.1-1+b1 amd64\n"
    );
    assert_eq!(packages[1].source, "zlib");
}

#[test]
fn every_part_is_listed_once_and_contained_in_the_image() {
    let document: Value = serde_json::from_str(&spdx(&inputs())).unwrap();
    let ids: Vec<_> =
        document["packages"].as_array().unwrap().iter().map(|p| &p["SPDXID"]).collect();
    let expected = [
        "SPDXRef-image",
        "SPDXRef-deb-bash-amd64",
        "SPDXRef-deb-zlib1g-amd64",
        "SPDXRef-cargo-libc-0.2.180",
        "SPDXRef-cargo-serde-derive-1.0.228",
        "SPDXRef-cargo-trilith-agent-0.1.0",
    ];
    assert_eq!(ids, expected);
    assert_eq!(document["relationships"].as_array().unwrap().len(), expected.len());
    assert_eq!(document["creationInfo"]["created"], "1970-01-02T00:00:00Z");
    // The spelling of the JSON schema (spdx-schema.json), which differs from the text of SPDX 2.3.
    assert_eq!(document["packages"][0]["primaryPackagePurpose"], "OPERATING_SYSTEM");
}

#[test]
fn the_origin_is_read_back_and_unknown_in_earlier_releases() {
    let origin = |text: &str| Origin::parse(text).unwrap();
    for has_site in [false, true] {
        let expected = Origin { epoch: 86_400, has_site: Some(has_site) };
        assert_eq!(origin(&spdx(&Inputs { has_site, ..inputs() })), expected);
    }
    let earlier = r#"{"creationInfo": {"created": "1970-01-01T00:01:00Z"}, "packages": [{}]}"#;
    assert_eq!(origin(earlier), Origin { epoch: 60, has_site: None });
}

#[test]
fn package_urls_are_encoded() {
    let document: Value = serde_json::from_str(&spdx(&inputs())).unwrap();
    assert_eq!(
        document["packages"][2]["externalRefs"][0]["referenceLocator"],
        "pkg:deb/debian/zlib1g@1%3A1.3.dfsg%2Breally1.3.1-1%2Bb1?arch=amd64&distro=debian-13"
    );
}

#[test]
fn the_same_inputs_give_the_same_bytes() {
    assert_eq!(spdx(&inputs()), spdx(&inputs()));
}

#[test]
fn the_libraries_of_the_web_page_are_listed_without_its_tools() {
    let npm = include_str!("../../../../agent/web/package-lock.json");
    let text = spdx(&Inputs { npm, ..inputs() });
    assert!(text.contains("pkg:npm/%40novnc/novnc@") && text.contains("MPL-2.0"));
    assert!(!text.contains("typescript") && !text.contains("trusted-types"));
}

#[test]
fn packages_of_the_other_release_have_a_prefix() {
    let list = package_list(&packages(STATUS, Debian::Trixie), Debian::Forky);
    assert!(!list.is_empty() && list.lines().all(|line| line.starts_with("debian13/")), "{list}");
}
