//! The adapter for services: units over D-Bus, and the files that they read.
//!
//! It connects to systemd over the system bus. The manager's private socket exists earlier, but is "private to systemd
//! and should not be used in external projects" (systemd(1)), and services wait for the network anyway. Until the bus
//! exists, `changed` waits for its socket to appear.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use trilith_node::services::{Desired, DesiredUnit, Manager, Observed, Services, Step, UnitName};

use super::files::{FileError, Watched};
use crate::error::chain;
use crate::reconcile::{Host, HostError, Spare};

mod bus; // the D-Bus connection: units, jobs and change signals
mod checker; // checks a configuration with the service's own program
mod disk; // the services' files, and the marks for pending restarts
mod journal; // the last log lines of a unit with problems
mod limits; // resource controls
#[cfg(test)]
mod netns; // checks configurations with real programs
#[cfg(test)]
mod tests;
mod unit; // one unit's properties

use bus::{BUS, Bus};
use checker::CheckError;

/// An error of systemd or of a service's file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SystemdError {
    #[error("cannot connect to the system bus")]
    Connect(#[source] zbus::Error),
    #[error("cannot subscribe to changes of units")]
    Subscribe(#[source] zbus::Error),
    #[error("cannot list the units")]
    List(#[source] zbus::Error),
    #[error("cannot {what} unit {unit}")]
    Unit { what: &'static str, unit: UnitName, source: Box<zbus::Error> },
    #[error("unit {unit} did not reload: {result}")]
    Reload { unit: UnitName, result: String },
    #[error("the system bus is not available")]
    Away,
    #[error("the new {path} {}, the old one stays", source.verdict())]
    Refused { path: String, source: CheckError },
    #[error(transparent)]
    File(#[from] FileError),
}

impl SystemdError {
    /// Converts an error of D-Bus and adds the operation and the unit.
    fn of(what: &'static str, unit: &UnitName) -> impl Fn(zbus::Error) -> Self {
        move |source| Self::Unit { what, unit: unit.clone(), source: Box::new(source) }
    }
}

/// The host's service manager and the files of its services.
#[derive(Default)]
pub(crate) struct Systemd {
    bus: Option<Bus>,
    /// Watches the files and the socket of the bus.
    files: Watched,
}

impl Systemd {
    /// Creates the adapter, which connects at the first observation.
    pub(crate) fn new() -> Self {
        Self::default()
    }

    /// Reads the files, after their watches are set, so that no change is missed. The paths to watch depend on the
    /// files found, so this may read them twice.
    fn disk(&mut self, desired: &Desired) -> Result<disk::Disk, FileError> {
        loop {
            let found = disk::look(desired)?;
            let paths = disk::paths(desired, &found.units).into_iter();
            if !self.files.on(paths.chain([BUS.into()]))? {
                return Ok(found);
            }
        }
    }

    async fn units(
        &mut self,
        desired: &BTreeMap<UnitName, DesiredUnit>,
    ) -> Result<Manager, SystemdError> {
        // A connection that was only slow stays when this call is dropped: a new one would have to repeat all
        // subscriptions, and so be later still.
        let bus = match self.bus.take().filter(Bus::answers) {
            Some(bus) => bus,
            None if !Path::new(BUS).exists() => {
                return Ok(Manager::Away(format!("there is no {BUS}")));
            }
            None => match Bus::connect().await {
                Err(error @ SystemdError::Connect(_)) => {
                    return Ok(Manager::Away(chain(&error).to_string()));
                }
                connected => connected?,
            },
        };
        let looked = self.bus.insert(bus).look(desired).await;
        Ok(Manager::Units(looked.inspect_err(|_| self.bus = None)?))
    }

    fn bus(&self) -> Result<&Bus, SystemdError> {
        self.bus.as_ref().ok_or(SystemdError::Away)
    }

    async fn carry_out(&mut self, step: &Step) -> Result<(), SystemdError> {
        match step {
            Step::Folder { path, folder } => Ok(disk::make_folder(path, folder)?),
            Step::Remove { path, marks } => Ok(disk::remove(path, marks)?),
            Step::Write { path, file, marks } => disk::write(path, file, marks).await,
            Step::Unmark(unit) => Ok(disk::unmark(unit)?),
            Step::Limit { unit, limits } => self.bus()?.limit(unit, limits).await,
            Step::Start(unit) => self.bus()?.start(unit).await,
            Step::Stop(unit) => self.bus()?.stop(unit).await,
            Step::Forgive(unit) => self.bus()?.forgive(unit).await,
            // The mark is removed afterwards: now the unit runs with the files on the disk.
            Step::Reload(unit) => {
                self.bus()?.reload(unit).await?;
                Ok(disk::unmark(unit)?)
            }
            Step::Restart(unit) => {
                self.bus()?.restart(unit).await?;
                Ok(disk::unmark(unit)?)
            }
        }
    }
}

impl Host<Services> for Systemd {
    async fn observe(&mut self, desired: &Desired) -> Result<Observed, HostError> {
        let spare = Spare::begin();
        let disk = self.disk(desired)?;
        let mut units = self.units(&disk.units).await?;
        if let Manager::Units(units) = &mut units {
            spare.ask(journal::explain(units, journal::read)).await;
        }
        // Such a path is written before its unit is stopped. Checked after the units, it is present for each stopped
        // one.
        let keeping_down = disk::keeping_down(&disk.units);
        let disk::Disk {
            instances,
            units: _,
            files,
            folders,
            strays,
            pending,
            mut exists,
            capacity,
        } = disk;
        exists.extend(keeping_down);
        Ok(Observed { units, instances, files, folders, strays, pending, exists, capacity })
    }

    async fn apply(&mut self, step: &Step) -> Result<(), HostError> {
        Ok(self.carry_out(step).await?)
    }

    async fn changed(&mut self) {
        let bus = self.bus.as_ref().map(|bus| Arc::clone(&bus.event));
        let units = async {
            match bus {
                Some(event) => event.notified().await,
                None => std::future::pending().await,
            }
        };
        // Cancel-safe: a `Notify` that is dropped while it waits keeps its permit, and `Watched::changed` is documented
        // as cancel-safe.
        tokio::select! {
            () = units => {}
            () = self.files.changed() => {}
        }
    }
}
