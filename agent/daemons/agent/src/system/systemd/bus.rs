//! The D-Bus connection to systemd: the state of units, jobs, and change signals.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use systemd_zbus::{ManagerProxy, Mode};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use trilith_node::services::{DesiredUnit, Limits, Unit, UnitName, owned};
use zbus::names::ErrorName;
use zbus::proxy::CacheProperties;
use zbus::zvariant::OwnedObjectPath;
use zbus::{Connection, MatchRule, MessageStream, message};

use super::SystemdError;
use super::limits;
use super::unit::{self, Listed};

/// The system bus's socket (D-Bus specification, "well-known message bus instances").
pub(super) const BUS: &str = "/run/dbus/system_bus_socket";

/// Never replaces a job that another program has queued: a start during `systemctl emergency` or a shutdown would pull
/// in targets that undo it. The agent's job fails instead, and the next observation shows the result of the other job.
const JOB_MODE: Mode = Mode::Fail;

/// The number of signals for ended jobs that are buffered until the awaited job is known: all jobs of a node at once.
const JOBS: usize = 1024;

/// The number of units that are queried at once. A busy systemd answers all waiting calls in one turn on the CPU. The
/// bus allows 128 of them for a connection.
const AT_ONCE: usize = 16;

/// A connection to systemd, with the signals of changed units.
pub(super) struct Bus {
    manager: ManagerProxy<'static>,
    /// The units whose change signals are received.
    heard: BTreeSet<UnitName>,
    /// One task for each unit. A stream that is not read would block the connection, including answers.
    listeners: JoinSet<()>,
    /// Whether the last observation, finished or not, got an answer.
    answers: bool,
    /// Notified when a unit has changed or the connection is lost.
    pub(super) event: Arc<Notify>,
}

impl Bus {
    /// Connects to the system bus.
    pub(super) async fn connect() -> Result<Self, SystemdError> {
        let address = format!("unix:path={BUS}");
        let builder = zbus::connection::Builder::address(&*address);
        let connection = builder.map_err(SystemdError::Connect)?.build().await;
        Self::new(connection.map_err(SystemdError::Connect)?).await
    }

    /// Subscribes to systemd's signals.
    pub(super) async fn new(connection: Connection) -> Result<Self, SystemdError> {
        let subscribe = async || {
            let manager = ManagerProxy::builder(&connection).cache_properties(CacheProperties::No);
            let manager = manager.build().await?;
            manager.subscribe().await?;
            Ok(manager)
        };
        let manager = subscribe().await.map_err(SystemdError::Subscribe)?;
        let event = Arc::new(Notify::new());
        Ok(Self {
            manager,
            heard: BTreeSet::new(),
            listeners: JoinSet::new(),
            answers: true,
            event,
        })
    }

    /// Whether the connection is worth another try: it did not hang for the whole of the last observation.
    pub(super) fn answers(&self) -> bool {
        self.answers
    }

    fn connection(&self) -> &Connection {
        self.manager.inner().connection()
    }

    /// Reads the state of the owned and the desired units. The subscriptions that it has made remain if it is dropped.
    pub(super) async fn look(
        &mut self,
        desired: &BTreeMap<UnitName, DesiredUnit>,
    ) -> Result<BTreeMap<UnitName, Unit>, SystemdError> {
        // Earlier changes are covered by this observation.
        let _ = self.event.notified().now_or_never();
        let names: BTreeSet<UnitName> = desired.keys().chain(owned::UNITS).cloned().collect();
        self.answers = false;
        let instances = self.owned_instances().await.map_err(SystemdError::List)?;
        self.answers = true;
        for name in names.iter().chain(&instances) {
            // Subscribed before the state is read, so that no change is missed.
            let heard = self.hear(name).await;
            heard.map_err(SystemdError::of("query", name))?;
        }
        let names: Vec<&str> = names.union(&instances).map(UnitName::as_str).collect();
        let listed = self.list("ListUnitsByNames", &(&names,)).await.map_err(SystemdError::List)?;
        let (nothing, connection) = (&Limits::default(), self.connection());
        let queries = listed.iter().filter_map(|listed| {
            let name = UnitName::try_from(listed.name.clone()).ok()?;
            let wanted = desired.get(&name).map_or(nothing, |unit| &unit.limits);
            Some(async move {
                let unit = unit::look(connection, &name, listed, wanted).await;
                unit.map_err(SystemdError::of("query", &name)).map(|unit| (name, unit))
            })
        });
        stream::iter(queries).buffer_unordered(AT_ONCE).try_collect().await
    }

    /// The instances of owned templates that systemd has loaded, whichever program started them.
    async fn owned_instances(&self) -> zbus::Result<BTreeSet<UnitName>> {
        let pattern = |template: &str| template.replacen("@.", "@*.", 1);
        let patterns: Vec<String> =
            owned::TEMPLATES.iter().map(|template| pattern(template.as_str())).collect();
        if patterns.is_empty() {
            return Ok(BTreeSet::new());
        }
        // An empty `Vec`, because an empty array has another type on the bus.
        let none: Vec<String> = Vec::new();
        let listed = self.list("ListUnitsByPatterns", &(none, patterns)).await?;
        Ok(listed.into_iter().filter_map(|unit| UnitName::try_from(unit.name).ok()).collect())
    }

    /// Lists units with their states as text: the generated call fails on unknown states of a newer systemd, and one
    /// such unit must not hide the others.
    async fn list<A>(&self, method: &str, arguments: &A) -> zbus::Result<Vec<Listed>>
    where
        A: serde::Serialize + zbus::zvariant::DynamicType + Sync,
    {
        self.manager.inner().call(method, arguments).await
    }

    /// Subscribes to one unit. The bus filters other signals, so that a busy host does not wake the agent. The unit's
    /// job is one of its properties, so the end of a job is such a change, too.
    async fn hear(&mut self, name: &UnitName) -> zbus::Result<()> {
        if self.heard.contains(name) {
            return Ok(());
        }
        let path = self.manager.load_unit(name.as_str()).await?;
        // Keeps the unit loaded. systemd unloads an inactive, unreferenced unit and then sends change signals for all
        // units that it depends on. Each observation would load it again and so cause the next one. The reference ends
        // with the connection.
        match self.manager.ref_unit(name.as_str()).await {
            // A unit without a file, or a masked one, cannot be referenced; its load state shows that.
            Err(zbus::Error::MethodError(error, ..)) if is_of_systemd(&error) => return Ok(()),
            referred => referred?,
        }
        let rule = MatchRule::builder()
            .msg_type(message::Type::Signal)
            .interface("org.freedesktop.DBus.Properties")?
            .member("PropertiesChanged")?
            .path(path.as_ref())?
            .build();
        let mut changes = MessageStream::for_match_rule(rule, self.connection(), None).await?;
        let event = Arc::clone(&self.event);
        self.listeners.spawn(async move {
            while changes.next().await.is_some_and(|change| change.is_ok()) {
                event.notify_one();
            }
            // The connection is lost: the next observation reports the reason.
            event.notify_one();
        });
        self.heard.insert(name.clone());
        Ok(())
    }

    /// Starts a unit. Does not wait for the job: the unit's state shows the result.
    pub(super) async fn start(&self, unit: &UnitName) -> Result<(), SystemdError> {
        let job = self.manager.start_unit(unit.as_str(), JOB_MODE).await;
        job.map(drop).map_err(SystemdError::of("start", unit))
    }

    /// Stops a unit.
    pub(super) async fn stop(&self, unit: &UnitName) -> Result<(), SystemdError> {
        let job = self.manager.stop_unit(unit.as_str(), JOB_MODE).await;
        job.map(drop).map_err(SystemdError::of("stop", unit))
    }

    /// Restarts a unit. Does not wait for the job: a unit that runs afterwards has read its files again.
    pub(super) async fn restart(&self, unit: &UnitName) -> Result<(), SystemdError> {
        let job = self.manager.restart_unit(unit.as_str(), JOB_MODE).await;
        job.map(drop).map_err(SystemdError::of("restart", unit))
    }

    /// Reloads a unit and waits for the result, which the unit's state does not show.
    pub(super) async fn reload(&self, unit: &UnitName) -> Result<(), SystemdError> {
        let failed = SystemdError::of("reload", unit);
        let mut removed = self.removed_jobs().await.map_err(&failed)?;
        let job = self.manager.reload_unit(unit.as_str(), Mode::Replace).await.map_err(&failed)?;
        while let Some(signal) = removed.next().await {
            let body = signal.map_err(&failed)?.body();
            let (_, ended, _, result): (u32, OwnedObjectPath, &str, &str) =
                body.deserialize().map_err(&failed)?;
            if ended != job {
                continue;
            }
            return match result {
                "done" => Ok(()),
                _ => Err(SystemdError::Reload { unit: unit.clone(), result: result.to_owned() }),
            };
        }
        Err(SystemdError::Away)
    }

    /// Subscribes to the ends of jobs. The generated stream would query the bus for systemd's name each time.
    async fn removed_jobs(&self) -> zbus::Result<MessageStream> {
        let rule = MatchRule::builder()
            .msg_type(message::Type::Signal)
            .interface("org.freedesktop.systemd1.Manager")?
            .member("JobRemoved")?
            .build();
        MessageStream::for_match_rule(rule, self.connection(), Some(JOBS)).await
    }

    /// Sets resource controls until the next boot.
    pub(super) async fn limit(&self, unit: &UnitName, limits: &Limits) -> Result<(), SystemdError> {
        let properties = limits::properties(limits);
        let set = self.manager.set_unit_properties(unit.as_str(), true, &properties).await;
        set.map_err(SystemdError::of("limit", unit))
    }

    /// Resets the failure state and the restart counter of a unit.
    pub(super) async fn forgive(&self, unit: &UnitName) -> Result<(), SystemdError> {
        let reset = self.manager.reset_failed_unit(unit.as_str()).await;
        reset.map_err(SystemdError::of("reset the failures of", unit))
    }
}

/// Whether the error is systemd's answer about a unit, and not a failure of the bus (`bus-common-errors.h` of systemd).
fn is_of_systemd(error: &ErrorName<'_>) -> bool {
    error.as_str().starts_with("org.freedesktop.systemd1.")
}
