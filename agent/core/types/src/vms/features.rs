//! Features of CPUs, by libvirt's names such as `avx2`. A running VM can move only to a node with all features of its CPU.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

/// The beginning of the name that stands for the vendor, as in `vendor:Intel`. A VM cannot move to a CPU of another
/// vendor, so the vendor counts as a feature.
pub const VENDOR: &str = "vendor:";

/// The number of names that a message shows.
const SHOWN: usize = 3;

/// A set of features. It is one text of sorted names with blanks between them, because a CPU has about 200.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Features(String);

impl<'a> FromIterator<&'a str> for Features {
    fn from_iter<I: IntoIterator<Item = &'a str>>(names: I) -> Self {
        let sorted: BTreeSet<&str> = names.into_iter().collect();
        Self(sorted.into_iter().collect::<Vec<_>>().join(" "))
    }
}

impl Features {
    /// The names of the features.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.split_whitespace()
    }

    /// Whether the set has no feature.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The features that the other set does not have.
    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        let other: BTreeSet<&str> = other.names().collect();
        self.names().filter(|name| !other.contains(name)).collect()
    }

    /// The features of this node that a VM must do without, so that it can move to each of these nodes with the same
    /// vendor.
    #[must_use]
    pub fn uncommon<'a>(&self, nodes: impl IntoIterator<Item = &'a Self>) -> Self {
        let is_related = |other: &&Self| self.vendor().is_some() && other.vendor() == self.vendor();
        let related = nodes.into_iter().filter(|other| *other != self).filter(is_related);
        let lacking: Vec<Self> = related.map(|other| self.without(other)).collect();
        lacking.iter().flat_map(Self::names).collect()
    }

    /// All names, for people.
    pub fn listed(&self) -> String {
        self.names().collect::<Vec<_>>().join(", ")
    }

    /// The vendor of the CPU; `None`: the features are unknown.
    pub fn vendor(&self) -> Option<&str> {
        self.names().find_map(|name| name.strip_prefix(VENDOR))
    }
}

impl fmt::Display for Features {
    /// Describes a CPU with these features, such as `a CPU with avx2, fma`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(vendor) = self.vendor() {
            return write!(f, "a CPU from {vendor}");
        }
        write!(f, "a CPU with {}", self.names().take(SHOWN).collect::<Vec<_>>().join(", "))?;
        match self.names().count().saturating_sub(SHOWN) {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;

    use super::*;

    fn of(names: &str) -> Features {
        names.split(' ').collect()
    }

    #[test]
    fn nodes_of_other_vendors_and_unknown_ones_hide_nothing() {
        let own = of("vendor:Intel sse2 avx2 fma aes");
        let others = [
            of("vendor:Intel sse2 fma aes sha-ni"),
            of("vendor:Intel sse2 avx2 aes"),
            of("vendor:AMD sse2"),
        ];
        assert_eq!(own.uncommon(others.iter().chain([&Features::default(), &own])), of("avx2 fma"));
        assert_eq!(Features::default().uncommon(&others), Features::default());
    }

    #[test]
    fn a_message_names_the_vendor_or_a_few_features() {
        assert_eq!(of("avx2 vendor:AMD").to_string(), "a CPU from AMD");
        assert_eq!(of("fma avx2").to_string(), "a CPU with avx2, fma");
        assert_eq!(of("a b c d e").to_string(), "a CPU with a, b, c and 2 more");
    }

    proptest! {
        #[test]
        fn vms_get_the_same_features_on_every_node(nodes in vec(btree_set("[a-f]", 0..6), 1..5)) {
            let features = |names: &BTreeSet<String>| names.iter().map(String::as_str).chain(["vendor:AMD"]).collect();
            let nodes: Vec<Features> = nodes.iter().map(features).collect();
            let everywhere = |name: &&str| nodes.iter().all(|node| node.names().any(|it| it == *name));
            let common: Features = nodes[0].names().filter(everywhere).collect();
            for node in &nodes {
                prop_assert_eq!(&node.without(&node.uncommon(&nodes)), &common);
            }
        }
    }
}
