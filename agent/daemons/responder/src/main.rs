//! `trilith-responder [FILE]`: answers the DHCP, router solicitation, DNS, NTP and metadata requests of the VMs on this node.
//!
//! It follows the file with the [`answers::Answers`] and stores nothing else, so a restart loses nothing.

mod answer; // the answers, as pure functions of the data and the request
mod data; // the content of the file, with an index of the addresses
#[cfg(test)]
mod example; // data and requests for tests
#[cfg(test)]
mod netns; // tests of the whole server on the real kernel
mod serve; // the file and the sockets

use std::path::PathBuf;
use std::process::ExitCode;

use tokio::signal::unix::{SignalKind, signal};
use trilith_node::vm_networks::answers;

fn main() -> ExitCode {
    let file = std::env::args_os().nth(1).map_or_else(|| answers::FILE.into(), PathBuf::from);
    let stop = async {
        signal(SignalKind::terminate())?.recv().await;
        Ok(())
    };
    match serve::run(&file, answers::USER_DATA_SOCKET.into(), stop) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}
