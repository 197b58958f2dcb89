//! The memory of the secrets file: the editions of bundles that it has made, and the IDs of removed nodes.

use std::collections::BTreeSet;

use trilith_config::edition::Edition;
use trilith_config::secrets::Secret;
use trilith_config::secrets::services::Entry;
use trilith_types::names::NodeId;

use super::store::ClusterSecrets;

/// The number of editions that are remembered.
const EDITIONS: usize = 100;

fn words(secrets: &ClusterSecrets, entry: Entry) -> impl Iterator<Item = &str> {
    secrets.named.get(&entry.name()).into_iter().flat_map(|it| it.reveal().split_whitespace())
}

fn store(secrets: &mut ClusterSecrets, entry: Entry, values: impl Iterator<Item = impl ToString>) {
    let words: Vec<String> = values.map(|it| it.to_string()).collect();
    if words.is_empty() {
        secrets.named.remove(&entry.name());
    } else {
        secrets.named.insert(entry.name(), Secret::from(words.join(" ")));
    }
}

/// The remembered editions. Earlier releases store only the last one.
fn editions(secrets: &ClusterSecrets) -> BTreeSet<Edition> {
    let all = words(secrets, Entry::Editions).chain(words(secrets, Entry::Edition));
    all.filter_map(Edition::parse).collect()
}

/// Returns the edition for the bundles that are created now, and stores it. `now` is in seconds since 1970.
pub(super) fn next_edition(secrets: &mut ClusterSecrets, now: u64) -> Edition {
    let mut all = editions(secrets);
    let next = Edition::next(all.last().copied().unwrap_or_default(), now);
    all.insert(next);
    store(secrets, Entry::Editions, all.iter().rev().take(EDITIONS));
    store(secrets, Entry::Edition, std::iter::once(next));
    next
}

/// Whether another copy of the secrets file has made the bundles of this edition, since the two have parted.
pub(super) fn is_from_another_copy(secrets: &ClusterSecrets, edition: Edition) -> bool {
    let own = editions(secrets);
    edition > own.first().copied().unwrap_or_default() && !own.contains(&edition)
}

/// The IDs of the removed nodes.
pub(super) fn removed_nodes(secrets: &ClusterSecrets) -> BTreeSet<NodeId> {
    let numbers = words(secrets, Entry::RemovedNodes).filter_map(|it| it.parse::<u16>().ok());
    numbers.filter_map(|it| NodeId::try_from(it).ok()).collect()
}

pub(super) fn store_removed_nodes(secrets: &mut ClusterSecrets, nodes: &BTreeSet<NodeId>) {
    store(secrets, Entry::RemovedNodes, nodes.iter());
}

#[cfg(test)]
mod tests {
    use trilith_config::cluster_file::load;

    use super::*;
    use crate::cluster::{make, now};

    #[test]
    fn a_copy_knows_the_bundles_that_it_has_not_made() {
        let config = load(include_str!("../../../tests/clusters/valid/homelab.yaml")).unwrap();
        let mut laptop = make::cluster(&config, Vec::new(), now()).unwrap();
        let common = next_edition(&mut laptop, 10);
        let mut desktop = laptop.clone();
        let later = next_edition(&mut desktop, 20);
        // A medium from the outdated copy has the newest edition of all.
        next_edition(&mut laptop, 30);
        assert_eq!([common, later].map(|it| is_from_another_copy(&laptop, it)), [false, true]);
        for round in 0..2 * EDITIONS {
            assert!(!is_from_another_copy(&desktop, later), "{round}");
            next_edition(&mut desktop, 40);
        }
        assert_eq!(editions(&desktop).len(), EDITIONS);
    }
}
