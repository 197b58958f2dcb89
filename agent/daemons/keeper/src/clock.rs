//! Compares the system clock with chrony's sources, steps it, and publishes the time
//! ([`trilith_protocol::clock`]).

use std::hash::{BuildHasher as _, RandomState};
use std::net::{SocketAddr, ToSocketAddrs as _, UdpSocket};
use std::path::Path;
use std::time::Duration;
use std::{io, thread};

use anyhow::{Context as _, Result};
use nix::sys::time::TimeSpec;
use nix::time::{ClockId, clock_settime};
use sd_notify::NotifyState;
use tokio::sync::watch;
use trilith_clock::{STATE, published, system, uptime};
use trilith_config::secrets::certificate::Certificate;
use trilith_host::fs;
use trilith_node::ports::NTP;
use trilith_node::render::chrony::Sources;
use trilith_node::services::owned::{chrony, keeper};
use trilith_protocol::clock::{Clock, Readings, Saved, agree, ntp, poll};

use crate::wire;

/// The file with the [`Saved`] time.
const SAVED: &str = "/var/lib/trilith-clock/time.json";

/// The work of the service, apart from its requests to other clocks.
#[derive(Debug)]
pub struct Service {
    /// The clocks to ask. The service restarts with chrony, so they are read once.
    pub sources: Sources,
    clock: Clock,
    /// Steps the system clock from one base to another.
    step: fn(i64, i64),
    /// The uptime at the start.
    started_at: i64,
    /// The last value that was due to be written to [`SAVED`].
    last_saved: Option<Saved>,
}

impl Service {
    /// Publishes the first time. `step` steps the system clock from one base to another, unless
    /// they agree.
    pub fn start(step: fn(i64, i64)) -> Result<Self> {
        let config = fs::read_to_string(chrony::CONFIG).context("cannot read chrony's settings")?;
        let clock = published().unwrap_or_else(|| {
            let saved = wire::load(SAVED).ok();
            let readings = local_readings();
            let clock = Clock::boot(saved, &readings);
            step(readings.own, clock.base);
            clock
        });
        publish(&clock)?;
        Ok(Self {
            sources: Sources::of(&config),
            clock,
            step,
            started_at: uptime(),
            last_saved: None,
        })
    }

    /// Takes the bases of the sources, and returns the pause before the next ones in seconds.
    pub fn update(
        &mut self,
        coordinators: Vec<Option<i64>>,
        servers: Vec<Option<i64>>,
    ) -> Result<u64> {
        let coordinates = self.sources.coordinates;
        let readings = Readings { coordinates, coordinators, servers, ..local_readings() };
        self.clock.update(&readings);
        publish(&self.clock)?;
        (self.step)(readings.own, self.clock.base);
        if let Some(saved) =
            self.clock.saved(readings.uptime).filter(|it| it.replaces(self.last_saved))
        {
            save(saved).unwrap_or_else(|error| eprintln!("cannot write {SAVED}: {error}"));
            self.last_saved = Some(saved);
        }
        Ok(self.clock.pause(readings.uptime - self.started_at))
    }
}

/// Runs until the program is stopped.
pub fn run() -> Result<()> {
    let mut service = Service::start(step)?;
    sd_notify::notify(&[NotifyState::Ready])?;
    let servers = poll_servers(service.sources.servers.clone())?;
    loop {
        let hosts = service.sources.coordinators.iter();
        let coordinators = hosts.map(|host| base_of(host, ntp::clock)).collect();
        let servers = servers.borrow().clone();
        pause(service.update(coordinators, servers)?);
    }
}

fn publish(clock: &Clock) -> Result<()> {
    wire::store(STATE, clock).context("cannot publish the time")
}

/// The readings that need no network.
fn local_readings() -> Readings {
    let pem = fs::read_to_string(Path::new(keeper::SECRETS).join("node.pem")).unwrap_or_default();
    let issued = Certificate::read(&pem).map_or(0, |certificate| certificate.not_before);
    let uptime = uptime();
    Readings { uptime, own: system() - uptime, issued, ..Readings::default() }
}

/// Asks the time servers in a thread, because the search for a name can take long.
fn poll_servers(servers: Vec<String>) -> io::Result<watch::Receiver<Vec<Option<i64>>>> {
    let (sender, bases) = watch::channel(vec![None; servers.len()]);
    thread::Builder::new().spawn(move || {
        let started_at = uptime();
        while sender.send(servers.iter().map(|host| base_of(host, ntp::time)).collect()).is_ok() {
            let seconds = poll(&sender.borrow(), uptime() - started_at);
            pause(seconds);
        }
    })?;
    Ok(bases)
}

/// Reads the time from the answer to a nonce.
type Reader = fn(&[u8], u64) -> Option<i64>;

/// The base of a host's clock, from the first of its addresses that answers.
fn base_of(host: &str, read: Reader) -> Option<i64> {
    let mut addresses = (host, NTP).to_socket_addrs().ok()?;
    let time = addresses.find_map(|address| request_time(address, read))?;
    Some(time - uptime())
}

fn request_time(server: SocketAddr, read: Reader) -> Option<i64> {
    let socket = UdpSocket::bind(if server.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
    socket.set_read_timeout(Some(Duration::from_secs(1))).ok()?;
    socket.connect(server).ok()?;
    let nonce = RandomState::new().hash_one(server);
    let mut answer = [0; 48];
    let sent_at = uptime();
    socket.send(&ntp::request(nonce)).ok()?;
    let length = socket.recv(&mut answer).ok()?;
    // An answer is outdated if this process has stood still.
    read(&answer[..length], nonce).filter(|_| uptime() - sent_at <= 2)
}

/// Steps the system clock from one base to another. A container shares the clock of its host, and
/// leaves it alone.
fn step(from: i64, to: i64) {
    if agree(from, to) || Path::new("/run/systemd/container").exists() {
        return;
    }
    match clock_settime(ClockId::CLOCK_REALTIME, TimeSpec::new(to + uptime(), 0)) {
        Ok(()) => eprintln!("the clock was stepped by {:+} s", to - from),
        Err(error) => eprintln!("cannot step the clock by {:+} s: {error}", to - from),
    }
}

fn save(saved: Saved) -> io::Result<()> {
    fs::replace_durably(SAVED, serde_json::to_vec(&saved)?)
}

#[expect(clippy::disallowed_methods, reason = "the step of another clock is no event")]
fn pause(seconds: u64) {
    thread::sleep(Duration::from_secs(seconds));
}
