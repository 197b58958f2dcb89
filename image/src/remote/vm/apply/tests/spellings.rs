//! Checks the command line and the files of VMs against `tests/spellings.tsv`. `agent/web/tests/spellings.js` checks the page.

use std::fs;
use std::path::Path;

use clap::Parser;
use trilith_golden::repository;
use trilith_types::vms::hardware::Bus;
use trilith_types::vms::{Disk, Firmware, Spec};

use crate::remote::vm::apply::read::Wanted;
use crate::remote::vm::settings::{Settings, disk};

#[derive(Parser)]
struct Line {
    #[arg(long, value_parser = disk)]
    disk: Vec<Disk>,
    #[command(flatten)]
    settings: Settings,
}

fn from_options(options: &[&str]) -> Option<Spec> {
    let Line { disk, settings } = Line::try_parse_from(["trilith"].iter().chain(options)).ok()?;
    let mut spec = Spec { disks: disk, ..Spec::new(1, 1 << 20) };
    settings.apply(&mut spec, &[]).ok().map(|()| spec)
}

fn from_file(keys: &str) -> Option<Spec> {
    let text = format!("version: 1\nname: a\nvms: {{a: {{<<: {{memory: 1M}}, {keys}}}}}");
    Some(Wanted::read(&text, Path::new("")).ok()?.vms.pop_first()?.1.1.spec)
}

#[test]
fn sizes_and_times_are_read_as_in_the_table() {
    let table = fs::read_to_string(repository("tests/spellings.tsv")).unwrap();
    for line in table.lines().filter(|it| !it.starts_with('#')) {
        let [kind, text, expected] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let (option, keys, value): (_, _, fn(Spec) -> u64) = match kind {
            "memory" => ("memory", "memory: '?'", |it| it.memory),
            "disk" => ("disk", "disks: [{size: '?'}]", |it| it.disks[0].size),
            "rate" => ("bandwidth-limit", "limits: {bandwidth: '?'}", |it| it.limits.bandwidth),
            _ => ("shutdown-timeout", "shutdown_timeout: '?'", |it| it.shutdown_seconds()),
        };
        let both =
            [from_options(&[&format!("--{option}={text}")]), from_file(&keys.replace('?', text))];
        assert_eq!(both.map(|it| it.map(value)), [expected.parse().ok(); 2], "{line}");
    }
}

#[test]
fn words_are_read_in_any_case() {
    let options = from_options(&["--firmware=BIOS", "--disk=1G", "--bus=SATA", "--ha=Off"]);
    let file = from_file("firmware: BIOS, disks: [{size: 1G, bus: SATA}], ha: Off");
    for spec in [options.unwrap(), file.unwrap()] {
        assert_eq!((spec.firmware, spec.disks[0].bus, spec.ha), (Firmware::Bios, Bus::Sata, false));
    }
    assert!(from_file(&format!("ssh_keys: [\"{}\\n\"]", super::KEY)).is_some());
}
