//! Finds the API of a cluster: by the cluster file, or by a stored login.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::Args;
use hyper::StatusCode;
use hyper::header::HeaderValue;
use tokio_rustls::TlsConnector;
use trilith_cluster::vms::api::{NodeList, NodeView};
use trilith_config::cluster_file::Config;
use trilith_config::secrets::Secret;
use trilith_endpoints as endpoints;
use trilith_types::names::{ClusterName, NodeName};

use super::{Api, Door, doors, has_code};
use crate::cluster::{Access, Cluster, file, nodes};
use crate::exit::Exit;
use crate::remote::login::store::{self, Login};
use crate::remote::login::trust;
use crate::remote::node::{agent, credential};
use crate::remote::token::file::token;

/// The options of every command that uses the API.
#[derive(Debug, Args)]
pub(crate) struct Reach {
    /// Cluster file [default: cluster.yaml, else the chosen login]
    #[arg(long, value_name = "FILE")]
    cluster: Option<PathBuf>,
    /// Use this stored login instead of a cluster file.
    #[arg(long, value_name = "NAME", value_parser = store::name)]
    login: Option<ClusterName>,
    /// File with an operator certificate or a token [default: operator.pem
    /// beside the cluster file, else the read-only certificate in the secrets
    /// file]
    #[arg(long, value_name = "FILE")]
    operator: Option<PathBuf>,
    #[command(flatten)]
    access: Access,
}

impl Reach {
    /// Reads the login, or the cluster file and the operator certificate. If the cluster file has errors, prints them and
    /// returns the exit code.
    pub(crate) fn open(&self) -> Result<Result<Api, Exit>> {
        let means_file =
            self.cluster.is_some() || self.operator.is_some() || self.access.is_given();
        if let Some(login) = store::select(self.login.as_ref(), means_file)? {
            return Api::logged_in(&login).map(Ok);
        }
        let path = self.cluster.as_deref().unwrap_or(Path::new(file::NAME));
        let cluster = match Cluster::read(path)? {
            Ok(cluster) => cluster,
            Err(exit) => return Ok(Err(exit)),
        };
        if !means_file {
            store::note_override(&cluster.config.name);
        }
        let credential = credential(path, self.operator.as_deref(), (&cluster, &self.access))?;
        Api::new(cluster, credential).map(Ok)
    }

    /// Does something with the API, unless the cluster file has errors.
    pub(crate) fn with(&self, work: impl FnOnce(&mut Api) -> Result<Exit>) -> Result<Exit> {
        match self.open()? {
            Ok(mut api) => work(&mut api),
            Err(exit) => Ok(exit),
        }
    }
}

/// Returns the value of the header `Authorization` with a token.
fn bearer(token: &str) -> Result<HeaderValue> {
    let mut value = HeaderValue::try_from(format!("Bearer {token}"))?;
    value.set_sensitive(true);
    Ok(value)
}

impl Api {
    /// Prepares connections to the API with an operator certificate or a token.
    pub(crate) fn new(cluster: Cluster, credential: Secret) -> Result<Self> {
        let tls = agent::api_connector(&credential)?;
        let api = Self::prepare(doors(&cluster.config), tls, credential)?;
        Ok(Self { cluster: Some(cluster), ..api })
    }

    /// Uses this address instead of those that the cluster file has for the nodes.
    pub(crate) fn redirect_to(&mut self, address: IpAddr) {
        for door in &mut self.nodes {
            door.redirect_to(address);
        }
    }

    /// Prepares connections to a URL, for requests that need no identity.
    pub(crate) fn at(url: &str, tls: TlsConnector) -> Result<Self> {
        Self::prepare(vec![Door::at(url)?], tls, String::new().into())
    }

    /// Prepares connections with a login.
    pub(crate) fn logged_in(login: &Login) -> Result<Self> {
        let Login { name, url, authorities, token, .. } = login;
        let file = format!("{}\n{authorities}", token.reveal()).into();
        let api = Self::prepare(vec![Door::at(url)?], trust::connector(authorities)?, file)?;
        let option = if login.is_sign_in { "" } else { " --token FILE" };
        Ok(Self { renewal: Some(format!("trilith login {url} --name {name}{option}")), ..api })
    }

    fn prepare(nodes: Vec<Door>, tls: TlsConnector, credential: Secret) -> Result<Self> {
        let token = token(&credential).map(bearer).transpose()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        Ok(Self { cluster: None, renewal: None, nodes, credential, tls, token, runtime })
    }

    /// Returns the cluster file. Fails for a login.
    pub(crate) fn config(&self) -> Result<&Config> {
        let config = self.cluster.as_ref().map(|it| &it.config);
        config.context(
            "a login is not enough for this command: name the cluster file with --cluster FILE",
        )
    }

    /// Returns the path of the cluster file; `None` for a login.
    pub(crate) fn cluster_file(&self) -> Option<&Path> {
        self.cluster.as_ref().map(|it| it.file.as_path())
    }

    /// Returns the name of the node with this ID or name, or the reason why there is none.
    pub(crate) fn node(&mut self, given: &str) -> Result<Result<NodeName, String>> {
        if let Some(Cluster { config, file, .. }) = &self.cluster {
            return Ok(nodes::find(config, file, given).map(|it| it.name.clone()));
        }
        let NodeList { nodes } = self.get(&endpoints::list_nodes())?;
        let is_meant = |it: &NodeView| {
            given.parse::<u16>() == Ok(u16::from(it.id))
                || given.eq_ignore_ascii_case(it.name.as_str())
        };
        Ok(nodes.into_iter().find(is_meant).map(|it| it.name).ok_or_else(|| {
            format!("the cluster has no node with the ID or name {given}: see `trilith status`")
        }))
    }

    /// Adds the remedy to the refusal of a login.
    pub(super) fn explain(&self, error: anyhow::Error) -> anyhow::Error {
        match &self.renewal {
            Some(command) if has_code(&error, StatusCode::UNAUTHORIZED) => {
                error.context(format!("the login is not valid, so run `{command}`"))
            }
            _ => error,
        }
    }
}
