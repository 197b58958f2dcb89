//! Starts the listeners and the task that follows the records.

use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;

use tokio::task::JoinSet;
use trilith_core::cluster::vms::api::PORT;
use trilith_core::node::render::api::settings::Settings;
use trilith_core::node::services::owned::api::SECRETS;

use crate::api::Api;
use crate::door::Door;
use crate::tls::{self, TlsError};
use crate::web::relay::Relay;
use crate::web::{FILES, Web};
use crate::{backups, peers, pvc, records, routes, seed};

/// Runs until the program ends.
///
/// # Errors
/// The certificates cannot be used.
pub(crate) async fn run(settings: Settings) -> Result<Infallible, TlsError> {
    let tls = tls::server(Path::new(SECRETS))?;
    let own = settings.nodes.get(&settings.node);
    let mut addresses = own.map(|node| node.addresses.clone()).unwrap_or_default();
    addresses.extend(&settings.floating);
    let (handle, follower) = records::new(&settings);
    let api = Api::new(settings, release(), handle);
    tokio::spawn(routes::events::follow(Arc::clone(&api)));
    tokio::spawn(seed::remove_leftovers(Arc::clone(&api)));
    backups::start(&api);
    tokio::spawn(crate::monitor::feed(Arc::clone(&api)));
    tokio::spawn(peers::run(Arc::clone(&api), addresses.clone()));
    let routes = routes::all(Arc::clone(&api));
    let relay = Relay { tls: tls::relay(Path::new(SECRETS))?, port: PORT };
    let web = Web { api: Arc::clone(&api), files: FILES.into(), relay };
    let adapter = pvc::routes(api, routes.clone()).map(|it| Door::new(Arc::clone(&tls), it));
    let door = Door::new(tls, web.around(routes));
    // Dropped, with all connections, when this function ends.
    let mut listeners = JoinSet::new();
    for ip in addresses {
        listeners.spawn(Arc::clone(&door).listen(ip, PORT));
        if let Some(adapter) = &adapter {
            listeners.spawn(Arc::clone(adapter).listen(ip, pvc::PORT));
        }
    }
    Ok(follower.run().await)
}

/// The booted release (`IMAGE_VERSION`, os-release(5)). `None` if the system was not booted from an image.
fn release() -> Option<String> {
    let text = std::fs::read_to_string("/etc/os-release").ok()?;
    let version = text.lines().find_map(|line| line.strip_prefix("IMAGE_VERSION="))?;
    Some(version.trim_matches('"').to_owned())
}
