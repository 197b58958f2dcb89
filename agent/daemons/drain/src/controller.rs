//! Asks the controller of this node to have a VM migrated.

use std::time::Duration;

use anyhow::Result;
use hyper::Request;
use tokio::net::UnixStream;
use trilith_node::render::rollout::settings::SOCKET;
use trilith_protocol::drain::Move;
use trilith_protocol::drain::relay::{Migration, Outcome, PATH};

/// Returns when the migration is over.
pub(crate) fn migrate(it: &Move) -> Outcome {
    ask(it).unwrap_or_else(|error| Outcome::Interrupted(format!("the controller: {error:#}")))
}

fn ask(it: &Move) -> Result<Outcome> {
    let migration =
        Migration { vm: it.vm.clone().try_into()?, to: it.to.clone(), steady: it.steady };
    let request = Request::post(PATH).header("host", "trilith");
    let request = request.header("content-type", "application/json");
    let request = request.body(serde_json::to_string(&migration)?)?;
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let stream = UnixStream::connect(SOCKET).await?;
        Ok(serde_json::from_slice(&trilith_http::ask(stream, request, Duration::MAX).await?)?)
    })
}
