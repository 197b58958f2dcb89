//! Forwards DNS queries to the resolvers of the node. The sockets are in no VRF.
//!
//! Each query has its own socket with a random port, and no answer is cached, so no VM can forge the answers for another.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket};
use tokio::task::yield_now;
use tokio::time::timeout;

use super::Shared;
use crate::answer::dns::{Code, Query, Transport, is_failure};

/// The time after which the next resolver is asked. Clients usually wait for 5 seconds.
const PATIENCE: Duration = Duration::from_secs(2);
/// The time for the last resolver, and for the last one that is not silent.
const LAST_PATIENCE: Duration = Duration::from_secs(5);
/// The time for which a silent resolver is asked last.
const REST: Duration = Duration::from_secs(10);

/// The resolvers that have not answered their last query, with the beginning of their rest.
#[derive(Default)]
pub(super) struct Silent(BTreeMap<(SocketAddr, Transport), Instant>);

impl Silent {
    /// Whether a query asks this resolver last. After each rest, a single query asks it in its configured place.
    fn postpones(&mut self, key: (SocketAddr, Transport), now: Instant) -> bool {
        let Some(since) = self.0.get_mut(&key) else { return false };
        let is_resting = now.duration_since(*since) < REST;
        if !is_resting {
            *since = now;
        }
        is_resting
    }
}

/// The answer of the first resolver that has one, else an error message for the client.
pub(super) async fn ask(shared: &Shared, query: &Query) -> Vec<u8> {
    let resolvers = shared.data.borrow().answers.resolvers.clone();
    let (last, first): (Vec<SocketAddr>, Vec<SocketAddr>) =
        resolvers.iter().copied().partition(|it| {
            shared.silent.borrow_mut().postpones((*it, query.transport), Instant::now())
        });
    let mut failure = None;
    for (number, resolver) in (1..).zip(first.iter().chain(&last)) {
        // A broken domain fails at every resolver, so its error does not wait for the silent ones.
        if failure.is_some() && number > first.len() {
            break;
        }
        let patience = if number == resolvers.len() || number == first.len() {
            LAST_PATIENCE
        } else {
            PATIENCE
        };
        match exchange(shared, *resolver, query, patience).await.and_then(|it| query.relay(it)) {
            Some(answer) if is_failure(&answer) => failure = Some(answer),
            Some(answer) => return answer,
            None => {}
        }
    }
    let code = if resolvers.is_empty() { Code::Refused } else { Code::ServerFailure };
    failure.unwrap_or_else(|| query.reply(code, &[]))
}

/// Asks one resolver, and records whether it is silent.
async fn exchange(
    shared: &Shared,
    resolver: SocketAddr,
    query: &Query,
    patience: Duration,
) -> Option<Vec<u8>> {
    let answer = match query.transport {
        Transport::Udp => timeout(patience, by_udp(resolver, query)).await,
        Transport::Tcp => timeout(patience, by_tcp(resolver, query)).await,
    };
    let (answer, key) = (answer.ok().and_then(Result::ok), (resolver, query.transport));
    if answer.is_some() {
        shared.silent.borrow_mut().0.remove(&key);
    } else {
        shared.silent.borrow_mut().0.insert(key, Instant::now());
    }
    answer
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_resolver_gets_one_query_after_each_rest() {
        let (resolver, start) = (SocketAddr::from(([192, 0, 2, 1], 53)), Instant::now());
        let mut silent = Silent([((resolver, Transport::Tcp), start)].into());
        assert!(!silent.postpones((resolver, Transport::Udp), start));
        let found = [0_u32, 1, 1, 2]
            .map(|it| silent.postpones((resolver, Transport::Tcp), start + REST * it));
        assert_eq!(found, [true, false, true, false]);
    }
}
