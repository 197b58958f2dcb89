//! Clients of librbd, with their watches and the exclusive locks of volumes.
//!
//! A lock does not keep a second client from writing: a holder that answers hands it over, and one without a watch is
//! blocklisted.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use trilith_types::names::NodeId;

use super::blocklist::{Blocklist, EXPIRE, Target};
use super::{Ceph, pool, with};
use crate::world::world;

/// The time between two pings of a watch (`objecter_tick_interval`).
const PING: Duration = Duration::from_secs(5);
/// The time without a ping after which a watch ends (`osd_client_watch_timeout`).
const WATCH: Duration = Duration::from_secs(30);
/// The error of a request from a client that is blocklisted.
pub(super) const BLOCKED: &str = "Cannot send after transport endpoint shutdown (os error 108)";

type IsActive = dyn Fn() -> bool + Send + Sync;

/// A client with open volumes. Dropping it is a crash: its watches expire, and its locks stay.
pub struct Client {
    node: NodeId,
    nonce: u64,
    /// The volumes that are open for writing.
    images: Vec<String>,
    is_active: Arc<IsActive>,
}

/// A client, as the OSDs see it.
struct Session {
    node: NodeId,
    images: Vec<String>,
    /// It cannot be upgraded after a crash.
    is_active: Weak<IsActive>,
    /// The time of its last ping; `None`: it has no watches.
    pinged: Option<Duration>,
    /// Whether it has answered at the last check.
    answers: bool,
    is_qemu: bool,
}

#[derive(Default)]
pub(super) struct Sessions {
    all: BTreeMap<u64, Session>,
    last: u64,
}

impl Sessions {
    /// The number of watches on a volume, without that of this client.
    pub(super) fn watchers(&self, image: &str, except: Option<u64>) -> usize {
        let others = self.all.iter().filter(|(nonce, _)| Some(**nonce) != except);
        others.filter(|(_, it)| it.pinged.is_some() && it.has(image)).count()
    }

    /// The node of a QEMU that answers and has this volume open.
    pub(super) fn user(&self, image: &str) -> Option<NodeId> {
        let mut living = self.all.values().filter(|it| it.is_active.strong_count() > 0);
        living.find(|it| it.is_qemu && it.answers && it.has(image)).map(|it| it.node)
    }
}

impl Session {
    fn has(&self, image: &str) -> bool {
        self.images.iter().any(|it| it == image)
    }
}

/// Renews the watches of all clients that can, and ends those that have expired.
pub(super) fn ping(has_peered: bool) {
    let probes: Vec<(u64, Option<Arc<IsActive>>)> = with(|ceph| {
        ceph.sessions.all.iter().map(|(nonce, it)| (*nonce, it.is_active.upgrade())).collect()
    });
    for (nonce, probe) in probes {
        // The function belongs to another model, which may use this one.
        let is_active = probe.map(|is_active| is_active());
        with(|ceph| renew(ceph, nonce, is_active, has_peered));
    }
}

/// `is_active`: `None` after a crash.
fn renew(ceph: &mut Ceph, nonce: u64, is_active: Option<bool>, has_peered: bool) {
    let Some(session) = ceph.sessions.all.get_mut(&nonce) else { return };
    let (now, is_refused) = (world().elapsed(), ceph.blocklist.refuses(session.node, nonce));
    session.answers = is_active == Some(true) && !is_refused && ceph.daemons.hears(session.node);
    // The time limit begins again when a placement group becomes active, or gets another primary OSD.
    let restarts = !ceph.daemons.is_active(&[]) || (has_peered && world().chance(0.3));
    session.pinged = match session.pinged {
        _ if is_refused => None,
        Some(_) if restarts => Some(now),
        Some(last) if now < last + if session.answers { PING } else { WATCH } => Some(last),
        _ => session.answers.then_some(now),
    };
    if is_active.is_none() && session.pinged.is_none() {
        ceph.sessions.all.remove(&nonce);
    }
}

/// Blocks the holder of a lock, as librbd does before it breaks the lock.
fn evict(blocklist: &mut Blocklist, (node, nonce): (NodeId, u64), image: &str, is_alive: bool) {
    blocklist.add(Target::Client(node, nonce), EXPIRE);
    blocklist.spread();
    let state = if is_alive { "running" } else { "dead" };
    world().note(format_args!(
        "Ceph blocks a {state} client on node {node} that had the lock of {image}"
    ));
}

impl Client {
    /// Opens the volumes of a QEMU, each as `POOL/NAME`. Seeds and images are opened for reading, so without a watch.
    /// `is_active` returns whether the threads of the process run, which they also do while libvirt pauses the VM. It is
    /// called every second, and by [`Self::can_write`] and [`Self::write`].
    ///
    /// # Errors
    /// A volume does not exist, the node is blocked, or Ceph does not answer. In that case librbd would wait, for which the
    /// caller can use [`super::answers`].
    pub fn open(
        node: NodeId,
        mut images: Vec<String>,
        is_active: Box<dyn Fn() -> bool + Send + Sync>,
    ) -> Result<Self, String> {
        for image in &mut images {
            *image = pool::name(image).to_owned();
        }
        let problem = |ceph: &Ceph, image: &String| {
            let reason = if ceph.daemons.round_trip(node).is_none() {
                "Connection timed out"
            } else if ceph.blocklist.lists(node, None) {
                BLOCKED
            } else if !ceph.daemons.accepts(node) || ceph.pool.stalled.contains(image) {
                "Connection timed out"
            } else if ceph.pool.images.contains_key(image) {
                return None;
            } else {
                "No such file or directory"
            };
            Some(format!("error reading header from {image}: {reason}"))
        };
        if let Some(problem) = with(|ceph| images.iter().find_map(|it| problem(ceph, it))) {
            return Err(problem);
        }
        images.retain(|it| !it.ends_with("-seed") && !it.starts_with("image-"));
        Ok(Self::attach(node, images, is_active, true))
    }

    /// Registers a client, which ends with the present boot of its server at the latest.
    pub(super) fn attach(
        node: NodeId,
        images: Vec<String>,
        is_active: Box<IsActive>,
        is_qemu: bool,
    ) -> Self {
        let server = world().server(node);
        let boot = server.power();
        let is_active: Arc<IsActive> =
            Arc::new(move || world().servers[&node].power() == boot && is_active());
        let session = Session {
            node,
            images: images.clone(),
            is_active: Arc::downgrade(&is_active),
            pinged: Some(world().elapsed()),
            answers: true,
            is_qemu,
        };
        let nonce = with(|ceph| {
            ceph.blocklist.spread();
            ceph.sessions.last += 1;
            ceph.sessions.all.insert(ceph.sessions.last, session);
            ceph.sessions.last
        });
        Self { node, nonce, images, is_active }
    }

    /// Closes the volumes. Watches and locks end at once if the OSDs are reached.
    pub fn close(self) {
        with(|ceph| {
            if !ceph.daemons.hears(self.node) || ceph.blocklist.refuses(self.node, self.nonce) {
                return;
            }
            ceph.sessions.all.remove(&self.nonce);
            for image in ceph.pool.images.values_mut() {
                image.lock.take_if(|(_, holder)| *holder == self.nonce);
            }
        });
    }

    /// Whether a write to any of its volumes would be stored, once it has the lock.
    pub fn can_write(&self) -> bool {
        (self.is_active)()
            && with(|ceph| {
                !ceph.blocklist.refuses(self.node, self.nonce)
                    && ceph.daemons.accepts(self.node)
                    && self.images.iter().any(|it| !ceph.pool.stalled.contains(it))
            })
    }

    /// Whether its requests reach an OSD that refuses them, because it or its node is blocklisted.
    pub fn is_refused(&self) -> bool {
        with(|ceph| ceph.blocklist.refuses(self.node, self.nonce) && ceph.daemons.hears(self.node))
    }

    /// Gives each of its volumes a new content, if it can write and gets the lock.
    pub fn write(&self) {
        if !self.can_write() {
            return;
        }
        for name in &self.images {
            if with(|ceph| self.lock(ceph, name)) {
                with(|ceph| ceph.pool.change(name));
            }
        }
    }

    pub(super) fn nonce(&self) -> u64 {
        self.nonce
    }

    /// Tries to get the locks of all of its volumes.
    pub(super) fn lock_all(&self, ceph: &mut Ceph) -> bool {
        let locked = self.images.iter().filter(|name| self.lock(ceph, name)).count();
        locked == self.images.len()
    }

    /// Tries to get the lock of a volume. It must wait for a holder that has a watch and does not answer.
    fn lock(&self, ceph: &mut Ceph, name: &str) -> bool {
        if ceph.pool.stalled.contains(name) {
            return false;
        }
        let Some(image) = ceph.pool.images.get_mut(name) else { return true };
        if let Some((node, holder)) = image.lock.filter(|(_, holder)| *holder != self.nonce) {
            let session = ceph.sessions.all.get(&holder);
            let is_alive = session.is_some_and(|it| it.is_active.strong_count() > 0);
            match session.filter(|it| it.pinged.is_some()) {
                Some(session) if session.answers && is_alive => {}
                None if ceph.daemons.round_trip(self.node).is_some() => {
                    evict(&mut ceph.blocklist, (node, holder), name, is_alive);
                }
                _ => return false,
            }
        }
        image.lock = Some((self.node, self.nonce));
        true
    }
}
