//! Reads a node bundle and derives the node's identity and each subject's desired state.

mod search; // searches all sources for the newest bundle

use std::path::{Path, PathBuf};
use std::sync::Arc;

use trilith_cluster::apply::Configuration;
use trilith_config::bundle::{Bundle, BundleError};
use trilith_config::cluster_file;
use trilith_config::edition::Edition;
use trilith_config::enrollment::Enrollment;
use trilith_config::secrets::Secret;
use trilith_config::secrets::redact::Redactor;
use trilith_node::ceph::{self, keys, osds, pools};
use trilith_node::peers::Members;
use trilith_node::reach::{self, Target};
use trilith_node::render::Size;
use trilith_node::{desired, frr, libvirt, network, patroni, services, zookeeper};
use trilith_types::problem::Problem;
use trilith_types::status::NodeIdentity;

use crate::error::chain;
use crate::peers::Membership;
use crate::system::memory::Memory;
use crate::system::{capacity, var};

pub(crate) use crate::system::bundle::{in_memory, kept};
pub(crate) use search::{Findings, objection, search};

/// The result of reading one source.
#[derive(Debug)]
pub(crate) enum Reading {
    /// No bundle anywhere.
    Nothing,
    /// An unusable bundle, with every reason.
    Bad { problems: Vec<Problem> },
    /// A valid bundle.
    Good(Box<Found>),
}

/// A valid bundle for this machine.
#[derive(Debug)]
pub(crate) struct Found {
    /// The file that it was read from.
    pub(crate) source: PathBuf,
    /// The whole text, with its secrets.
    pub(crate) text: Secret,
    /// The edition of the bundle.
    pub(crate) edition: Edition,
    /// The same, with the cluster file, for operators.
    pub(crate) configuration: Configuration,
    /// The desired state derived from the bundle.
    pub(crate) assignment: Assignment,
    /// The cluster and node this machine is enrolled as with this bundle, if that has to be stored anew.
    pub(crate) joins: Option<Enrollment>,
    /// The problems of the sources searched before this one.
    pub(crate) problems: Vec<Problem>,
}

/// The node's identity, its peers, and each subject's desired state.
#[derive(Debug)]
pub(crate) struct Assignment {
    pub(crate) identity: NodeIdentity,
    /// Whether the node has a system disk to be installed on.
    pub(crate) installs: bool,
    /// Whether the node has a separate disk for `/var`.
    pub(crate) keeps_var: bool,
    /// Whether the firmware's network entries stay in front of the node's.
    pub(crate) network_boot_first: bool,
    /// Removes the node's secrets from texts that people read.
    pub(crate) redactor: Arc<Redactor>,
    pub(crate) peers: Membership,
    /// The machines that the node must reach after a change of its network.
    pub(crate) reach: Vec<Target>,
    pub(crate) network: network::Desired,
    pub(crate) services: services::Desired,
    /// The part of the services that the network depends on.
    pub(crate) routing: services::Desired,
    pub(crate) zookeeper: zookeeper::Desired,
    pub(crate) ceph: ceph::Desired,
    pub(crate) osds: osds::Desired,
    pub(crate) pools: pools::Desired,
    /// The keys in Ceph's monitors.
    pub(crate) keys: keys::Desired,
    pub(crate) patroni: patroni::Desired,
    pub(crate) frr: frr::Desired,
    pub(crate) libvirt: libvirt::Desired,
    pub(crate) vms: trilith_node::vms::orders::Desired,
    pub(crate) var: trilith_node::var_space::Desired,
}

fn bad(object: &str, reason: String) -> Reading {
    Reading::Bad { problems: vec![Problem { object: object.into(), reason }] }
}

/// Parses a text as a bundle and checks that it is for this machine.
pub(crate) fn judge(source: &Path, text: String, memory: &Memory) -> Reading {
    let bundle = match Bundle::parse(&text) {
        Ok(bundle) => bundle,
        Err(error) => return Reading::Bad { problems: problems(source, &error) },
    };
    let joins = match joins(&bundle, memory) {
        Ok(joins) => joins,
        Err(reason) => return bad(&source.display().to_string(), reason),
    };
    match assign(&bundle) {
        Some(assignment) => {
            let configuration = Configuration::of(&bundle, &text);
            Reading::Good(Box::new(Found {
                source: source.to_owned(),
                text: Secret::from(text),
                edition: bundle.edition,
                configuration,
                assignment,
                joins,
                problems: Vec::new(),
            }))
        }
        None => Reading::Bad { problems: problems(source, &BundleError::NoSuchNode(bundle.node)) },
    }
}

/// The enrollment of this bundle, if it has to be stored anew. Returns the reason if the bundle is not for this
/// machine.
fn joins(bundle: &Bundle, memory: &Memory) -> Result<Option<Enrollment>, String> {
    let Some(new) = Enrollment::of(bundle) else { return Ok(None) };
    let unreadable = |error: &dyn std::error::Error| {
        let path = memory.belonging_path().display();
        format!("cannot read this machine's enrollment from {path}: {}", chain(error))
    };
    let Some(text) = memory.belonging().map_err(|error| unreadable(&error))? else {
        return Ok(Some(new));
    };
    let own = Enrollment::parse(&text).map_err(|error| unreadable(&error))?;
    own.admits(&new, &bundle.signer).map_err(|refusal| refusal.to_string())?;
    Ok((own != new).then_some(new))
}

/// Derives the desired state of the whole node. `None` if the cluster has no such node, which no parsed bundle has.
fn assign(bundle: &Bundle) -> Option<Assignment> {
    let Bundle { node: id, config, secrets, signer: _, edition: _, resets: _ } = bundle;
    let about = config.node(*id)?;
    let identity = NodeIdentity {
        cluster: config.name.to_string(),
        id: (*id).into(),
        name: about.name.to_string(),
    };
    let circle = Members::new(config, *id)?;
    let size = Size { memory: capacity::memory(), var: var::size() };
    Some(Assignment {
        identity,
        installs: about.system_disk.is_some(),
        keeps_var: about.var_disk.is_some(),
        network_boot_first: about.network_boot_first,
        redactor: Arc::new(Redactor::new(secrets)),
        peers: Membership::new(circle, secrets),
        reach: reach::targets(config, *id),
        network: desired::network(config, *id)?,
        services: desired::services(config, *id, secrets, size)?,
        routing: desired::routing(config, *id, secrets)?,
        zookeeper: desired::zookeeper(config, *id, secrets),
        ceph: desired::ceph(config, *id, secrets),
        osds: desired::osds(config, *id, secrets),
        pools: desired::pools(config, secrets),
        keys: desired::keys(config, secrets),
        patroni: desired::patroni(config, *id, secrets),
        frr: desired::frr(config, *id, secrets)?,
        libvirt: desired::libvirt(config, *id, secrets),
        vms: desired::vms(config, *id, secrets),
        var: desired::var(config, *id),
    })
}

/// Lists every reason with its position.
fn problems(source: &Path, error: &BundleError) -> Vec<Problem> {
    match error {
        BundleError::BadConfig(problems) => problems
            .iter()
            .filter(|problem| problem.severity == cluster_file::Severity::Error)
            .map(|problem| in_config(source, problem))
            .collect(),
        BundleError::BadSecrets(problems) => {
            problems.iter().map(|problem| in_secrets(source, problem)).collect()
        }
        _ => {
            vec![Problem { object: source.display().to_string(), reason: chain(error).to_string() }]
        }
    }
}

/// Converts a problem of the cluster file inside the bundle. Its position is counted in the cluster file itself.
fn in_config(source: &Path, problem: &cluster_file::Problem) -> Problem {
    let cluster_file::Position { line, column, .. } = problem.position;
    let object = format!("{}, cluster file:{line}:{column}: {}", source.display(), problem.path);
    let help = problem.help.as_ref().map_or_default(|help| format!(" ({help})"));
    Problem { object, reason: format!("{}{help}", problem.reason) }
}

/// Converts a problem of the bundle's secrets.
fn in_secrets(source: &Path, problem: &Problem) -> Problem {
    let Problem { object, reason } = problem;
    Problem { object: format!("{}, {object}", source.display()), reason: reason.clone() }
}
