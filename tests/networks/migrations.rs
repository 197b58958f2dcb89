//! Live migrations of a real QEMU. Its OS is iPXE, which is small enough to run under two emulators. It gets its address by
//! DHCP, asks a web server for one file after the other over one connection, and is silent while it waits for an answer.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use trilith_node::vm_networks::names;
use trilith_node::vms::definition;
use trilith_tests::qmp::Qmp;
use trilith_types::names::MacAddr;

use crate::moves::is_known;
use crate::namespace::{Namespace, Running};
use crate::world::{Guest, World, until};

/// The commands of iPXE, with tabs between the words, and the script that they load.
const COMMANDS: &str = "dhcp\t||\tdhcp\t||\tdhcp\t&&\tchain\thttp://a.front.internal:82/script";
const SCRIPT: &str = "#!ipxe\n:again\nimgfetch --name file file && imgfree file ||\ngoto again\n";

/// QEMU on a node.
struct Qemu {
    _program: Running,
    qmp: Qmp,
}

impl Qemu {
    fn start(world: &World, node: u16, mac: MacAddr, more: &str) -> Result<Self> {
        let (tap, socket) = (names::port(mac), format!("qmp-{node}"));
        let line = format!(
            "qemu-system-x86_64 -nodefaults -display none -accel tcg,tb-size=16 -m 32 -kernel ipxe.lkrn -append {COMMANDS} \
             -netdev tap,id=port,ifname={tap},script=no,downscript=no -device virtio-net-pci,netdev=port,mac={mac},romfile= \
             -qmp unix:{socket},server=on,wait=off{more}"
        );
        let program = world.nodes[&node].start(&line, "qemu.log")?;
        Ok(Self {
            _program: program,
            qmp: until("QEMU listens", || Qmp::connect(Path::new(&socket)))?,
        })
    }
}

/// Waits for the next request on a connection.
fn request(client: &mut BufReader<TcpStream>) -> Result<()> {
    let mut line = String::new();
    while line != "\r\n" {
        line.clear();
        ensure!(client.read_line(&mut line)? > 0, "the connection was closed");
    }
    Ok(())
}

/// Answers a request, and waits for the next one.
fn answer(client: &mut BufReader<TcpStream>, body: &str) -> Result<()> {
    let head =
        format!("HTTP/1.1 200 OK\r\nConnection: keep-alive\r\nContent-Length: {}", body.len());
    client.get_mut().write_all(format!("{head}\r\n\r\n{body}").as_bytes())?;
    request(client)
}

/// `TRILITH_MOVES` is the number of migrations, by default 200.
pub(crate) fn a_stream_survives_live_migrations_under_closed_rules(
    world: &mut World,
) -> Result<()> {
    let record = world.record("real", "back", 4)?;
    let mac = definition::mac(&record.id, 0);
    let addresses = world.records.ports[&mac].addresses.clone();
    world
        .vms
        .insert("real".into(), Guest { record, os: Namespace::new()?, mac, addresses, node: 4 });
    world.publish()?;
    let server = world.vms["a"].os.enter(|| Ok(TcpListener::bind("[::]:82")?))?;
    server.set_nonblocking(true)?;
    let mut old = Qemu::start(world, 4, mac, "")?;
    let (client, _) = (0..10)
        .find_map(|_| until("iPXE connects", || Ok(server.accept()?)).ok())
        .context("iPXE does not connect")?;
    client.set_read_timeout(Some(Duration::from_mins(2)))?;
    let mut client = BufReader::new(client);
    request(&mut client)?;
    answer(&mut client, SCRIPT)?;
    // From now on, only the tracked state lets a segment pass.
    world.group("closed", json!({}), &["real"])?;
    let count = std::env::var("TRILITH_MOVES").map_or(Ok(200), |moves| moves.parse())?;
    for (number, to) in [5, 1, 4].into_iter().cycle().take(count).enumerate() {
        let mut new = Qemu::start(world, to, mac, " -incoming unix:migration")?;
        world.listens(to, &names::port(mac))?;
        old.qmp.command("migrate", &json!({"uri": "unix:migration"}))?;
        until("the VM runs on its new node", || {
            let status = new.qmp.command("query-status", &json!({}))?;
            ensure!(status["status"] == "running", "{status}");
            Ok(())
        })?;
        old = new;
        world.vms.get_mut("real").context("no such VM")?.node = to;
        until("all nodes know the new place", || is_known(world, "real"))?;
        // The record stays as it is, as during a rollout.
        answer(&mut client, "x")
            .with_context(|| format!("the stream is lost after migration {number}"))?;
        if number % 20 == 19 {
            eprintln!("{} of {count} migrations", number + 1);
        }
    }
    eprintln!("a stream has survived {count} live migrations");
    Ok(())
}
