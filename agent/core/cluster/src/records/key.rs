//! The kinds of entries, with their paths and the types of their values.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::marker::PhantomData;
use std::ops::Deref;

use serde::Serialize;
use trilith_protocol::keeper::Handover;
use trilith_types::names::{NodeId, VmId, VmName};

use super::part::Summary;
use super::stored::access::{RevokedOperator, SignIn, Token, User};
use super::stored::backups::Installation;
use super::stored::backups::inventory::Inventory;
use super::stored::backups::jobs::Job;
use super::stored::certificate::Renewal;
use super::stored::fencing::{Fence, Hold, Problems};
use super::stored::networks::Published;
use super::stored::replicas::Replica;
use super::stored::replicas::peers::Peer;
use super::stored::shutdown::{Absences, Reading, Shutdown};
use super::stored::vms::snapshots::Results;
use super::stored::vms::tasks::Task;
use super::stored::vms::volume::Volume;
use super::stored::vms::{Common, Image, Measures, NodeVms, Repaired, Rollbacks, Template, Vm};

/// Root of the records in ZooKeeper.
pub const TREE: &str = "/trilith/vms";

/// Defines [`Kind`] from the path of each kind below [`TREE`], in which `*` is the name of an entry.
macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident = $pattern:literal,)*) => {
        /// A kind of entry. Coordinators write all of them, except for the report and the mark of a node.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Kind {
            $(#[doc = concat!("`", $pattern, "`:")] $(#[$doc])* $kind,)*
        }

        const PATTERNS: &[(Kind, &str)] = &[$((Kind::$kind, $pattern),)*];

        impl Kind {
            fn pattern(self) -> &'static str {
                match self {
                    $(Self::$kind => $pattern,)*
                }
            }
        }
    };
}

kinds! {
    /// a [`Vm`], by its ID.
    Vm = "records/*",
    /// the ID of the VM with this name.
    Name = "names/*",
    /// the [`Results`] of a VM, by its ID. They are not in its record, so that older releases can handle a VM with snapshots.
    Freezes = "freezes/*",
    /// an [`Image`].
    Image = "images/*",
    /// a [`Volume`].
    Volume = "volumes/*",
    /// a VM that arrives from PVC (`trilith_pvc::imports::Import`).
    Import = "imports/*",
    /// an object of PVC's clients (`trilith_pvc::objects::Object`).
    Pvc = "pvc/*",
    /// a [`Template`].
    Template = "templates/*",
    /// a [`Task`], by its ID.
    Task = "tasks/*",
    /// a [`Job`], by its ID.
    Job = "jobs/*",
    /// the [`Inventory`] of a target of backups.
    Inventory = "target-*",
    /// the [`Installation`].
    Installation = "installation",
    /// a [`Peer`].
    Peer = "peers/*",
    /// a [`Replica`], by the ID of its VM.
    Replica = "replicas/*",
    /// a [`Token`].
    Token = "tokens/*",
    /// a [`User`].
    User = "users/*",
    /// a [`SignIn`], by its ID.
    SignIn = "sign-ins/*",
    /// a [`RevokedOperator`].
    Revoked = "revoked/*",
    /// `null`. Each change that gives or takes rights replaces it.
    Rights = "counters/rights",
    /// the [`NodeVms`] of a node, by its ID. This node writes it.
    Report = "nodes/*",
    /// empty and ephemeral: the node has a session. This node writes it.
    Alive = "nodes/*/alive",
    /// the [`Fence`] of a node, by its ID.
    Fence = "fences/*",
    /// ephemeral: the [`Rollbacks`].
    Rollbacks = "rollbacks",
    /// a number that changes whenever places are chosen.
    Places = "places",
    /// the number of the last rollout after which VMs have returned to the nodes that their rules want.
    Repaired = "repaired",
    /// the IDs of the nodes that are drained.
    Drained = "drained",
    /// the [`Common`] CPU features.
    Cpus = "cpus",
    /// the [`Absences`].
    Absences = "absences",
    /// the [`Measures`] against full pools.
    Space = "space",
    /// the [`Problems`] of BMCs and outlets.
    Bmcs = "bmcs",
    /// the [`Published`] zones of DNS.
    Dns = "dns",
    /// the [`Renewal`] of the certificate for `api.name`.
    Certificate = "certificate",
    /// the last [`Hold`].
    Hold = "hold",
    /// the [`Shutdown`] of the whole cluster.
    Shutdown = "shutdown",
    /// ephemeral: the [`Reading`] of a coordinator, by its ID.
    Ups = "ups/*",
    /// the last [`Handover`].
    Handover = "handover",
    /// ephemeral: the ID of the node whose controller decides.
    Lock = "lock",
    /// the IDs of the VMs whose records name a hypervisor of a large cluster, by its ID.
    Share = "shares/*",
    /// the [`Summary`] of the reports in a large cluster.
    Summary = "summary",
    /// a [`Tenant`](trilith_types::networks::Tenant).
    Tenant = "tenants/*",
    /// a [`Network`](trilith_types::networks::Network).
    Network = "networks/*",
    /// a [`Group`](trilith_types::networks::Group).
    Group = "groups/*",
    /// a [`Public`](trilith_types::networks::Public).
    Public = "publics/*",
    /// a [`Port`](trilith_types::networks::Port), by its Ethernet address.
    Port = "ports/*",
    /// the Ethernet address of a port, by `NETWORK,ADDRESS`. Creating the entry reserves the address.
    Address = "addresses/*",
    /// the number of changes of networks. Each change but the removal of a VM's ports replaces it.
    Counter = "counters/networks",
}

impl Kind {
    /// All kinds.
    pub fn all() -> impl Iterator<Item = Self> {
        PATTERNS.iter().map(|(kind, _)| *kind)
    }

    /// The path of its only entry, or of the folder with its entries.
    pub fn root(self) -> String {
        format!("{TREE}/{}", self.pattern().trim_end_matches("/*"))
    }
}

/// The paths of the folders below [`TREE`], which the controller creates.
pub fn folders() -> BTreeSet<String> {
    let folders = PATTERNS.iter().filter_map(|(_, pattern)| pattern.split_once('/'));
    folders.map(|(folder, _)| format!("{TREE}/{folder}")).collect()
}

/// The place of an entry, without the type of its value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Location {
    /// Its kind.
    pub kind: Kind,
    /// Its name; empty if the kind has only one entry.
    pub name: String,
}

impl Location {
    /// The entry with this path; `None`: it is a folder, in another tree, or of a kind that only newer releases know.
    pub fn of(path: &str) -> Option<Self> {
        let path = path.strip_prefix(TREE)?.strip_prefix('/')?;
        PATTERNS.iter().find_map(|(kind, pattern)| {
            let name = match pattern.split_once('*') {
                Some((before, after)) => path.strip_prefix(before)?.strip_suffix(after)?,
                None => (path == *pattern).then_some("")?,
            };
            (!name.contains('/')).then(|| Self { kind: *kind, name: name.to_owned() })
        })
    }

    /// Its path in ZooKeeper.
    pub fn path(&self) -> String {
        format!("{TREE}/{}", self.kind.pattern().replace('*', &self.name))
    }
}

/// A value that contains the name of its entry.
pub trait Record: Serialize {
    /// The kind of its entry.
    const KIND: Kind;

    /// The name of its entry.
    fn entry_name(&self) -> String;
}

/// Implements [`Record`] from the kind and the field with the name.
macro_rules! records {
    ($($record:ident: $kind:ident, $($field:ident).+;)*) => {
        $(impl Record for $record {
            const KIND: Kind = Kind::$kind;

            fn entry_name(&self) -> String {
                self.$($field).+.as_str().to_owned()
            }
        })*
    };
}

records! {
    Vm: Vm, id;
    Image: Image, name;
    Volume: Volume, name;
    Template: Template, name;
    Task: Task, id;
    Job: Job, view.id;
    Peer: Peer, name;
    Replica: Replica, terms.id;
    Token: Token, name;
    User: User, name;
    SignIn: SignIn, id;
    RevokedOperator: Revoked, name;
}

/// The place of an entry with a value of this type.
#[derive(Debug)]
pub struct Key<T>(Location, PhantomData<fn() -> T>);

impl<T> Key<T> {
    fn new(kind: Kind, name: impl Display) -> Self {
        Self(Location { kind, name: name.to_string() }, PhantomData)
    }
}

impl<T> Deref for Key<T> {
    type Target = Location;

    fn deref(&self) -> &Location {
        &self.0
    }
}

impl<T: Record> Key<T> {
    /// The entry of a record.
    pub fn of(record: &T) -> Self {
        Self::new(T::KIND, record.entry_name())
    }

    /// The entry of the record with this name or ID.
    pub fn named(name: impl Display) -> Self {
        Self::new(T::KIND, name)
    }
}

/// Defines the constructors for the values that are no [`Record`].
macro_rules! keys {
    ($($function:ident($($name:ident: $type:ty)?): $kind:ident = $value:ty;)*) => {
        $(impl Key<$value> {
            #[doc = concat!("The entry of [`Kind::", stringify!($kind), "`].")]
            pub fn $function($($name: $type)?) -> Self {
                Self::new(Kind::$kind, keys!(@name $($name)?))
            }
        })*
    };
    (@name) => { "" };
    (@name $name:ident) => { $name };
}

keys! {
    vm_name(name: &VmName): Name = VmId;
    freezes(vm: &str): Freezes = Results;
    inventory(target: &str): Inventory = Inventory;
    installation(): Installation = Installation;
    report(node: NodeId): Report = NodeVms;
    alive(node: NodeId): Alive = ();
    fence(node: NodeId): Fence = Fence;
    rollbacks(): Rollbacks = Rollbacks;
    rights(): Rights = ();
    places(): Places = u64;
    repaired(): Repaired = Repaired;
    drained(): Drained = BTreeSet<NodeId>;
    cpus(): Cpus = Common;
    absences(): Absences = Absences;
    space(): Space = Measures;
    bmcs(): Bmcs = Problems;
    dns(): Dns = Published;
    certificate(): Certificate = Renewal;
    hold(): Hold = Hold;
    shutdown(): Shutdown = Shutdown;
    ups(node: NodeId): Ups = Reading;
    handover(): Handover = Handover;
    lock(): Lock = NodeId;
    share(node: NodeId): Share = BTreeSet<VmId>;
    summary(): Summary = Summary;
}
