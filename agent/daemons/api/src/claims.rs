//! Things that only one request may use at a time, such as a serial console.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The things in use, each with the name of its user.
#[derive(Debug)]
pub(crate) struct Claims<K> {
    most: usize,
    used: Arc<Mutex<BTreeMap<K, String>>>,
}

/// A thing in use. It is free again when this value is dropped.
#[derive(Debug)]
pub(crate) struct Claim<K: Ord> {
    key: K,
    used: Arc<Mutex<BTreeMap<K, String>>>,
}

/// Why a thing cannot be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Busy {
    /// This operator uses it.
    By(String),
    /// As many others are in use as this node permits.
    Others,
}

impl<K: Ord + Clone> Claims<K> {
    /// Nothing is in use; at most `most` things may be at the same time.
    pub(crate) fn new(most: usize) -> Self {
        Self { most, used: Arc::default() }
    }

    /// The things in use.
    pub(crate) fn keys(&self) -> Vec<K> {
        self.used.lock().unwrap_or_else(PoisonError::into_inner).keys().cloned().collect()
    }

    /// Begins to use a thing.
    pub(crate) fn claim(&self, key: &K, user: &str) -> Result<Claim<K>, Busy> {
        let mut all = self.used.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(other) = all.get(key) {
            return Err(Busy::By(other.clone()));
        }
        if all.len() >= self.most {
            return Err(Busy::Others);
        }
        all.insert(key.clone(), user.to_owned());
        Ok(Claim { key: key.clone(), used: Arc::clone(&self.used) })
    }
}

impl<K: Ord> Drop for Claim<K> {
    fn drop(&mut self) {
        self.used.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thing_has_one_user_at_a_time() {
        let claims = Claims::new(2);
        let first = claims.claim(&1, "alice").unwrap();
        assert_eq!(claims.claim(&1, "bob").unwrap_err(), Busy::By("alice".into()));
        let _second = claims.claim(&2, "bob").unwrap();
        assert_eq!(claims.claim(&3, "bob").unwrap_err(), Busy::Others);
        drop(first);
        assert!(claims.claim(&1, "bob").is_ok());
    }
}
