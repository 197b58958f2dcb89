//! Spellings of values, and the JSON Schema: every spelling gives the same value and is valid for
//! an editor, and values that are wrong by themselves are marked there.

use std::fs;
use std::path::PathBuf;

use jsonschema::Validator;
use proptest::prelude::*;
use proptest::sample::select;
use trilith_types::yaml;

use crate::cluster_file::{check, schema};

/// A cluster file with places for values.
const FILE: &str = "
version: @version
cluster: {name: lab, domain: @domain}
coordinators: [1]
links:
  lan: {nic: {mac: @mac}, mtu: @mtu}
  tag: {vlan: {parent: lan, id: @vlan}}
networks:
  upstream: {link: lan, ipv4: {subnet: @subnet, gateway: 10.0.0.254}}
  cluster: {same_as: upstream}
  storage: {same_as: upstream}
nodes:
  - id: @id
    name: @name
    match: {uuid: @uuid}
    bmc: {address: @host, user: admin, secret: bmc}
    system_disk: {id: @disk, wwn: @wwn, min_size: @size}
    osds: [{disk: {kind: nvme}, encrypted: @yes}]
";

/// The usual value for each place in [`FILE`].
const USUAL: [(&str, &str); 14] = [
    ("@version", "1"),
    ("@domain", "lab.example.net"),
    ("@mac", "'52:54:00:12:34:56'"),
    ("@mtu", "1500"),
    ("@vlan", "7"),
    ("@subnet", "10.0.0.0/24"),
    ("@id", "1"),
    ("@name", "hv1"),
    ("@uuid", "4c4c4544-0035-5a10-8051-b9c04f4d3232"),
    ("@host", "10.0.9.5"),
    ("@disk", "ata-A"),
    ("@wwn", "0x5000c500a1b2c3d4"),
    ("@size", "900GB"),
    ("@yes", "false"),
];

/// [`FILE`] with a value at one place, and the usual ones at the others.
fn file(place: &str, value: &str) -> String {
    USUAL.into_iter().fold(FILE.to_owned(), |text, (name, usual)| {
        text.replace(name, if name == place { value } else { usual })
    })
}

thread_local! {
    static VALIDATOR: Validator = {
        let schema = serde_json::to_value(schema()).unwrap();
        jsonschema::validator_for(&schema).unwrap()
    };
}

/// The errors that an editor shows for a cluster file.
fn errors(text: &str) -> Vec<String> {
    let mut file: yaml::Value = yaml::from_str(text).unwrap();
    file.apply_merge().unwrap();
    let file = serde_json::to_value(file).unwrap();
    VALIDATOR.with(|validator| validator.iter_errors(&file).map(|it| it.to_string()).collect())
}

#[expect(clippy::disallowed_methods, reason = "a test reads the samples")]
fn samples() -> Vec<(PathBuf, String)> {
    let repository = trilith_golden::repository("");
    let folders = ["tests/clusters/valid", "tests/clusters/rehearsed"];
    let entries = folders.into_iter().flat_map(|it| fs::read_dir(repository.join(it)).unwrap());
    let files = entries.map(|entry| entry.unwrap().path());
    let files = files.filter(|file| file.extension().is_some_and(|kind| kind == "yaml"));
    let every_key = repository.join("image/src/manual/every-key.yaml");
    files.chain([every_key]).map(|it| (it.clone(), fs::read_to_string(it).unwrap())).collect()
}

#[test]
fn the_schema_accepts_every_sample() {
    for (file, text) in samples() {
        assert_eq!(errors(&text), Vec::<String>::new(), "{}", file.display());
    }
}

#[test]
fn the_schema_and_the_check_refuse_wrong_values() {
    for (place, value) in [
        ("@version", "2"),
        ("@domain", "lab_1"),
        ("@mac", "'52:54:00:12:34'"),
        ("@mtu", "100"),
        ("@vlan", "4095"),
        ("@subnet", "10.0.0.0"),
        ("@subnet", "10.0.0.0/33"),
        ("@id", "0"),
        ("@name", "PVE-01"),
        ("@uuid", "4c4c4544"),
        ("@host", "a_b"),
        ("@disk", "/dev/sda"),
        ("@wwn", "WD-1234"),
        ("@size", "900"),
        ("@yes", "maybe"),
    ] {
        let text = file(place, value);
        assert_eq!(errors(&text).len(), 1, "{place} {value}: {:?}", errors(&text));
        assert!(check(&text).config.is_none(), "{place} {value}");
    }
}

/// A place in [`FILE`], the usual form of a value, and another spelling of it.
type Spelling = (&'static str, String, String);

/// Divides digits into groups.
fn grouped(digits: &str, length: usize, separator: &str) -> String {
    let digits: Vec<char> = digits.chars().collect();
    let groups: Vec<String> = digits.chunks(length).map(|group| group.iter().collect()).collect();
    groups.join(separator)
}

/// Changes a text to upper case, or leaves it.
fn cased(text: &str, upper: bool) -> String {
    if upper { text.to_uppercase() } else { text.to_owned() }
}

fn mac() -> impl Strategy<Value = Spelling> {
    let groups = [(2, ":"), (2, "-"), (4, "."), (4, "-"), (6, "-"), (12, "")];
    ("[0-9a-f][02468ace][0-9]{4}[0-9a-f]{6}", select(groups.to_vec()), any::<bool>())
        .prop_filter("no NIC has the address 0", |(digits, ..)| digits.contains(|c: char| c != '0'))
        .prop_map(|(digits, (length, separator), upper)| {
            let spelling = cased(&grouped(&digits, length, separator), upper);
            // Without separators, it may look like a number.
            let quote = if separator.is_empty() { "" } else { "'" };
            ("@mac", format!("'{}'", grouped(&digits, 2, ":")), format!("{quote}{spelling}{quote}"))
        })
}

fn uuid() -> impl Strategy<Value = Spelling> {
    ("[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}", 0..3, any::<bool>()).prop_map(
        |(uuid, form, upper)| {
            let other = cased(&uuid, upper);
            let spelling = match form {
                0 => format!("{{{other}}}"),
                1 => other.replace('-', ""),
                _ => other,
            };
            ("@uuid", format!("'{uuid}'"), format!("'{spelling}'"))
        },
    )
}

fn wwn() -> impl Strategy<Value = Spelling> {
    ("(5[0-9a-f]{15}|6[0-9a-f]{31})", 0..6, any::<bool>()).prop_map(|(digits, form, upper)| {
        let other = cased(&digits, upper);
        let spelling = match form {
            0 => format!("0x{other}"),
            1 => format!("wwn-0x{other}"),
            2 => format!("/dev/disk/by-id/wwn-0x{other}"),
            3 => format!("scsi-3{other}"),
            4 => grouped(&other, 2, ":"),
            _ => other,
        };
        ("@wwn", format!("'0x{digits}'"), format!("'{spelling}'"))
    })
}

fn size() -> impl Strategy<Value = Spelling> {
    (1..2000_u32, 0..6).prop_map(|(tens, form)| {
        let gigabytes = tens * 10;
        let spelling = match form {
            0 => format!("{gigabytes} GB"),
            1 => format!("{gigabytes}gb"),
            2 => format!("{gigabytes}G"),
            3 => format!("{gigabytes}.0GB"),
            4 => format!("{gigabytes}000MB"),
            _ => format!("{}.{:02}TB", tens / 100, tens % 100),
        };
        ("@size", format!("{gigabytes}GB"), spelling)
    })
}

fn number() -> impl Strategy<Value = Spelling> {
    let places = vec![("@mtu", 1280..9000_u32), ("@vlan", 1..4095), ("@version", 1..2)];
    let place = select(places).prop_flat_map(|(place, range)| (Just(place), range));
    (place, 0..3).prop_map(|((place, number), form)| {
        let spelling = match form {
            0 => format!("'{number}'"),
            1 => format!("{number}.0"),
            _ => format!("\"{number}.0\""),
        };
        (place, number.to_string(), spelling)
    })
}

fn host() -> impl Strategy<Value = Spelling> {
    ("([a-z][a-z0-9]{0,9}\\.example\\.net|10\\.0\\.9\\.[1-9])", 0..4).prop_map(|(host, form)| {
        let is_name = host.ends_with("net");
        let spelling = match form {
            0 if is_name => format!("{}.", host.to_uppercase()),
            1 => format!("https://{host}"),
            2 => format!("https://{host}:443/ui/login?next=1"),
            _ => host.to_uppercase(),
        };
        ("@host", host, format!("'{spelling}'"))
    })
}

fn word() -> impl Strategy<Value = Spelling> {
    let words = [
        ("@domain", "lab.example.net", "Lab.Example.NET."),
        ("@disk", "ata-A_1", "/dev/disk/by-id/ata-A_1"),
        ("@name", "'007'", "007"),
        ("@name", "'12'", "12"),
        ("@yes", "true", "yes"),
        ("@yes", "true", "'True'"),
        ("@yes", "false", "off"),
    ];
    select(words.to_vec())
        .prop_map(|(place, usual, other)| (place, usual.to_owned(), other.to_owned()))
}

fn spelling() -> impl Strategy<Value = Spelling> {
    prop_oneof![mac(), uuid(), wwn(), size(), number(), host(), word()]
}

fn config() -> ProptestConfig {
    ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() }
}

proptest! {
    #![proptest_config(config())]

    /// Every spelling of a value gives the same configuration as its usual form, and no error in an
    /// editor.
    #[test]
    fn every_spelling_gives_the_same_value((place, usual, other) in spelling()) {
        let expected = check(&file(place, &usual)).config;
        prop_assert!(expected.is_some(), "{} {}", place, usual);
        let text = file(place, &other);
        prop_assert_eq!(check(&text).config, expected, "{} {}", place, other);
        prop_assert_eq!(errors(&text), Vec::<String>::new(), "{} {}", place, other);
    }
}
