//! Stops bulk writes before they take the space of running VMs ([`Writer`]).

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use trilith_node::ceph::pools::answer::Reply;
use trilith_node::ceph::space::{Space, Writer, questions};

use super::{Pool, Volume};
use crate::{command, library};

/// The time for which an allowance lasts. Ceph's figures show a write within it.
const WINDOW: Duration = Duration::from_secs(10);

/// The bytes that may still be written to each pool, with the end of their window.
pub(super) type Allowances = Mutex<BTreeMap<(i64, Writer), (u64, Instant)>>;

impl Volume<'_> {
    /// Like [`Self::write`], as a part of much data. Slows down when the pool has little room for this writer.
    ///
    /// # Errors
    /// `StorageFull`, with a text for people, if it has none.
    pub fn write_bulk(&self, writer: Writer, to: u64, data: &[u8]) -> io::Result<()> {
        // SAFETY: the volume is open.
        let pool = unsafe { library::rbd_get_data_pool_id(self.image) };
        self.pool.admit(pool, writer, data.len() as u64)?;
        self.write(to, data)
    }
}

impl Pool {
    fn admit(&self, pool: i64, writer: Writer, bytes: u64) -> io::Result<()> {
        loop {
            let mut all = self.connection.allowances.lock().unwrap_or_else(PoisonError::into_inner);
            let (left, end) = all.entry((pool, writer)).or_insert((0, Instant::now()));
            if Instant::now() >= *end {
                *left = self.allowance(pool, writer)?;
                *end = Instant::now() + WINDOW;
            }
            if *left > 0 {
                *left = left.saturating_sub(bytes);
                return Ok(());
            }
            let rest = end.saturating_duration_since(Instant::now());
            drop(all);
            thread::sleep(rest);
        }
    }

    /// The bytes for the next window. Without a manager nobody knows the room, and a restore must not depend on one.
    fn allowance(&self, pool: i64, writer: Writer) -> io::Result<u64> {
        let Some(space) = self.space() else { return Ok(u64::MAX) };
        let Some((name, room)) = space.room_by_id(pool) else { return Ok(u64::MAX) };
        room.allowance(name, writer).map_err(|why| io::Error::new(ErrorKind::StorageFull, why))
    }

    fn space(&self) -> Option<Space> {
        let ask = |question: Value| -> Option<Value> {
            let answer = command::ask(&self.connection.cluster, None, &question.to_string(), "");
            serde_json::from_slice(&answer.ok()?).ok()
        };
        // A question for a manager would wait until there is one.
        ask(json!({"prefix": "status", "format": "json"}))
            .filter(|it| it["mgrmap"]["available"] == true)?;
        Space::read(questions().into_iter().map_while(ask).map(Reply::Answer)).ok()
    }
}
