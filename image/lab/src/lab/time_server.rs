//! The time server of the lab's cluster files.

use std::net::UdpSocket;
use std::thread;

use anyhow::{Context as _, Result};
use trilith_node::ports::NTP;
use trilith_protocol::clock::ntp;

/// Answers with the host's time until the process ends, which must be in the lab's own network.
pub(super) fn start() -> Result<()> {
    let socket = UdpSocket::bind(("::", NTP)).or_else(|_| UdpSocket::bind(("0.0.0.0", NTP)));
    let socket = socket.context("cannot start the lab's time server")?;
    thread::spawn(move || {
        let mut request = [0; 48];
        while let Ok((length, client)) = socket.recv_from(&mut request) {
            let answer = super::now().ok().and_then(|now| ntp::answer(&request[..length], now));
            let _sent = answer.map(|answer| socket.send_to(&answer, client));
        }
    });
    Ok(())
}
