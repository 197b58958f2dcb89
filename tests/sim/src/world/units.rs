//! The programs of a node, and the models behind them.

use std::pin::Pin;
use std::time::Duration;

use anyhow::Result;
use trilith_host::{Boxed, Parts};

use super::process::Invocation;
use super::server::Server;
use crate::{api, backups, ceph, keeper, node, power, zookeeper};

/// The main function of a program. It runs as the first task of a new process.
pub type Main = fn() -> Pin<Box<dyn Future<Output = Result<()>>>>;
/// The model of a program that daemons start. It returns the exit status.
pub type Model = fn(Invocation) -> Boxed<u8>;

/// A program that systemd keeps running.
#[derive(Clone, Copy)]
pub struct Unit {
    /// Its name, such as `controller`.
    pub name: &'static str,
    /// The time from the start of the kernel to its start.
    pub after: Duration,
    /// The pause after its end (`RestartSec`).
    pub restart: Duration,
    /// Its main function.
    pub run: Main,
}

/// The units of a server.
pub fn of(server: &Server) -> Vec<Unit> {
    let all = [zookeeper::units, ceph::units, power::units, keeper::units, node::units, api::units];
    all.into_iter().chain([backups::units as fn(&Server) -> _]).flat_map(|of| of(server)).collect()
}

/// Gives a new process the models that [`trilith_host::model`] returns.
pub(super) fn provide(parts: &Parts) {
    zookeeper::provide(parts);
    keeper::provide(parts);
    node::provide(parts);
    power::provide(parts);
}

/// The model of a program.
pub(super) fn program(path: &str) -> Option<Model> {
    ceph::program(path).or_else(|| node::vms::program(path))
}
