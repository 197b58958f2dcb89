//! Decides which monitors `ceph-mon-prepare` removes from the map after `trilith cluster survive`, as no quorum could.

use std::collections::BTreeSet;

use trilith_types::names::hex;

/// The first version of the map's encoding with the list of ranks (Ceph 14).
const WITH_RANKS: u8 = 6;

/// Why the map is left as it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The map is incomplete, or has an unknown format.
    #[error("the monitor map has an unknown format")]
    Unreadable,
    /// The map has another `fsid`.
    #[error("the monitor map belongs to another cluster")]
    OtherCluster,
    /// No monitor would remain.
    #[error("the monitor map has none of the surviving monitors")]
    NoSurvivor,
}

/// The monitors that continue alone, from the file [`super::SURVIVORS`] and from `MONITORS` of the permit
/// (`NAME=ADDRESS…`). The file counts only once the node has exactly these monitors in its configuration.
pub fn confirmed<'a>(file: &'a str, monitors: &str) -> Option<Vec<&'a str>> {
    let names = monitors.split_whitespace().map(|it| it.split_once('=').map(|(name, _)| name));
    let mut configured = names.collect::<Option<Vec<_>>>()?;
    let mut survivors: Vec<_> = file.lines().collect();
    configured.sort_unstable();
    survivors.sort_unstable();
    (!survivors.is_empty() && survivors == configured).then_some(survivors)
}

/// The monitors to remove, in the order of their ranks, from the file of `ceph-mon --extract-monmap`.
pub fn lost<'a>(map: &'a [u8], fsid: &str, survivors: &[String]) -> Result<Vec<&'a str>, Refusal> {
    let (cluster, members) = decode(map).ok_or(Refusal::Unreadable)?;
    if !hex(cluster).eq_ignore_ascii_case(&fsid.replace('-', "")) {
        return Err(Refusal::OtherCluster);
    }
    let (kept, removed): (Vec<&str>, Vec<&str>) =
        members.into_iter().partition(|name| survivors.iter().any(|it| it == name));
    if kept.is_empty() { Err(Refusal::NoSurvivor) } else { Ok(removed) }
}

/// Reads the `fsid` and the names by rank (`MonMap::encode` in Ceph's `src/mon/MonMap.cc`). Later versions append their
/// fields. The map has each name twice, and both lists must agree.
fn decode(map: &[u8]) -> Option<(&[u8], Vec<&str>)> {
    let mut file = Reader(map);
    let (version, mut body) = file.structure()?;
    let fsid = body.bytes(16)?;
    body.bytes(4 + 8 + 8)?; // epoch, last change, creation
    body.structure()?; // persistent features
    body.structure()?; // optional features
    let mut described = BTreeSet::new();
    for _ in 0..body.number()? {
        described.insert(body.text()?);
        body.structure()?;
    }
    let ranks = (0..body.number()?).map(|_| body.text()).collect::<Option<Vec<_>>>()?;
    let agree = ranks.len() == described.len() && described.iter().all(|it| ranks.contains(it));
    (version >= WITH_RANKS && file.0.is_empty() && agree).then_some((fsid, ranks))
}

/// The unread rest of a value in Ceph's encoding.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn bytes(&mut self, count: usize) -> Option<&'a [u8]> {
        let (first, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(first)
    }

    fn number(&mut self) -> Option<usize> {
        usize::try_from(u32::from_le_bytes(self.bytes(4)?.try_into().ok()?)).ok()
    }

    fn text(&mut self) -> Option<&'a str> {
        let length = self.number()?;
        std::str::from_utf8(self.bytes(length)?).ok()
    }

    /// Reads a version, the oldest compatible version, a length and the content. Returns the first and the last.
    fn structure(&mut self) -> Option<(u8, Self)> {
        let version = *self.bytes(2)?.first()?;
        let length = self.number()?;
        Some((version, Self(self.bytes(length)?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FSID: &str = "6b1e1c5e-7c31-4c4f-9f0a-0d5a3c7d9a11";

    /// From `monmaptool` 18.2.7: `node1`, `node2`, and `node10` with an IPv6 address.
    const THREE: &[u8] = include_bytes!("survivors/three.monmap");

    /// The same map after the removal of `node2` and `node10`.
    const ONE: &[u8] = include_bytes!("survivors/one.monmap");

    #[test]
    fn the_file_counts_only_with_exactly_the_configured_monitors() {
        let two = "node2=[v2:10.0.0.2:3300/0] node1=[v2:[fd00::1]:3300/0]";
        for (file, monitors, expected) in [
            ("node1\nnode2\n", two, Some(vec!["node1", "node2"])),
            ("node2\nnode1\n", two, Some(vec!["node1", "node2"])),
            ("node1\n", two, None),
            ("node1\nnode2\nnode3\n", two, None),
            ("node1\n", "node1", None),
            ("", "", None),
        ] {
            assert_eq!(confirmed(file, monitors), expected, "{file:?} {monitors}");
        }
    }

    #[test]
    fn all_but_the_survivors_are_removed() {
        for (map, names, expected) in [
            (THREE, "node1", Ok(vec!["node2", "node10"])),
            (THREE, "node10", Ok(vec!["node1", "node2"])),
            (THREE, "node1 node2", Ok(vec!["node10"])),
            (ONE, "node1", Ok(vec![])),
            (ONE, "node1 node2", Ok(vec![])),
            (ONE, "node2", Err(Refusal::NoSurvivor)),
            (THREE, "", Err(Refusal::NoSurvivor)),
        ] {
            let survivors: Vec<_> = names.split_whitespace().map(str::to_owned).collect();
            assert_eq!(lost(map, FSID, &survivors), expected, "{names}");
        }
    }

    #[test]
    fn an_unexpected_map_is_refused() {
        let survivors = ["node1".to_owned()];
        assert_eq!(lost(THREE, &FSID.replace('6', "7"), &survivors), Err(Refusal::OtherCluster));
        let changed = |offset: usize, byte: u8| {
            let mut map = THREE.to_vec();
            map[offset] = byte;
            map
        };
        let (old, renamed, longer) = (changed(0, 5), changed(0x13c, b'7'), [THREE, ONE].concat());
        let cut = (0..THREE.len()).map(|length| THREE[..length].to_vec());
        for map in cut.chain([old, renamed, longer]) {
            assert_eq!(lost(&map, FSID, &survivors), Err(Refusal::Unreadable), "{map:?}");
        }
    }
}
