//! Servers, their processes, the network between them, time and randomness. The models of services build on this.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Mutex, Once};
use std::time::Duration;

use anyhow::{Result, anyhow};
use fastrand::Rng;
use tokio::runtime::{Builder, RngSeed};
use tokio::task::LocalSet;
use tokio::time::Instant;
use trilith_config::cluster_file::{Config, NetworkName};
use trilith_host::Parts;
use trilith_types::names::NodeId;

pub mod network; // cuts, delays and TCP connections
pub mod process; // processes, which can be stopped and killed
pub mod server; // power, boots, files and clocks
pub mod units; // the programs of a node

use network::Network;
use server::Server;

/// The true time at the beginning of each run, since 1970-01-01 UTC: 2027-01-04, a Monday.
const BEGIN: Duration = Duration::from_hours(499_728);

thread_local! {
    static WORLD: RefCell<Option<Arc<World>>> = const { RefCell::new(None) };
    /// The first panic on this thread. Tokio would hide one in a task whose result is not read.
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Everything in one run.
pub struct World {
    /// The cluster file.
    pub config: Config,
    /// The servers, which are off at first.
    pub servers: BTreeMap<NodeId, Arc<Server>>,
    /// The network.
    pub network: Network,
    /// The violations so far, each with its time.
    pub violations: State<Vec<(Duration, String)>>,
    /// The events that a person needs to understand the run, each with its time.
    pub story: State<Vec<(Duration, String)>>,
    begin: Instant,
    rng: State<Rng>,
    models: Parts,
}

/// A value that tasks share. There is only one thread, so a lock that is taken is a fault of a model.
#[derive(Debug, Default)]
pub struct State<T>(Mutex<T>);

impl<T> State<T> {
    /// Shares a value.
    pub fn new(value: T) -> Self {
        Self(Mutex::new(value))
    }

    /// Uses the value.
    ///
    /// # Panics
    /// `work` uses the same value again.
    #[track_caller]
    pub fn with<R>(&self, work: impl FnOnce(&mut T) -> R) -> R {
        // Values that are dropped during a panic still use their models. A second panic would abort the program.
        self.0.clear_poison();
        work(&mut self.0.try_lock().expect("a model uses its state while it holds it"))
    }
}

/// The world of this run.
///
/// # Panics
/// It is called outside of [`simulate`].
pub fn world() -> Arc<World> {
    try_world().expect("no simulation runs on this thread")
}

/// The world of this run; `None`: no simulation runs on this thread.
pub fn try_world() -> Option<Arc<World>> {
    WORLD.with_borrow(Clone::clone)
}

/// Takes the message of the first panic in any task of this run.
pub fn take_panic() -> Option<String> {
    PANIC.take()
}

fn record_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            _ = PANIC.try_with(|first| _ = first.borrow_mut().get_or_insert(panic.to_string()));
            print(panic);
        }));
    });
}

/// Runs `main` in a new world on a thread of its own. It may start tasks with `spawn_local`.
///
/// # Errors
/// The thread cannot start, or `main` panics.
pub fn simulate<T: Send>(
    config: Config,
    seed: u64,
    main: impl AsyncFnOnce() -> T + Send,
) -> Result<T> {
    record_panics();
    let run = move || {
        let mut builder = Builder::new_current_thread();
        builder.enable_time().start_paused(true).rng_seed(RngSeed::from_bytes(&seed.to_le_bytes()));
        let (runtime, tasks) = (builder.build()?, LocalSet::new());
        let whole = async {
            WORLD.set(Some(Arc::new(World::new(config, seed))));
            for server in world().servers.values() {
                tokio::task::spawn_local(Arc::clone(server).live());
            }
            main().await
        };
        let result = catch_unwind(AssertUnwindSafe(|| tasks.block_on(&runtime, whole)));
        // The tasks and the models use the world and the runtime while they are dropped, also after a panic.
        let context = runtime.enter();
        drop(tasks);
        for server in try_world().iter().flat_map(|world| world.servers.values()) {
            server.power_off();
        }
        drop(context);
        drop(runtime);
        drop(WORLD.take());
        Ok(result.unwrap_or_else(|panic| resume_unwind(panic)))
    };
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(64 << 20).spawn_scoped(scope, run)?;
        thread.join().map_err(|_| anyhow!("the simulation with the seed {seed} has panicked"))?
    })
}

impl World {
    fn new(config: Config, seed: u64) -> Self {
        let server = |id: &NodeId| (*id, Arc::new(Server::new(&config, *id)));
        let servers: BTreeMap<_, _> = config.nodes.keys().map(server).collect();
        Self {
            network: Network::new(&config, servers.clone()),
            servers,
            config,
            violations: State::default(),
            story: State::default(),
            begin: Instant::now(),
            rng: State::new(Rng::with_seed(seed)),
            models: Parts::new(),
        }
    }

    /// The server of a node in the cluster file.
    pub fn server(&self, node: NodeId) -> Arc<Server> {
        Arc::clone(&self.servers[&node])
    }

    /// The node that has an address, with the network of the address.
    pub fn owner(&self, address: IpAddr) -> Option<(NodeId, NetworkName)> {
        self.network.addresses.get(&address).copied()
    }

    /// The state of a model for the whole cluster.
    pub fn model<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        self.models.get_or(T::default)
    }

    /// The time since the beginning of the run.
    pub fn elapsed(&self) -> Duration {
        self.begin.elapsed()
    }

    /// The true time, since 1970-01-01 UTC.
    pub fn time(&self) -> Duration {
        BEGIN + self.elapsed()
    }

    /// Makes a random choice.
    pub fn random<R>(&self, choose: impl FnOnce(&mut Rng) -> R) -> R {
        self.rng.with(choose)
    }

    /// Returns true with this probability.
    pub fn chance(&self, probability: f64) -> bool {
        self.random(Rng::f64) < probability
    }

    /// A random time, from a range of milliseconds.
    pub fn millis(&self, range: RangeInclusive<u64>) -> Duration {
        Duration::from_millis(self.random(|rng| rng.u64(range)))
    }

    /// Adds an event to the story.
    pub fn note(&self, event: impl Display) {
        let line = (self.elapsed(), event.to_string());
        tracing::info!("{}", line.1);
        self.story.with(|story| story.push(line));
    }

    /// Records that a promise is broken. The text begins with the name of the rule and a colon.
    pub fn violate(&self, violation: impl Display) {
        let line = (self.elapsed(), violation.to_string());
        self.note(format_args!("VIOLATION {}", line.1));
        self.violations.with(|all| all.push(line));
    }
}
