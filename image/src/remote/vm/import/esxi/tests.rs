//! Tests of the parsers. The cluster test `vms::foreign` has the requests, against VMware's simulator.

use reqwest::StatusCode;
use reqwest::header::{CONTENT_RANGE, HeaderMap, HeaderValue};

use super::datastore::{Flat, Location};
use super::session::Answer;
use super::soap::{self, LoggedOut, Object};
use super::{Address, choose, is_address, tls};

const ADDRESS: &str = "esxi://ann@example.net@[::1]:8443/a/b #1";
const VMX: &str = "[store 1] web #1/web.vmx";
const ELSEWHERE: &str = "/vmfs/volumes/5f-01/web/data.vmdk";
const DESCRIPTOR: &str = "CID=0000000a
parentCID=ffffffff
createType=\"vmfs\"
RW 8 VMFS \"100%-flat.vmdk\"
";
const OBJECTS: &str = "<s:Envelope xmlns:s='urn:s'><s:Body><Response>
<returnval><obj>1</obj><propSet><name>name</name><val>a%2fb</val></propSet></returnval>
<returnval><obj>2</obj><propSet><name>name</name><val>R&amp;D</val></propSet>
<propSet><name>summary.url</name><val>/vmfs/volumes/5f-01</val></propSet>
<propSet><name>vm</name><val><ManagedObjectReference>1</ManagedObjectReference></val></propSet>
</returnval></Response></s:Body></s:Envelope>";

fn objects(text: &str) -> anyhow::Result<Vec<Object>> {
    soap::answer(text.as_bytes(), soap::objects)
}

fn vmx() -> Location {
    Location::parse(VMX).unwrap()
}

#[test]
fn an_address_has_no_password() {
    let Address { user, host, vm } = Address::parse(ADDRESS).unwrap();
    assert_eq!((user, host.as_str(), vm), ("ann@example.net", "https://[::1]:8443/", "a/b #1"));
    assert_eq!(Address::parse("esxi://host").unwrap().user, "root");
    assert!(!is_address("backups/web@monday.vma"));
    for source in ["esxi://u:hunter2@h/a", "esxi://u:hunter2/x@h", "vi://u:hunter2@h", "esxi:///a"]
    {
        assert!(is_address(source), "{source}");
        let message = format!("{:#}", Address::parse(source).unwrap_err());
        assert!(message.contains("--password-file") && !message.contains("hunter2"), "{message}");
    }
}

#[test]
fn a_fingerprint_is_sha256() {
    assert_eq!(tls::fingerprint(&["aB"; 32].join(":")), Ok("AB".repeat(32)));
    assert!(tls::fingerprint(&"AB".repeat(20)).is_err());
}

#[test]
fn a_name_selects_exactly_one_vm() {
    let all = objects(OBJECTS).unwrap();
    assert_eq!(choose(&all, "a/b").unwrap().id, "1");
    assert_eq!(choose(&all, "R&D").unwrap().links, ["1"]);
    assert!(choose(&all, "").unwrap_err().to_string().ends_with(r#"["R&D", "a/b"]"#));
    let twins = objects(&OBJECTS.replace("a%2fb", "R&amp;D")).unwrap();
    assert!(choose(&twins, "R&D").unwrap_err().to_string().contains("several"));
}

#[test]
fn an_expired_session_is_no_empty_answer() {
    let missing = "</obj><missingSet><fault s:type='NotAuthenticated'/></missingSet>";
    assert!(objects(&OBJECTS.replace("</obj>", missing)).unwrap_err().is::<LoggedOut>());
}

#[test]
fn paths_stay_in_datastores() {
    let (stores, host) = (objects(OBJECTS).unwrap(), Address::parse(ADDRESS).unwrap().host);
    assert_eq!(vmx().resolve(ELSEWHERE, &stores).unwrap().to_string(), "[R&D] web/data.vmdk");
    for name in ["../a", "/dev/a", "/vmfs/volumes/01/a", "/vmfs/volumes/5f-01/../a", ".\t./a"] {
        assert!(vmx().resolve(name, &stores).is_err(), "{name}");
    }
    let url = Flat::parse(DESCRIPTOR, &vmx()).unwrap().file.url(&host).unwrap();
    assert_eq!(url.path(), "/folder/web%20%231/100%25-flat.vmdk");
    assert_eq!(url.query(), Some("dcPath=ha-datacenter&dsName=store+1"));
}

#[test]
fn other_kinds_of_disks_are_refused_with_the_cause() {
    for (old, new, cause) in [
        ("ffffffff", "1\nparentFileNameHint=\"a.vmdk\"", "delete all snapshots"),
        ("100%", "vsan://52", "vSAN"),
        ("vmfs", "vmfsPassthroughRawDeviceMap", "raw device mapping"),
        ("RW", "ddb.iofilters = \"vmwarevmcrypt\"\nRW", "encrypted"),
        ("VMFS", "SESPARSE", "sparse"),
        ("RW", "RW 8 VMFS \"first\"\nRW", "split"),
        ("100%", "../other/a", "outside"),
    ] {
        let message = Flat::parse(&DESCRIPTOR.replace(old, new), &vmx()).unwrap_err().to_string();
        assert!(message.contains(cause), "{cause}: {message}");
    }
}

#[test]
fn only_the_requested_range_is_accepted() {
    let accepts = |range: Option<&'static str>, length: usize| {
        let header = range.map(|it| (CONTENT_RANGE, HeaderValue::from_static(it)));
        let headers: HeaderMap = header.into_iter().collect();
        let answer = Answer { status: StatusCode::PARTIAL_CONTENT, headers, body: vec![1; length] };
        answer.fill("4-7", &mut [0; 4]).is_ok()
    };
    assert!(accepts(Some("bytes 4-7/8"), 4));
    assert!(!accepts(Some("bytes 4-7/8"), 3));
    assert!(!accepts(Some("bytes 0-3/8"), 4));
    assert!(!accepts(None, 4));
}

#[test]
fn mutated_texts_never_panic_or_leave_the_datastores() {
    let pieces: Vec<&str> =
        " 0 18446744073709551615 /../ /%2e%2e/ \\ \" ] @ : ? < & \n € \u{9b}".split(' ').collect();
    let (stores, host) = (objects(OBJECTS).unwrap(), Address::parse(ADDRESS).unwrap().host);
    let mut random = fastrand::Rng::with_seed(1);
    for source in [ADDRESS, VMX, ELSEWHERE, DESCRIPTOR, OBJECTS].iter().cycle().take(2000) {
        let (mut bytes, at) = (source.as_bytes().to_vec(), random.usize(..source.len() - 3));
        bytes.splice(at..at + random.usize(..4), pieces[random.usize(..pieces.len())].bytes());
        let text = String::from_utf8_lossy(&bytes);
        assert!(Address::parse(&text).ok().is_none_or(|it| it.host.password().is_none()));
        let refusal = objects(&text).and_then(|all| choose(&all, "").map(|_| ())).unwrap_err();
        assert!(!refusal.to_string().contains(char::is_control), "{text}");
        let flat = Flat::parse(&text, &vmx()).ok();
        assert!(flat.as_ref().is_none_or(|it| it.size >= 512), "{text}");
        let found =
            [Location::parse(&text), vmx().resolve(&text, &stores).ok(), flat.map(|it| it.file)];
        for file in found.into_iter().flatten() {
            assert!(file.url(&host).unwrap().path().starts_with("/folder/"), "{text}");
        }
    }
}
