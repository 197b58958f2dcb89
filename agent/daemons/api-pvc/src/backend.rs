//! What the adapter needs from `trilith-api`. With this trait, the adapter does not depend on that crate.

use std::net::IpAddr;
use std::ops::Deref;
use std::time::Duration;

use axum::BoxError;
use axum::extract::Request;
use axum::response::Response;
use futures_util::future::BoxFuture;
use serde_json::Value;
use trilith_cluster::access::Role;
use trilith_cluster::records::{Snapshot, Table, Versioned};
use trilith_cluster::vms::Vm;
use trilith_cluster::vms::api::VmView;
use trilith_node::render::api::settings::Settings;
use trilith_protocol::volumes::Command;
use trilith_pvc::imports::Import;
use trilith_pvc::objects::Object;
use trilith_types::vms::Spec;

use crate::failure::Failure;

/// All records at one moment.
pub struct Records {
    /// The records of Trilith's own objects.
    pub snapshot: Snapshot,
    /// The VMs that arrive from PVC, by their names.
    pub imports: Table<String, Versioned<Import>>,
    /// The objects of PVC's clients, by [`Object::key`].
    pub pvc: Table<String, Versioned<Object>>,
}

impl Deref for Records {
    type Target = Snapshot;

    fn deref(&self) -> &Snapshot {
        &self.snapshot
    }
}

/// Trilith's own API on this node, for one identified client.
pub trait Backend: Send + Sync {
    /// The settings of this node.
    fn settings(&self) -> &Settings;

    /// The address of the client.
    fn client_address(&self) -> IpAddr;

    /// Refuses a client that lacks the rights of this role.
    fn require_role(&self, least: Role) -> Result<(), Failure>;

    /// Sends a request with the identity of the client.
    fn send(&self, request: Request) -> BoxFuture<'_, Response>;

    /// The refusal of a change whose records somebody else has changed at the same time.
    fn collision(&self) -> Failure;

    /// The present records.
    fn records(&self) -> Result<Records, Failure>;

    /// A VM with its state in these records.
    fn view(&self, records: &Snapshot, vm: &Versioned<Vm>) -> VmView;

    /// Refuses a request while a node does not know this format of records.
    fn require_format(&self, records: &Snapshot, format: u16) -> Result<(), Failure>;

    /// Refuses wrong values in the new description of a VM.
    fn check_change(&self, records: &Snapshot, old: &Spec, new: &Spec) -> Result<(), Failure>;

    /// Waits a moment if the node of a VM has reported that it is off, and its record does not say so yet.
    fn wait_until_settled<'a>(&'a self, vm: &'a str) -> BoxFuture<'a, ()>;

    /// Waits until a deleted volume is removed, as long as its removal makes progress.
    fn wait_until_removed<'a>(&'a self, volume: &'a str) -> BoxFuture<'a, Result<(), Failure>>;

    /// Sends a command in JSON to Ceph's monitors, and returns their answer.
    fn ask_monitors<'a>(&'a self, command: &'a str) -> BoxFuture<'a, Result<Value, BoxError>>;

    /// The space of all pools in the form of `ceph df`, as it is with all copies.
    fn read_space(&self) -> BoxFuture<'_, Result<Value, BoxError>>;

    /// Sends questions about volumes to Ceph, and returns their answers within a time limit.
    fn ask_volumes<'a>(
        &'a self,
        questions: &'a [Command],
        limit: Duration,
    ) -> BoxFuture<'a, Result<Vec<Value>, BoxError>>;
}
