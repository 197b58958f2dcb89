//! Gets the newest kit from the nodes or from a target of backups. Neither is trusted: only the code decides.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use clap::Args;
use futures_util::future::join_all;
use reqwest::{Client, StatusCode};
use trilith_config::recovery::{Code, holders};
use trilith_config::{cluster_file, operators};
use trilith_endpoints::{Declaration as _, get_recovery_kit};
use trilith_repository::{Bucket, Folder, S3, Store, kits};
use trilith_types::backups::REGION;

use super::{Content, open};
use crate::exit;
use crate::release::block_on;

/// The time in which a node must accept a connection, and that for its whole answer.
const CONNECT: Duration = Duration::from_secs(5);
const ANSWER: Duration = Duration::from_mins(1);
/// The longest answer, in bytes.
const LONGEST: usize = 4 << 20;

/// The place of the kit.
#[derive(Debug, Args)]
pub(super) struct Source {
    /// Address or host name of a running node.
    #[arg(
        long,
        value_name = "ADDRESS",
        required_unless_present = "target",
        conflicts_with = "target"
    )]
    node: Option<String>,
    /// Folder or S3 address of a target of backups, followed by /CLUSTER.
    #[arg(long, value_name = "PLACE")]
    target: Option<String>,
    /// File with `ACCESS_KEY:SECRET_KEY` for an S3 store; any key that may read the bucket.
    #[arg(long, value_name = "FILE", conflicts_with = "node")]
    secret: Option<PathBuf>,
    /// Region of the S3 store.
    #[arg(long, value_name = "NAME", default_value = REGION, requires = "secret")]
    region: String,
    /// File with the certificate of the S3 store's private authority, in PEM.
    #[arg(long, value_name = "FILE", requires = "secret")]
    authority: Option<PathBuf>,
}

impl Source {
    /// Returns the content of the newest kit that the code opens.
    pub(super) fn newest(&self, code: &Code) -> Result<Content> {
        let place = self.node.as_ref().or(self.target.as_ref()).map_or("", String::as_str);
        let found = if self.node.is_some() {
            block_on(from_nodes(place, code))
        } else {
            self.store(place).and_then(|store| from_target(&*store, code))
        };
        found.with_context(|| format!("cannot recover from {place}"))
    }

    fn store(&self, place: &str) -> Result<Box<dyn Store>> {
        if !place.contains("://") {
            return Ok(Box::new(Folder(place.into())));
        }
        // Editors on Windows add a byte order mark.
        let read = |path: &Path| {
            let text = fs::read_to_string(path).map(|text| text.replace('\u{feff}', ""));
            text.with_context(|| format!("cannot read {}", path.display()))
        };
        let secret = self.secret.as_deref().context(
            "an S3 store needs --secret: if its keys are lost as well, create new ones at its provider",
        )?;
        Ok(Box::new(S3::new(Bucket {
            url: place,
            region: &self.region,
            account: &read(secret)?,
            authority: self.authority.as_deref().map(read).transpose()?.as_deref(),
            as_of: None,
        })?))
    }
}

/// Opens all kits of a target, because their names are not authenticated.
pub(super) fn from_target(store: &dyn Store, code: &Code) -> Result<Content> {
    let (mut opened, mut failure) = (Vec::new(), None);
    for path in kits(store)? {
        match store.get(&path).map_err(Into::into).and_then(|kit| open(code, &kit)) {
            Ok(content) => opened.push(content),
            Err(error) if opened.is_empty() => failure = failure.or(Some(error.context(path))),
            Err(_) => {}
        }
    }
    let Some(newest) = opened.into_iter().max_by_key(|content| content.edition) else {
        return Err(failure.unwrap_or_else(|| {
            anyhow!(
                "it has no recovery kit: the last part of its path must be the name of the cluster"
            )
        }));
    };
    if let Some(error) = failure {
        exit::note(&format!("an older kit is used, and may lack the last changes: {error:#}"));
    }
    Ok(newest)
}

/// Asks one node, and then all that should have a kit: the first may have missed a change, or hide it.
pub(super) async fn from_nodes(node: &str, code: &Code) -> Result<Content> {
    // The cluster's authority is inside the kit, and the request has no secret.
    let client = Client::builder().tls_danger_accept_invalid_certs(true).https_only(true);
    let client = client.no_proxy().connect_timeout(CONNECT).timeout(ANSWER).build()?;
    let first = ask(&client, host(node), code).await?;
    let Ok(config) = cluster_file::load(&first.cluster) else { return Ok(first) };
    let nodes = holders(&config).into_iter().filter_map(|id| config.node(id));
    let hosts = nodes.flat_map(operators::addresses).map(|address| host(&address.to_string()));
    let others = join_all(hosts.map(|host| ask(&client, host, code))).await.into_iter().flatten();
    Ok(others
        .fold(first, |newest, other| if other.edition > newest.edition { other } else { newest }))
}

/// A node as the host of a URL.
fn host(node: &str) -> String {
    let address = node.parse().map(|ip: IpAddr| SocketAddr::new(ip, 443).to_string());
    address.unwrap_or_else(|_| node.trim_start_matches("https://").trim_end_matches('/').to_owned())
}

async fn ask(client: &Client, host: String, code: &Code) -> Result<Content> {
    let path = get_recovery_kit::ENDPOINT.path;
    let mut answer = client.get(format!("https://{host}{path}")).send().await?;
    let status = answer.status();
    ensure!(
        ![StatusCode::NOT_FOUND, StatusCode::UNAUTHORIZED].contains(&status),
        "it has no recovery kit: try a coordinator, or a target of backups"
    );
    ensure!(status.is_success(), "it answers {status}: try a coordinator");
    let mut kit = Vec::new();
    while let Some(piece) = answer.chunk().await? {
        kit.extend_from_slice(&piece);
        ensure!(kit.len() <= LONGEST, "its answer is too long for a recovery kit");
    }
    open(code, &kit)
}
