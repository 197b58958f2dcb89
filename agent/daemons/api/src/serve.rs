//! Starts the listeners and the work in the background.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use axum::Router;
use trilith_cluster::vms::api::PORT;
use trilith_host::fs;
use trilith_host::task::{JoinSet, spawn};
use trilith_node::render::api::settings::{SETTINGS, Settings};
use trilith_node::services::owned::api::SECRETS;

use crate::api::{Api, Shared};
use crate::door::Door;
use crate::tls::{self, Tls, TlsError};
use crate::web::relay::Relay;
use crate::web::{FILES, Web};
use crate::{backups, peers, pvc, records, routes, seed};

/// Reads the settings of this node.
pub fn settings() -> Result<Settings, String> {
    let path = Path::new(SECRETS).join(SETTINGS);
    let text = fs::read_to_string(&path);
    let text = text.map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    // The error must not contain the text, which has a password in it.
    serde_json::from_str(&text)
        .map_err(|error| format!("cannot parse {}, line {}", path.display(), error.line()))
}

/// Starts the API without its listeners. Returns the routes, which need a [`crate::Client`] among the extensions of each
/// request, and the future that follows the records.
pub fn start(settings: Settings) -> (Router, impl Future<Output = !>) {
    let (api, follower) = start_work(settings);
    (routes::all(api), follower)
}

/// Starts the work in the background. It has no records unless the future is polled.
fn start_work(settings: Settings) -> (Shared, impl Future<Output = !>) {
    let (handle, follower) = records::new(&settings);
    let api = Api::new(settings, release(), handle);
    spawn(routes::events::follow(Arc::clone(&api)));
    spawn(seed::remove_leftovers(Arc::clone(&api)));
    spawn(seed::digests::convert(Arc::clone(&api)));
    backups::start(&api);
    spawn(crate::certificate::run(Arc::clone(&api)));
    spawn(crate::shares::run(Arc::clone(&api)));
    spawn(crate::monitor::feed(Arc::clone(&api)));
    spawn(peers::run(Arc::clone(&api), addresses(&api.settings)));
    (api, follower.run())
}

/// Runs until the program ends.
///
/// # Errors
/// The certificates cannot be used.
pub async fn run(settings: Settings) -> Result<!, TlsError> {
    let name = settings.name().map(|it| it.as_str().to_owned());
    let tls = Tls::new(tls::server(Path::new(SECRETS))?, name);
    tls.serve_stored(&settings);
    let addresses = addresses(&settings);
    let (api, follower) = start_work(settings);
    spawn(Arc::clone(&tls).follow(Arc::clone(&api)));
    let routes = routes::all(Arc::clone(&api));
    let relay = Relay { tls: trilith_tls::anonymous(Path::new(SECRETS))?, port: PORT };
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
    follower.await
}

/// The addresses on which this node listens.
fn addresses(settings: &Settings) -> Vec<IpAddr> {
    let own = settings.nodes.get(&settings.node);
    let mut addresses = own.map_or_default(|node| node.addresses.clone());
    addresses.extend(&settings.floating);
    addresses
}

/// The booted release (`IMAGE_VERSION`, os-release(5)). `None` if the system was not booted from an image.
fn release() -> Option<String> {
    let text = fs::read_to_string("/etc/os-release").ok()?;
    let version = text.lines().find_map(|line| line.strip_prefix("IMAGE_VERSION="))?;
    Some(version.trim_matches('"').to_owned())
}
