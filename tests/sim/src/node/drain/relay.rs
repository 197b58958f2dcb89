//! The parts of a live migration by a coordinator that lie outside of the controllers: the agent of the coordinator, and
//! `trilith-drain between`.

use std::io;

use hyper::StatusCode;
use tokio::io::AsyncWriteExt as _;
use tokio::time::{Instant, sleep, timeout};
use trilith_config::cluster_file::NetworkName;
use trilith_controller::relay::{Agents, SILENCE};
use trilith_host::Boxed;
use trilith_http::HttpError;
use trilith_protocol::drain::relay::{FROM, Migration, Outcome};
use trilith_types::names::{NodeName, VmId};

use super::{PERIOD, node, post};
use crate::node::libvirt::{Answer, migration};
use crate::world::network::Route;
use crate::world::process::{Invocation, Process};
use crate::world::world;

/// The agents of the coordinators, which pass a request on to their controllers.
pub(crate) struct Coordinators;

impl Agents for Coordinators {
    fn ask(&self, coordinator: NodeName, it: Migration) -> Boxed<Result<Outcome, HttpError>> {
        Box::pin(ask(coordinator, it))
    }
}

async fn ask(coordinator: NodeName, it: Migration) -> Result<Outcome, HttpError> {
    let (world, from) = (world(), Process::current().server.id);
    let to = node(coordinator.as_str()).ok_or(io::Error::from(io::ErrorKind::HostUnreachable))?;
    let (server, route) = (world.server(to), Route { from, to, network: NetworkName::Cluster });
    let connect = async {
        world.network.pass(route).await;
        world.network.pass(route.back()).await;
    };
    timeout(SILENCE, connect).await.map_err(io::Error::from)?;
    // A stopped agent does not finish the handshake of TLS.
    let agent = server.process("agent").filter(|agent| agent.is_running());
    let agent = agent.ok_or(io::Error::from(io::ErrorKind::ConnectionRefused))?;
    let answer = agent.spawn(async move { post(&format!("{FROM}/{from}"), &it).await });
    let talk = async {
        let answer = answer.await;
        world.network.pass(route.back()).await;
        answer
    };
    let answer = tokio::select! {
        answer = talk => answer.ok(),
        () = silence(route) => None,
    };
    let code = StatusCode::SERVICE_UNAVAILABLE;
    let away = |error: anyhow::Error| HttpError::Refused {
        code,
        text: format!("the controller failed: {error}"),
    };
    answer.ok_or(HttpError::Late(SILENCE))?.map_err(away)
}

/// Waits until the kernel of the coordinator has answered no keep-alive for [`SILENCE`].
async fn silence(route: Route) {
    let mut heard = Instant::now();
    while heard.elapsed() < SILENCE {
        sleep(PERIOD).await;
        if world().network.connects(route) {
            heard = Instant::now();
        }
    }
}

/// `trilith-drain between UUID FROM TO [steady]`.
pub(crate) fn between(Invocation { program, mut stderr, .. }: Invocation) -> Boxed<u8> {
    let words = program.arguments.iter().map(|it| it.to_string_lossy().into_owned()).collect();
    Box::pin(async move {
        let Err(error) = migrate(words).await else { return 0 };
        drop(stderr.write_all(error.as_bytes()).await);
        1
    })
}

async fn migrate(words: Vec<String>) -> Answer<()> {
    let [_, vm, from, to, ..] = &words[..] else { return Err("too few arguments".to_owned()) };
    let vm = VmId::try_from(vm.clone()).map_err(|error| error.to_string())?;
    let (from, to) = node(from).zip(node(to)).ok_or("no such host")?;
    migration::migrate(vm, from, to).await
}
