use std::fmt::Write as _;

use trilith_types::names::size;

use super::*;

/// `plans/vms`: libvirt's description of a VM, and the result. `/mnt/nfs` has the same content on all nodes.
#[test]
fn golden_vms() {
    trilith_golden::check_cases("vms", 8, "answer.txt", |case| {
        match read_vm(case.section("domain.xml"), |path| path.starts_with("/mnt/nfs/")) {
            Ok(machine) => words(&machine),
            Err(error) => format!("{error}\n"),
        }
    });
}

fn words(machine: &Vm) -> String {
    let Vm {
        name,
        memory,
        cpus,
        passthrough,
        without: _,
        functions: _,
        stuck,
        old_key: _,
        machine: _,
    } = machine;
    let mut text = format!("{name}: {}, {cpus} CPUs\n", size(*memory));
    if *passthrough {
        writeln!(text, "with the node's own processor").unwrap();
    }
    match stuck {
        Some(why) => writeln!(text, "stays: {why}").unwrap(),
        None => writeln!(text, "moves").unwrap(),
    }
    text
}

const CAPABILITIES: &str = "<capabilities><host><uuid>u</uuid><cpu><arch>x86_64</arch><model>EPYC-Rome</model>\
    <vendor>AMD</vendor><microcode version='1'/><feature name='ht'/><feature name='svm'/></cpu></host></capabilities>";

#[test]
fn a_processor_is_identified_by_its_features_and_not_by_their_order_or_microcode() {
    let own = processor(CAPABILITIES).unwrap();
    assert!(own.starts_with("AMD EPYC-Rome "), "{own}");
    let same = CAPABILITIES.replace("version='1'", "version='2'");
    let same = same.replace(
        "<feature name='ht'/><feature name='svm'/>",
        "<feature name='svm'/><feature name='ht'/>",
    );
    assert_eq!(processor(&same).as_ref(), Some(&own));
    let less = CAPABILITIES.replace("<feature name='svm'/>", "");
    assert_ne!(processor(&less), Some(own));
    assert_eq!(processor("<capabilities><host/></capabilities>"), None);
}

#[test]
fn sizes_are_printed_in_mib_or_gib() {
    for (bytes, expected) in [
        (0, "0.0 MiB"),
        (16 << 20, "16.0 MiB"),
        ((1 << 30) - 1, "1023.9 MiB"),
        (1536 << 20, "1.5 GiB"),
        (1 << 40, "1024.0 GiB"),
    ] {
        assert_eq!(size(bytes), expected);
    }
}

#[test]
fn only_the_profile_that_libvirt_has_made_is_left_out_for_the_next_node() {
    let with = |label: &str| format!("<domain><name>a</name>{label}<devices/></domain>");
    let made = "<seclabel type='dynamic' model='apparmor'><label>libvirt-1</label></seclabel>";
    assert_eq!(without_profile(&with(made)), Some(with("")));
    for kept in [made.replace("dynamic", "static"), made.replace("apparmor", "dac")] {
        assert_eq!(without_profile(&with(&kept)), Some(with(&kept)));
    }
}
