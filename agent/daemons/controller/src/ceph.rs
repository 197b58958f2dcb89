//! Queries to the Ceph monitors through the program `trilith-rados`.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use serde_json::Value;
use tokio::time::timeout;
use trilith_cluster::rollout::health::Ceph;
use trilith_cluster::rollout::majors::ceph::Versions;
use trilith_cluster::rollout::monitors::{self, AnswerError};
use trilith_host::program::Program;
use trilith_node::ceph::pools::answer::Reply;
use trilith_types::names::{NodeId, NodeName};

/// The program that runs monitor commands. Its source explains why librados has a process of its own.
const PROGRAM: &str = "/usr/lib/trilith/trilith-rados";
/// The Ceph client name. Every node has its key, which permits read access and the commands in this file.
const USER: &str = "trilith";
/// The time limit for an answer. Without a quorum of monitors librados would wait for ever.
const LIMIT: Duration = Duration::from_secs(20);

/// Why a query or a change failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CephError {
    #[error("cannot start {program}: {source}")]
    Start { program: &'static str, source: io::Error },
    #[error("Ceph does not answer within {} s", .0.as_secs())]
    Late(Duration),
    #[error("it was interrupted while the state of the nodes was unknown; the cluster tries again")]
    Unconfirmed,
    #[error("Ceph does not answer: {0}")]
    Failed(String),
    #[error("cannot parse an answer of Ceph: {0}")]
    Form(#[from] serde_json::Error),
    #[error(transparent)]
    Answer(#[from] AnswerError),
    #[error("the monitors refuse: {0}")]
    Refused(String),
}

/// The hosts for which the monitors are asked whether all their OSDs may stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hosts {
    /// One host.
    Only(NodeId),
    /// All hosts.
    All,
}

/// Returns the state of Ceph, and whether the OSDs of the hosts may stop; on request also the versions of its daemons.
pub(crate) async fn look(
    hosts: Hosts,
    names: &BTreeMap<NodeName, NodeId>,
    with_versions: bool,
) -> Result<Ceph, CephError> {
    let (mut ceph, osds) = monitors::read(ask(&monitors::questions()).await?, names)?;
    if with_versions {
        ceph.versions = Some(Versions::read(ask(&Versions::questions()).await?, names, &osds)?);
    }
    let meant = |id: NodeId| hosts == Hosts::All || hosts == Hosts::Only(id);
    let asked: Vec<_> = osds.iter().filter(|(id, own)| meant(**id) && !own.is_empty()).collect();
    if asked.is_empty() {
        return Ok(ceph);
    }
    let questions: Vec<Value> = asked.iter().map(|(_, own)| monitors::may_stop(own)).collect();
    let replies = ask(&questions).await?;
    for ((id, _), reply) in asked.iter().zip(&replies) {
        ceph.stop.insert(**id, monitors::objection(reply));
    }
    Ok(ceph)
}

/// Sets or clears `noout` for a host.
pub(crate) async fn noout(host: &NodeName, set: bool) -> Result<(), CephError> {
    accepted(ask(&[monitors::noout(host, set)]).await?)
}

/// Checks the reply to a single command.
pub(crate) fn accepted(mut replies: Vec<Reply>) -> Result<(), CephError> {
    match replies.pop() {
        Some(Reply::Refusal(why)) => Err(CephError::Refused(why)),
        Some(Reply::Answer(_)) => Ok(()),
        None => Err(AnswerError::Missing.into()),
    }
}

/// Sends commands to the monitors.
pub(crate) async fn ask(commands: &[Value]) -> Result<Vec<Reply>, CephError> {
    ask_as(USER, commands).await
}

/// Sends commands with the key of the administrator, which only coordinators have.
pub(crate) async fn administer(commands: Vec<Value>) -> Result<Vec<Reply>, CephError> {
    ask_as("admin", &commands).await
}

async fn ask_as(user: &str, commands: &[Value]) -> Result<Vec<Reply>, CephError> {
    let arguments = [user.to_owned()].into_iter().chain(commands.iter().map(Value::to_string));
    let program = Program::new(PROGRAM, arguments);
    let output = timeout(LIMIT, program.output(&[])).await.map_err(|_| CephError::Late(LIMIT))?;
    let output = output.map_err(|source| CephError::Start { program: PROGRAM, source })?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        return Err(CephError::Failed(said));
    }
    let text = String::from_utf8_lossy(&output.stdout);
    text.lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
}
