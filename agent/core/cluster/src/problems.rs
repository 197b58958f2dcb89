//! A problem that needs a person.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use trilith_types::names::{NodeId, NodeName};
use trilith_types::problem::Urgency;
use utoipa::ToSchema;

/// The most texts in [`Attention::related`].
const RELATED: usize = 10;

/// A problem that needs a person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Attention {
    /// A name that stays while its text changes. Problems with the same ID are one alert.
    pub id: String,
    /// Its urgency.
    pub urgency: Urgency,
    /// Its kind.
    pub cause: Cause,
    /// The nodes that have it; empty: the cluster as a whole.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>)]
    pub nodes: Vec<NodeName>,
    /// The subject of the agent that reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// The problem, for people.
    pub text: String,
    /// Its consequence, for people.
    pub consequence: String,
    /// The command or the action that helps, for people.
    pub help: String,
    /// Names for what was found, such as VMs or disks. They stay while the text changes. An alert with a new one is sent
    /// again, also after its acknowledgement.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub findings: BTreeSet<String>,
    /// Up to ten further problems that probably have the same cause, and a note if there are more.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub related: Vec<String>,
    /// When it began, in seconds since 1970-01-01 UTC; missing if no monitor has seen it yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
    /// Whether it follows from a planned restart or a command, so that it raises no alert.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub expected: bool,
}

/// The kind of a problem, in the order in which problems of the same urgency are listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// Nodes do not answer.
    Silent,
    /// Nodes answer, but have lost a service, a network or their lease.
    Node,
    /// A service has no leader or no majority.
    Quorum,
    /// Data in Ceph is unavailable, or OSDs are down.
    Data,
    /// A record cannot be read, or a QEMU or a volume does not match it.
    Records,
    /// A VM is not in the state that it should have.
    Vm,
    /// A node cannot set up the networks of VMs.
    Networks,
    /// A rollout has stopped or cannot continue by itself.
    Rollout,
    /// Nodes refuse a release.
    Release,
    /// Node bundles have problems.
    Bundle,
    /// Subjects of nodes report problems.
    Subject,
    /// The VMs of a node that fails would not start elsewhere.
    Availability,
    /// Backups have failed, or are damaged.
    Backups,
    /// A replica is too old, or needs a decision.
    Replicas,
    /// A disk is about to fail.
    Disk,
    /// A server is too hot.
    Heat,
    /// Memory, a power supply, a fan or another component of a server fails.
    Hardware,
    /// Ceph will be full soon.
    Space,
    /// The processes of a node wait for memory or disks.
    Pressure,
    /// Clocks differ, or no time server answers.
    Clock,
    /// Certificates expire soon.
    Certificate,
    /// The signatures of releases expire soon.
    Signatures,
    /// An upgrade is due.
    Updates,
    /// Alerts cannot be sent.
    Receiver,
    /// A test, or a kind that this release does not know.
    #[serde(other)]
    Other,
}

impl Cause {
    /// The consequence, unless a problem names a more exact one.
    fn consequence(self) -> &'static str {
        match self {
            Self::Silent | Self::Node | Self::Subject => "the node does not do all of its work",
            Self::Quorum => "VMs cannot be changed or recovered",
            Self::Data => "some data lacks copies",
            Self::Records => "the cluster cannot manage this object",
            Self::Networks => "VMs may have no network",
            Self::Vm => "its services are unavailable",
            Self::Rollout | Self::Release => "nodes stay on their present releases",
            Self::Bundle => "the node may not follow the cluster file",
            Self::Availability => "VMs may stay down after the failure of a node",
            Self::Backups => "recent data may have no backup",
            Self::Replicas => "the loss of a site would cost more data than planned",
            Self::Disk => "the disk may fail soon",
            Self::Heat => "the server may slow down or switch off",
            Self::Hardware => "the server may fail",
            Self::Space => "then imports wait, and Ceph may have no room to rebuild a lost disk",
            Self::Pressure => "VMs and storage are slow",
            Self::Clock => "with a wrong clock, nodes can refuse certificates and Ceph's tickets",
            Self::Certificate => "then the node drops out of the cluster",
            Self::Signatures => "nodes refuse releases with expired signatures",
            Self::Updates => "the nodes may lack security fixes",
            Self::Receiver => "people may miss alerts",
            Self::Other => "none is known",
        }
    }
}

impl Attention {
    /// A problem of the whole cluster. Its ID consists of the words of `name`.
    pub fn new(name: &str, urgency: Urgency, cause: Cause, text: String, help: String) -> Self {
        let words: Vec<&str> =
            name.split(|c: char| !c.is_ascii_alphanumeric()).filter(|it| !it.is_empty()).collect();
        let (id, consequence) = (words.join("-").to_lowercase(), cause.consequence().to_owned());
        Self {
            id,
            urgency,
            cause,
            nodes: Vec::new(),
            subject: None,
            text,
            consequence,
            help,
            findings: BTreeSet::new(),
            related: Vec::new(),
            since: None,
            expected: false,
        }
    }

    /// The same problem on these nodes.
    #[must_use]
    pub fn on<'a>(self, nodes: impl IntoIterator<Item = &'a NodeName>) -> Self {
        Self { nodes: nodes.into_iter().cloned().collect(), ..self }
    }

    /// The same problem with these further [findings](Self::findings).
    #[must_use]
    pub fn about(mut self, findings: impl IntoIterator<Item = impl ToString>) -> Self {
        self.findings.extend(findings.into_iter().map(|it| it.to_string()));
        self
    }

    /// The same problem with this consequence.
    #[must_use]
    pub fn so(self, consequence: impl Into<String>) -> Self {
        Self { consequence: consequence.into(), ..self }
    }

    /// Whether it is the fault of nodes, from which other problems follow.
    pub fn is_fault(&self) -> bool {
        self.cause <= Cause::Node && self.urgency != Urgency::Later
    }

    /// Adds the text of a problem with the same cause.
    pub(crate) fn relate(&mut self, text: String) {
        match self.related.len() {
            ..RELATED => self.related.push(text),
            RELATED => self.related.push("more, which are not listed here".into()),
            _ => {}
        }
    }
}

/// Something that is unknown, unreadable, or not as its record requires.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    /// The problem that it becomes. Its help is a command without `trilith`.
    pub(crate) problem: Attention,
    /// Its kind among the differences of the same object. Each kind has its own timer.
    pub(crate) kind: String,
    /// The seconds that it may last beyond the wait; `None`: it is a problem at once.
    pub(crate) patience: Option<u64>,
    /// The remaining work, in any unit. Each new minimum restarts the timer.
    pub(crate) left: u64,
    /// Whether it is normal while a rollout upgrades a node.
    pub(crate) awaits_rollout: bool,
    /// The nodes whose moves it waits for. Each report of their drain programs restarts the timer.
    #[serde(default)]
    pub(crate) drains: BTreeSet<NodeId>,
    /// The volume in Ceph during whose upload it is normal. An upload fails by itself if it makes no progress.
    #[serde(default)]
    pub(crate) upload: Option<String>,
}

impl Difference {
    /// A risk that is a problem at once. `name` gives its ID, and `trilith COMMAND` shows more.
    pub fn new(name: &str, cause: Cause, text: &str, command: &str) -> Self {
        let problem = Attention::new(name, Urgency::Risk, cause, line(text), command.into());
        let (kind, drains) = (String::new(), BTreeSet::new());
        Self { problem, kind, patience: None, left: 0, awaits_rollout: false, drains, upload: None }
    }

    /// The same, but a problem only after the wait and so many further seconds.
    #[must_use]
    pub fn lasting(self, kind: &str, seconds: u64) -> Self {
        Self { kind: kind.into(), patience: Some(seconds), ..self }
    }

    /// The same on these nodes.
    #[must_use]
    pub fn on<'a>(self, nodes: impl IntoIterator<Item = &'a NodeName>) -> Self {
        Self { problem: self.problem.on(nodes), ..self }
    }

    /// The same with these [findings](Attention::findings).
    #[must_use]
    pub fn about(self, findings: impl IntoIterator<Item = impl ToString>) -> Self {
        Self { problem: self.problem.about(findings), ..self }
    }

    /// The same with this urgency and consequence.
    #[must_use]
    pub fn so(self, urgency: Urgency, consequence: &str) -> Self {
        Self { problem: Attention { urgency, ..self.problem.so(consequence) }, ..self }
    }

    /// An upload that has rested for a day. `object`: its kind and name. `volume`: its target in Ceph, or the beginning of
    /// the names of all volumes of a VM.
    pub fn abandoned(object: &str, volume: String, command: &str) -> Self {
        let text = format!("the upload of the {object} is unfinished: repeat it, or delete it");
        let it = Self::new(&format!("upload {object}"), Cause::Records, &text, command);
        let it = it.so(Urgency::Risk, "its data takes space in Ceph").lasting("", 86_400);
        Self { upload: Some(volume), ..it }
    }

    /// A difference of a VM. `text` continues its name.
    pub(crate) fn of_vm(name: &str, text: &str) -> Self {
        let (text, command) = (format!("the VM {name} {text}"), format!("vm show {name}"));
        Self::new(&format!("vm {name}"), Cause::Vm, &text, &command)
            .so(Urgency::Risk, "the VM may not be as its record requires")
    }

    pub(crate) fn outage(self) -> Self {
        self.so(Urgency::Outage, "its services are unavailable")
    }

    pub(crate) fn key(&self) -> String {
        let nodes: Vec<&str> = self.problem.nodes.iter().map(NodeName::as_str).collect();
        format!("{} {} {}", self.problem.id, self.kind, nodes.join(","))
    }
}

/// Joins names. Of more than four, only the first three are named.
pub(crate) fn list(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [start @ .., last] if names.len() <= 4 => format!("{} and {last}", start.join(", ")),
        many => format!("{} and {} others", many[..3].join(", "), many.len() - 3),
    }
}

/// The longest text in an event, in characters.
const TEXT: usize = 500;

/// Makes a text one short line, which cannot control a terminal.
pub fn line(text: &str) -> String {
    text.chars().take(TEXT).map(|letter| if letter.is_control() { ' ' } else { letter }).collect()
}
