//! Forwards DNS queries to the resolvers of the node. The sockets are in no VRF.
//!
//! Each query has its own socket with a random port, and nothing is cached, so no VM can affect the answers for another.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket};
use tokio::task::yield_now;
use tokio::time::timeout;

use super::Shared;
use crate::answer::dns::{Code, Query, Transport};

/// The time after which the next resolver is asked. Clients usually wait for 5 seconds.
const PATIENCE: Duration = Duration::from_secs(2);
/// The time for the last resolver.
const LAST_PATIENCE: Duration = Duration::from_secs(5);

/// The answer of the first resolver that has one, else an error message for the client.
pub(super) async fn ask(shared: &Shared, query: &Query) -> Vec<u8> {
    let resolvers = shared.data.borrow().answers.resolvers.clone();
    for (number, resolver) in (1..).zip(&resolvers) {
        let patience = if number == resolvers.len() { LAST_PATIENCE } else { PATIENCE };
        let answer = match query.transport {
            Transport::Udp => timeout(patience, by_udp(*resolver, query)).await,
            Transport::Tcp => timeout(patience, by_tcp(*resolver, query)).await,
        };
        if let Some(answer) = answer.ok().and_then(Result::ok).and_then(|it| query.relay(it)) {
            return answer;
        }
    }
    query.reply(if resolvers.is_empty() { Code::Refused } else { Code::ServerFailure }, &[])
}

async fn by_udp(resolver: SocketAddr, query: &Query) -> io::Result<Vec<u8>> {
    let any: IpAddr = if resolver.is_ipv4() {
        Ipv4Addr::UNSPECIFIED.into()
    } else {
        Ipv6Addr::UNSPECIFIED.into()
    };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(resolver).await?;
    socket.send(&query.message).await?;
    // The additional byte shows that an answer is too large.
    let mut answer = vec![0; query.limit() + 1];
    loop {
        let length = socket.recv(&mut answer).await?;
        if query.is_answered_by(&answer[..length]) {
            answer.truncate(length);
            return Ok(answer);
        }
        yield_now().await;
    }
}

async fn by_tcp(resolver: SocketAddr, query: &Query) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(resolver).await?;
    write_message(&mut stream, &query.message).await?;
    let answer = read_message(&mut stream, query.limit()).await?;
    if query.is_answered_by(&answer) { Ok(answer) } else { Err(io::ErrorKind::InvalidData.into()) }
}

/// Reads a DNS message of at most `limit` bytes, which follows its length.
pub(super) async fn read_message(stream: &mut TcpStream, limit: usize) -> io::Result<Vec<u8>> {
    let length = usize::from(stream.read_u16().await?);
    if length > limit {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut message = vec![0; length];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

/// Writes the length of a DNS message, and the message.
pub(super) async fn write_message(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes()[..], message].concat()).await
}
