//! The real clock service. It reads the clocks of the coordinators over the network; time servers have the true time.

use std::time::Duration;

use anyhow::Result;
use tokio::time::sleep;
use trilith_clock::uptime;
use trilith_keeper::clock::Service;
use trilith_protocol::clock::agree;

use super::server;
use crate::world::network::Route;
use crate::world::world;

/// The time after which a request has no answer.
const PATIENCE: Duration = Duration::from_secs(1);

/// Runs the service.
pub(super) async fn run() -> Result<()> {
    let (mut service, own) = (Service::start(step)?, Some(server().id));
    loop {
        let mut coordinators = Vec::new();
        for host in &service.sources.coordinators {
            let answer = ask(host);
            sleep(answer.map_or(PATIENCE, |(time, _)| time)).await;
            coordinators.push(answer.map(|(_, base)| base));
        }
        let (world, count) = (world(), service.sources.servers.len());
        let way =
            world.network.outside_delay(own, None).and(world.network.outside_delay(None, own));
        let servers = vec![way.map(|_| base(world.time())); count];
        sleep(Duration::from_secs(service.update(coordinators, servers)?)).await;
    }
}

/// The time that a coordinator's answer takes, and the base of its clock; `None`: no answer arrives in time.
fn ask(host: &str) -> Option<(Duration, i64)> {
    let world = world();
    let (to, network) = world.owner(host.parse().ok()?)?;
    let route = Route { from: server().id, to, network };
    let time = world.network.delay(route)? + world.network.delay(route.back())?;
    (time < PATIENCE).then(|| (time, base(world.server(to).system_time())))
}

fn base(time: Duration) -> i64 {
    time.as_secs().cast_signed() - uptime()
}

fn step(from: i64, to: i64) {
    if !agree(from, to) {
        let server = server();
        server.clock_error.with(|error| *error += (to - from) * 1000);
        world().note(format_args!("{} steps its clock by {:+} s", server.name, to - from));
    }
}
