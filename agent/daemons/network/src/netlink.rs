//! Sends requests to the kernel and waits for the answers.

use std::io;

use rtnetlink::packet_core::{
    NLM_F_ACK, NLM_F_DUMP, NLM_F_DUMP_INTR, NLM_F_REQUEST, NLMSG_DONE, NLMSG_ERROR, NetlinkBuffer,
};
use rtnetlink::sys::Socket;

/// The length of the header of a message in bytes.
pub(crate) const HEADER: usize = 16;
/// The room for one datagram in bytes.
const LONGEST: usize = 64 << 10;
/// The number of attempts to read a list that changes meanwhile.
const TRIES: usize = 8;

/// A socket for one protocol of netlink.
#[derive(Debug)]
pub(crate) struct Netlink {
    socket: Socket,
    buffer: Vec<u8>,
}

impl Netlink {
    /// Opens a socket for which the kernel filters lists by the fields of the request.
    pub(crate) fn open(protocol: isize) -> io::Result<Self> {
        let socket = Socket::new(protocol)?;
        socket.set_netlink_get_strict_chk(true)?;
        Ok(Self { socket, buffer: Vec::with_capacity(LONGEST) })
    }

    /// Makes a change. `flags` are added to the usual ones.
    pub(crate) fn change(&mut self, kind: u16, flags: u16, payload: &[u8]) -> io::Result<()> {
        self.request(kind, flags | NLM_F_ACK, payload).map(drop)
    }

    /// Returns all objects of a kind, each as a whole message.
    pub(crate) fn dump(&mut self, kind: u16, payload: &[u8]) -> io::Result<Vec<Vec<u8>>> {
        for _ in 0..TRIES {
            if let Some(messages) = self.request(kind, NLM_F_DUMP, payload)? {
                return Ok(messages);
            }
        }
        Err(io::Error::other("the list has changed during each attempt to read it"))
    }

    /// `None`: a list has changed while it was read.
    fn request(
        &mut self,
        kind: u16,
        flags: u16,
        payload: &[u8],
    ) -> io::Result<Option<Vec<Vec<u8>>>> {
        let mut request = [&[0; HEADER], payload].concat();
        let length = u32::try_from(request.len()).map_err(io::Error::other)?;
        let mut header = NetlinkBuffer::new(&mut request);
        header.set_length(length);
        header.set_message_type(kind);
        header.set_flags(flags | NLM_F_REQUEST);
        self.socket.send(&request, 0)?;
        let mut answers: Vec<Vec<u8>> = Vec::new();
        let is_last = |it: &mut Vec<u8>| {
            matches!(NetlinkBuffer::new(it).message_type(), NLMSG_DONE | NLMSG_ERROR)
        };
        loop {
            self.buffer.clear();
            self.socket.recv(&mut self.buffer, 0)?;
            answers.extend(messages(&self.buffer).map(<[u8]>::to_vec));
            if let Some(last) = answers.pop_if(is_last) {
                let is_whole = answers
                    .iter()
                    .chain([&last])
                    .all(|it| NetlinkBuffer::new(it).flags() & NLM_F_DUMP_INTR == 0);
                return result(NetlinkBuffer::new(&last).payload())
                    .map(|()| is_whole.then_some(answers));
            }
        }
    }
}

/// The messages in a datagram.
pub(crate) fn messages(mut rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = usize::try_from(NetlinkBuffer::new_checked(rest).ok()?.length()).ok()?;
        let message = rest.get(..length)?;
        rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some(message)
    })
}

/// The error number with which the last answer begins.
fn result(payload: &[u8]) -> io::Result<()> {
    match payload.first_chunk().map(|code| i32::from_ne_bytes(*code)) {
        Some(code @ ..0) => Err(io::Error::from_raw_os_error(-code)),
        _ => Ok(()),
    }
}
