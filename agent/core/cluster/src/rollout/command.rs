//! Commands of operators to a rollout, and the request that follows from each.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_types::names::{NodeId, NodeName};
use trilith_types::version::Version;

use super::majors::Service;
use super::{Request, RequestState, View};

/// A command of an operator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Command {
    /// Upgrade the cluster to a release.
    Upgrade {
        /// The release.
        version: Version,
        /// Whether nodes on which the release has failed try it once more.
        #[serde(default)]
        again: bool,
        /// Nodes to skip.
        #[serde(default)]
        without: BTreeSet<NodeId>,
    },
    /// Begin no further node until the rollout is resumed.
    Pause,
    /// Continue a rollout that is paused, or that VMs have stopped.
    Resume,
    /// Begin no further node, and end the rollout.
    Abort,
}

/// A command as the agent passes it on to the rollout program.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OperatorCommand<C = Command> {
    /// The command.
    pub command: C,
    /// The operator: the subject of the certificate that the agent has checked.
    pub who: String,
}

/// The operator and the time of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operator {
    /// The subject of the operator's certificate.
    pub who: String,
    /// The time in seconds since 1970-01-01 UTC. Only displayed.
    pub at: u64,
}

/// Why a command is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Refusal {
    #[error("there is no rollout")]
    Nothing,
    #[error("the rollout to {0} is aborted: begin another one")]
    Aborted(Version),
    #[error("the rollout to {0} is not paused")]
    NotPaused(Version),
    #[error("the rollout to {0} is under way: abort it first")]
    UnderWay(Version),
    #[error("the rollout to {0} is already under way")]
    Same(Version),
    #[error("the rollout to {0} is paused: resume it")]
    Paused(Version),
    #[error(
        "{node} runs {running}, which is newer than {version}: a rollout only goes to newer releases"
    )]
    Older { node: NodeName, running: Version, version: Version },
    #[error("{version} has failed on {node}: {why}; use --again to try it once more")]
    Failed { node: NodeName, version: Version, why: String },
    #[error("the upgrade of {0} is under way: wait until it has finished")]
    Major(Service),
    #[error("the cluster has no node {0}")]
    Unknown(NodeId),
    #[error("node {node} is being upgraded to {version}: wait until it has finished")]
    Upgrading { node: NodeId, version: Version },
}

/// The request after this command.
///
/// # Errors
/// The command is not possible in the present state of the rollout.
pub fn command(view: &View, command: &Command, speaker: Operator) -> Result<Request, Refusal> {
    let state = match command {
        Command::Upgrade { version, again, without } => {
            let number =
                view.request.as_ref().map_or(1, |request| request.number.saturating_add(1));
            let Operator { who, at } = speaker;
            let (version, without, again) = (version.clone(), without.clone(), *again);
            let request =
                Request { number, version, state: RequestState::Running, again, without, who, at };
            return may_begin(view, &request).map(|()| request);
        }
        Command::Pause => RequestState::Paused,
        Command::Resume => RequestState::Running,
        Command::Abort => RequestState::Aborted,
    };
    let request = view.request.clone().ok_or(Refusal::Nothing)?;
    match (request.state, state) {
        (RequestState::Aborted, _) => Err(Refusal::Aborted(request.version)),
        (RequestState::Paused, RequestState::Paused) => Err(Refusal::Paused(request.version)),
        (RequestState::Running, RequestState::Running) if view.is_resumable(&request) => {
            // A halt holds only for the number of its rollout.
            let number = request.number.saturating_add(1);
            Ok(Request { number, who: speaker.who, at: speaker.at, ..request })
        }
        (RequestState::Running, RequestState::Running) => Err(Refusal::NotPaused(request.version)),
        (_, state) => Ok(Request { state, who: speaker.who, at: speaker.at, ..request }),
    }
}

fn may_begin(view: &View, request: &Request) -> Result<(), Refusal> {
    if let Some(id) = request.without.iter().find(|id| !view.nodes.contains_key(id)) {
        return Err(Refusal::Unknown(*id));
    }
    if let Some(service) = view.majors.under_way() {
        return Err(Refusal::Major(service));
    }
    under_way(view, request)?;
    for (_, member) in view.meant(request) {
        let Some(report) = &member.report else { continue };
        let (node, version) = (member.name.clone(), request.version.clone());
        if report.running > version {
            return Err(Refusal::Older { node, running: report.running.clone(), version });
        }
        if let Some(why) = member.failure(request) {
            return Err(Refusal::Failed { node, version, why });
        }
    }
    Ok(())
}

/// Only one rollout can run at a time. A rollout that a failure has stopped may be begun again to the same release.
fn under_way(view: &View, request: &Request) -> Result<(), Refusal> {
    let Some(now) = &view.request else { return Ok(()) };
    let stopped = now.state == RequestState::Aborted || view.is_over(now);
    let version = now.version.clone();
    if !stopped {
        match now.state {
            _ if now.version != request.version => return Err(Refusal::UnderWay(version)),
            RequestState::Paused => return Err(Refusal::Paused(version)),
            _ if request.again && !view.failures(now).is_empty() => {}
            // The new request skips other nodes.
            _ if request.without != now.without => {}
            _ => return Err(Refusal::Same(version)),
        }
    }
    match &view.upgrading {
        Some(upgrading) if upgrading.activated() && !request.without.contains(&upgrading.node) => {
            Err(Refusal::Upgrading { node: upgrading.node, version: upgrading.version.clone() })
        }
        _ => Ok(()),
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Upgrade { version, again, without } => {
                write!(f, "upgrade to {version}")?;
                f.write_str(if *again { ", also on nodes where it has failed" } else { "" })?;
                without.iter().try_for_each(|node| write!(f, ", without node {node}"))
            }
            Self::Pause => f.write_str("pause"),
            Self::Resume => f.write_str("resume"),
            Self::Abort => f.write_str("abort"),
        }
    }
}
