//! Reads and creates tracked connections of TCP and UDP. The numbers are those of `nfnetlink_conntrack.h`.

use std::io;
use std::net::{IpAddr, SocketAddr};

use rtnetlink::packet_core::{DefaultNla, Emitable as _, NLA_F_NESTED, NLM_F_CREATE, NlasIterator};
use rtnetlink::sys::protocols::NETLINK_NETFILTER;
use serde::{Deserialize, Serialize};

use crate::netlink::{HEADER, Netlink};

const NEW: u16 = 0x100;
const GET: u16 = 0x101;
const DELETE: u16 = 0x102;

const TUPLE_ORIG: u16 = 1;
const TUPLE_REPLY: u16 = 2;
const STATUS: u16 = 3;
const PROTOINFO: u16 = 4;
const NAT_SRC: u16 = 6;
const TIMEOUT: u16 = 7;
const MARK: u16 = 8;
const NAT_DST: u16 = 13;
const ZONE: u16 = 18;
const MARK_MASK: u16 = 21;

const TUPLE_IP: u16 = 1;
const TUPLE_PROTO: u16 = 2;
const TUPLE_ZONE: u16 = 3;

/// The bits of the status that are copied: `IPS_SEEN_REPLY` and `IPS_ASSURED`.
const SEEN: u32 = 0b110;
/// The bit that every entry in the table has.
const CONFIRMED: u32 = 0b1000;
/// The flag of TCP, with its mask, that accepts any sequence number. The new node does not know the windows.
const BE_LIBERAL: [u8; 2] = [8, 8];

/// A tracked connection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Connection {
    /// The number of the protocol: 6 or 17.
    protocol: u8,
    pub(crate) original: Direction,
    pub(crate) reply: Direction,
    /// Whether the zone also holds for replies.
    is_inside: bool,
    status: u32,
    /// Seconds until it expires.
    timeout: u32,
    /// The state of TCP.
    state: Option<u8>,
}

/// The addresses and ports of the packets in one direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Direction {
    pub(crate) from: SocketAddr,
    pub(crate) to: SocketAddr,
}

/// The connections of a zone.
pub(crate) fn list(zone: u16) -> io::Result<Vec<Connection>> {
    let filter =
        [vec![0; 4], value(MARK, u32::from(zone).to_be_bytes()), value(MARK_MASK, [0xff; 4])];
    let all = Netlink::open(NETLINK_NETFILTER)?.dump(GET, &filter.concat())?;
    Ok(all.iter().filter_map(|message| parse(message.get(HEADER + 4..)?)).collect())
}

/// Creates connections in a zone. They replace older ones from an earlier stay of the VM. Returns the first error after
/// it has tried all.
pub(crate) fn create(zone: u16, connections: &[Connection]) -> io::Result<()> {
    let (mut netlink, mut result) = (Netlink::open(NETLINK_NETFILTER)?, Ok(()));
    for connection in connections {
        let key = connection.key(zone);
        let _absent = netlink.change(DELETE, 0, &key);
        result = result.and(netlink.change(
            NEW,
            NLM_F_CREATE,
            &[key, connection.details(zone)].concat(),
        ));
    }
    result
}

fn value(kind: u16, value: impl Into<Vec<u8>>) -> Vec<u8> {
    let attribute = DefaultNla::new(kind, value.into());
    let mut bytes = vec![0; attribute.buffer_len()];
    attribute.emit(&mut bytes);
    bytes
}

fn nested(kind: u16, parts: &[Vec<u8>]) -> Vec<u8> {
    value(kind | NLA_F_NESTED, parts.concat())
}

/// The value of a nested attribute, by the kinds that lead to it.
fn find<'a>(attributes: &'a [u8], path: &[u16]) -> Option<&'a [u8]> {
    path.iter().try_fold(attributes, |within, kind| {
        let found =
            NlasIterator::new(within).map_while(Result::ok).find(|it| it.kind() == *kind)?;
        let length = usize::from(found.length());
        found.into_inner().get(4..length)
    })
}

fn fixed<const N: usize>(attributes: &[u8], path: &[u16]) -> Option<[u8; N]> {
    find(attributes, path)?.try_into().ok()
}

fn parse(all: &[u8]) -> Option<Connection> {
    let end = |tuple: u16, at: u16| {
        let v4 = fixed::<4>(all, &[tuple, TUPLE_IP, 1 + at]).map(IpAddr::from);
        let address =
            v4.or_else(|| fixed::<16>(all, &[tuple, TUPLE_IP, 3 + at]).map(IpAddr::from))?;
        Some(SocketAddr::new(
            address,
            u16::from_be_bytes(fixed(all, &[tuple, TUPLE_PROTO, 2 + at])?),
        ))
    };
    let direction = |tuple| Some(Direction { from: end(tuple, 0)?, to: end(tuple, 1)? });
    let [protocol @ (6 | 17)] = fixed(all, &[TUPLE_ORIG, TUPLE_PROTO, 1])? else { return None };
    Some(Connection {
        protocol,
        original: direction(TUPLE_ORIG)?,
        reply: direction(TUPLE_REPLY)?,
        is_inside: find(all, &[ZONE]).is_some(),
        status: u32::from_be_bytes(fixed(all, &[STATUS])?),
        timeout: u32::from_be_bytes(fixed(all, &[TIMEOUT])?),
        state: fixed(all, &[PROTOINFO, 1, 1]).map(|[state]| state),
    })
}

/// An address as one of two attributes, by its family.
fn address(end: SocketAddr, v4: u16, v6: u16) -> Vec<u8> {
    match end.ip() {
        IpAddr::V4(address) => value(v4, address.octets()),
        IpAddr::V6(address) => value(v6, address.octets()),
    }
}

impl Connection {
    fn tuple(&self, from: SocketAddr, to: SocketAddr) -> Vec<u8> {
        let ports = [
            value(1, [self.protocol]),
            value(2, from.port().to_be_bytes()),
            value(3, to.port().to_be_bytes()),
        ];
        [nested(TUPLE_IP, &[address(from, 1, 3), address(to, 2, 4)]), nested(TUPLE_PROTO, &ports)]
            .concat()
    }

    /// The header and the attributes that identify it.
    fn key(&self, zone: u16) -> Vec<u8> {
        let Direction { from, to } = self.original;
        let header = vec![if from.is_ipv6() { 10 } else { 2 }, 0, 0, 0];
        let tuple = self.tuple(from, to);
        if self.is_inside {
            [header, nested(TUPLE_ORIG, &[tuple]), value(ZONE, zone.to_be_bytes())].concat()
        } else {
            [header, nested(TUPLE_ORIG, &[tuple, value(TUPLE_ZONE, zone.to_be_bytes())])].concat()
        }
    }

    /// The other attributes. The kernel takes the reply without translation, and then translates it.
    fn details(&self, zone: u16) -> Vec<u8> {
        let Self { original, reply, .. } = self;
        let mut all = vec![
            nested(TUPLE_REPLY, &[self.tuple(original.to, original.from)]),
            value(STATUS, (self.status & SEEN | CONFIRMED).to_be_bytes()),
            value(TIMEOUT, self.timeout.to_be_bytes()),
            value(MARK, u32::from(zone).to_be_bytes()),
        ];
        let tcp =
            |state| nested(1, &[value(1, [state]), value(4, BE_LIBERAL), value(5, BE_LIBERAL)]);
        all.extend(self.state.map(|state| nested(PROTOINFO, &[tcp(state)])));
        for (kind, old, new) in
            [(NAT_SRC, original.from, reply.to), (NAT_DST, original.to, reply.from)]
        {
            let port = nested(
                3,
                &[value(1, new.port().to_be_bytes()), value(2, new.port().to_be_bytes())],
            );
            all.extend((old != new).then(|| nested(kind, &[address(new, 1, 4), port])));
        }
        all.concat()
    }
}

#[cfg(test)]
mod netns {
    use nix::sched::{CloneFlags, unshare};

    use super::*;

    fn connection(protocol: u8, ends: [&str; 4], is_inside: bool) -> Connection {
        let [from, to, back, home] = ends.map(|end| end.parse().unwrap());
        let (original, reply) = (Direction { from, to }, Direction { from: back, to: home });
        Connection {
            protocol,
            original,
            reply,
            is_inside,
            status: SEEN,
            timeout: 600,
            state: (protocol == 6).then_some(3),
        }
    }

    #[test]
    #[ignore = "needs root"]
    fn created_connections_are_listed_with_their_zone_and_translation() {
        unshare(CloneFlags::CLONE_NEWNET).unwrap();
        let all = [
            connection(6, ["10.0.0.2:4000", "10.0.0.3:22", "10.0.0.3:22", "10.0.0.2:4000"], true),
            connection(
                6,
                ["192.0.2.9:5000", "203.0.113.1:443", "10.0.0.2:8443", "192.0.2.9:5000"],
                false,
            ),
            connection(
                17,
                ["[fd00::2]:53", "[2001:db8::9]:53", "[2001:db8::9]:53", "[2001:db8:1::1]:53"],
                false,
            ),
        ];
        // The second time replaces them. Another zone can have the same connections.
        for (zone, connections) in [(7, &all[..]), (7, &all), (8, &all[..1])] {
            create(zone, connections).unwrap();
        }
        let mut found = list(7).unwrap();
        found.sort_by_key(|it| it.original.from);
        for it in &mut found {
            (it.status, it.timeout) = (it.status & SEEN, 600);
        }
        assert_eq!(found, all);
        assert_eq!((list(8).unwrap().len(), list(9).unwrap().len()), (1, 0));
    }
}
