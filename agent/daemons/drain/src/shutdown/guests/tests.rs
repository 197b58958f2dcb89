use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::thread::JoinHandle;

use serde_json::{Value, json};

use super::*;

/// Starts a model of QEMU with its files below `root`. Its guest is off this long after the power button. The thread returns the
/// state in which QEMU was ended.
fn qemu(root: &Path, name: &str, pid: u32, needs: Duration) -> JoinHandle<&'static str> {
    let (process, monitor) = (root.join(format!("proc/{pid}")), root.join(name));
    let folder = root.join("run/libvirt/qemu");
    for path in [&process, &folder] {
        fs::create_dir_all(path).unwrap();
    }
    fs::write(process.join("comm"), "qemu-system-x86\n").unwrap();
    let state = format!(
        "<domstatus state='running' pid='{pid}'><monitor path='{}' type='unix'/>\
         <domain><name>{name}</name><uuid>id-{name}</uuid></domain></domstatus>",
        monitor.display()
    );
    fs::write(folder.join(format!("{name}.xml")), state).unwrap();
    let listener = UnixListener::bind(monitor).unwrap();
    thread::spawn(move || {
        let ((mut stream, _), mut pressed) = (listener.accept().unwrap(), None);
        writeln!(stream, "{}", json!({"QMP": {}})).unwrap();
        for line in BufReader::new(stream.try_clone().unwrap()).lines() {
            let is_off = pressed.is_some_and(|at: Instant| at.elapsed() >= needs);
            let status = if is_off { "shutdown" } else { "running" };
            match serde_json::from_str::<Value>(&line.unwrap()).unwrap()["execute"].as_str() {
                Some("system_powerdown") => pressed = pressed.or(Some(Instant::now())),
                Some("quit") => return fs::remove_dir_all(process).map(|()| status).unwrap(),
                _ => {}
            }
            let (event, answer) =
                (json!({"event": "RTC_CHANGE"}), json!({"return": {"status": status}}));
            writeln!(stream, "{event}\n{answer}").unwrap();
        }
        "abandoned"
    })
}

/// A crash refuses connections. During a shutdown, systemd can also keep the socket open, so that calls hang.
#[test]
fn vms_get_their_time_to_shut_down_without_libvirtd() {
    for hangs in [false, true] {
        let root = tempfile::tempdir().unwrap();
        let socket = root.path().join("libvirt");
        let _silent = hangs.then(|| UnixListener::bind(&socket).unwrap());
        let slow = qemu(root.path(), "slow", 10, Duration::from_secs(2));
        let deaf = qemu(root.path(), "deaf", 11, Duration::MAX);
        let mut guests = Guests {
            address: format!("qemu+unix:///system?socket={}", socket.display()),
            root: root.path().into(),
            gone_limit: PERIOD,
            ..Guests::here()
        };
        guests.shut_down(|| [("id-deaf".into(), 1)].into(), || false).unwrap();
        assert!(guests.running().is_empty());
        assert_eq!([slow, deaf].map(|it| it.join().unwrap()), ["shutdown", "running"]);
    }
}

#[test]
fn a_vm_that_arrives_gets_its_own_time_from_the_delivery() {
    let listed = Instant::now();
    let delivered = listed + Duration::from_secs(85);
    let mut vm = Asked::new("web1".into(), SHUTDOWN_TIMEOUT, listed);
    vm.follow(None);
    assert_eq!((vm.since, vm.limit), (listed, SHUTDOWN_TIMEOUT), "it may never be reached");
    vm.progress.delivered.set(delivered).unwrap();
    for limit in [Some(600), None] {
        vm.follow(limit);
        assert_eq!((vm.since, vm.limit), (delivered, 600));
    }
}

#[test]
fn a_vm_keeps_its_power_until_it_has_not_written_for_the_default_time() {
    let asked = Instant::now();
    let at = |seconds: u64| asked + Duration::from_secs(seconds);
    let [usual, fixed] = [SHUTDOWN_TIMEOUT, 100].map(|limit| Asked::new("db".into(), limit, asked));
    assert_eq!([89, 90].map(|it| usual.is_due(at(it))), [false, true]);
    for vm in [&usual, &fixed] {
        vm.progress.count_writes(1, at(80));
    }
    assert_eq!([169, 170].map(|it| usual.is_due(at(it))), [false, true]);
    assert!(fixed.is_due(at(100)));
    usual.progress.count_writes(2, at(1790));
    assert_eq!([1799, 1800].map(|it| usual.is_due(at(it))), [false, true]);
}
