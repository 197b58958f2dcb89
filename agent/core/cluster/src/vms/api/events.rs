//! The changes of all objects of the API, for clients that follow them.
//!
//! A cursor is the number of the last transaction in ZooKeeper that a state includes, so it means the same state on every
//! node. A node that has seen this state sends the differences since then. Any other node sends all objects. In both cases
//! the client ends with the newest state of each object; states in between may be left out.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The number of states from which a client can continue.
const CURSORS: usize = 1024;

/// The changes between two states.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Event {
    /// Whether `objects` has all objects, so that any others are deleted.
    pub complete: bool,
    /// The new and changed objects, each with its path in the API. Those that were deleted are `null`.
    #[schema(value_type = BTreeMap<String, Option<Object>>)]
    pub objects: BTreeMap<String, serde_json::Value>,
}

/// The newest state of each object, and when it has changed.
#[derive(Debug, Default)]
pub struct Log {
    /// The states that this log has seen.
    cursors: BTreeSet<i64>,
    /// For each path, the cursor of the last change and the object in JSON; `None`: it was deleted.
    objects: BTreeMap<String, (i64, Option<String>)>,
}

impl Log {
    /// Adds a state: all objects in JSON, by their paths.
    pub fn add(&mut self, cursor: i64, mut objects: BTreeMap<String, String>) {
        if self.cursor() > Some(cursor) {
            // The records were restored from a backup, or come from a server that is behind.
            *self = Self::default();
        }
        for (path, (changed, text)) in &mut self.objects {
            let now = objects.remove(path);
            if *text != now {
                (*changed, *text) = (cursor, now);
            }
        }
        self.objects.extend(objects.into_iter().map(|(path, text)| (path, (cursor, Some(text)))));
        self.cursors.insert(cursor);
        if self.cursors.len() > CURSORS {
            let forgotten = self.cursors.pop_first();
            self.objects.retain(|_, (changed, text)| text.is_some() || Some(*changed) > forgotten);
        }
    }

    /// The cursor of the newest state.
    pub fn cursor(&self) -> Option<i64> {
        self.cursors.last().copied()
    }

    /// The [`Event`] in JSON for a client that has this state; `None`: nothing has changed.
    pub fn since(&self, cursor: Option<i64>) -> Option<String> {
        let known = cursor.filter(|cursor| self.cursors.contains(cursor));
        let news = self.objects.iter().filter(|(_, (changed, text))| {
            known.map_or(text.is_some(), |cursor| *changed > cursor)
        });
        let news = news.map(|(path, (_, text))| {
            format!("{}:{}", serde_json::json!(path), text.as_deref().unwrap_or("null"))
        });
        let (objects, complete) = (news.collect::<Vec<_>>().join(","), known.is_none());
        (complete || !objects.is_empty())
            .then(|| format!(r#"{{"complete":{complete},"objects":{{{objects}}}}}"#))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Changes the objects of a client as an event describes it.
    fn apply(client: &mut BTreeMap<String, String>, event: &str) {
        let Event { complete, objects } = serde_json::from_str(event).unwrap();
        client.retain(|_, _| !complete);
        client.extend(objects.into_iter().map(|(path, value)| (path, value.to_string())));
        client.retain(|_, text| text != "null");
    }

    proptest! {
        #[test]
        fn a_client_that_changes_between_nodes_always_has_the_state_of_its_cursor(
            rounds in prop::collection::vec(
                (prop::collection::btree_map("[a-d]", "[1-3]", 0..4), any::<[bool; 2]>(), 0_usize..3),
                1..40,
            ),
        ) {
            let (mut logs, mut states) = ([Log::default(), Log::default()], BTreeMap::new());
            let (mut client, mut cursor) = (BTreeMap::new(), None);
            for (number, (state, sees, asked)) in (1..).zip(rounds) {
                for (log, _) in logs.iter_mut().zip(sees).filter(|(_, sees)| *sees) {
                    log.add(number, state.clone());
                }
                states.insert(Some(number), state);
                let Some(log) = logs.get(asked).filter(|log| log.cursor().is_some()) else { continue };
                if let Some(event) = log.since(cursor) {
                    apply(&mut client, &event);
                }
                cursor = log.cursor();
                prop_assert_eq!(&client, &states[&cursor]);
            }
        }
    }

    #[test]
    fn a_known_cursor_gets_only_differences_and_old_deletions_are_forgotten() {
        let mut log = Log::default();
        for number in 0..3000 {
            log.add(number, [("a".into(), "1".into()), (number.to_string(), "2".into())].into());
        }
        let last = r#"{"complete":false,"objects":{"2998":null,"2999":2}}"#;
        assert_eq!((log.since(Some(2998)).unwrap().as_str(), log.since(Some(2999))), (last, None));
        assert_eq!(log.since(Some(1)).unwrap(), r#"{"complete":true,"objects":{"2999":2,"a":1}}"#);
        assert!(log.objects.len() <= CURSORS + 2);
    }
}
