//! Changes sets and maps through netlink. libnftables would read all tables from the kernel before each command.

use std::io;

use netlink_packet_core::{NLM_F_ACK, NLM_F_CREATE, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use netlink_packet_netfilter::nftables::{
    DataAttribute, ListAttribute, NfTablesMessage, SetElementAttribute, SetElementList,
    SetElementMessage,
};
use netlink_packet_netfilter::none::ControlMessage;
use netlink_packet_netfilter::{
    NetfilterHeader, NetfilterMessage, NetfilterMessageInner, NetfilterProtoFamily,
    NetfilterSubsystem,
};
use netlink_sys::Socket;
use netlink_sys::protocols::NETLINK_NETFILTER;
use trilith_protocol::keeper::filter::{Edit, Table};

/// The room for an answer in bytes. An error contains the message that has failed.
const LONGEST: usize = 1024;

/// A connection to nftables in the network namespace of the thread that has opened it.
#[derive(Debug)]
pub struct Sets {
    socket: Socket,
}

impl Sets {
    /// Opens the connection. Fails if the kernel has no nftables.
    pub fn open() -> io::Result<Self> {
        let socket = Socket::new(NETLINK_NETFILTER)?;
        socket.set_non_blocking(true)?;
        Ok(Self { socket })
    }

    /// Makes the same changes in each of these tables, in one transaction: all or none. There must be at least one. Fails
    /// with the kernel's error.
    pub fn change(&mut self, tables: &[Table], edits: &[Edit]) -> io::Result<()> {
        self.socket.send(&transaction(tables, edits), 0)?;
        // The kernel has queued all answers when the call returns.
        let mut result = Err(io::Error::other("nftables does not answer"));
        let (mut has_failed, mut buffer) = (false, [0; LONGEST]);
        loop {
            let length = match self.socket.recv(&mut buffer.as_mut_slice(), 0) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return result,
                length => length?,
            };
            if !has_failed {
                result = answer(&buffer[..length]);
                has_failed = result.is_err();
            }
        }
    }
}

/// The messages of a transaction. Each change asks for an answer.
fn transaction(tables: &[Table], edits: &[Edit]) -> Vec<u8> {
    let subsystem = u8::from(NetfilterSubsystem::NfTables).into();
    let control = |message: ControlMessage| {
        bytes(NetfilterHeader::new(NetfilterProtoFamily::Unspec, 0, subsystem), message, 0)
    };
    let mut all = control(ControlMessage::BatchBegin);
    for (table, edit) in tables.iter().flat_map(|table| edits.iter().map(move |edit| (table, edit)))
    {
        let family = if table.is_for_bridge() {
            NetfilterProtoFamily::Bridge
        } else {
            NetfilterProtoFamily::NetDev
        };
        let (message, flags) = message(*table, *edit);
        all.extend(bytes(NetfilterHeader::new(family, 0, 0), message, flags | NLM_F_ACK));
    }
    all.extend(control(ControlMessage::BatchEnd));
    all
}

/// The message for a change, with its flags.
fn message(table: Table, edit: Edit) -> (NfTablesMessage, u16) {
    let mark = |mark: u32| DataAttribute::Value(mark.to_ne_bytes().into());
    let of = |set: &str, elements: Option<SetElementList>| {
        let names = [SetElementList::Table(table.name().into()), SetElementList::Set(set.into())];
        SetElementMessage { attributes: names.into_iter().chain(elements).collect() }
    };
    let (set, key, more) = match edit {
        Edit::Flush(set) => return (NfTablesMessage::DeleteSetElement(of(set, None)), 0),
        Edit::Add { set, key, timeout } => (set, key, SetElementAttribute::Timeout(timeout)),
        Edit::Put { map, key, value } => (map, key, SetElementAttribute::Data(mark(value))),
    };
    let element = ListAttribute::Element(vec![SetElementAttribute::Key(mark(key)), more]);
    let elements = SetElementList::Elements(vec![element]);
    (NfTablesMessage::NewSetElement(of(set, Some(elements))), NLM_F_CREATE)
}

fn bytes(header: NetfilterHeader, inner: impl Into<NetfilterMessageInner>, flags: u16) -> Vec<u8> {
    let mut message = NetlinkMessage::from(NetfilterMessage::new(header, inner));
    message.header.flags = NLM_F_REQUEST | flags;
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);
    bytes
}

/// Reads an answer of the kernel.
fn answer(bytes: &[u8]) -> io::Result<()> {
    let message = NetlinkMessage::<NetfilterMessage>::deserialize(bytes);
    match message.map_err(io::Error::other)?.payload {
        NetlinkPayload::Error(error) if error.code.is_none() => Ok(()),
        NetlinkPayload::Error(error) => Err(error.to_io()),
        other => Err(io::Error::other(format!("nftables has answered with {other:?}"))),
    }
}
