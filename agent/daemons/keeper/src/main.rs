//! `trilith-keeper`: holds the leases of this node.
//!
//! `trilith-keeper guard` is the second process on a node with PCI devices for VMs.
//! `trilith-keeper clock` keeps the time.

use std::process::ExitCode;

use tokio::task::LocalSet;
use trilith_keeper::{Linux, clock, guard, run};

fn main() -> ExitCode {
    let keep = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        LocalSet::new().block_on(&runtime, run::<Linux>())
    };
    let ended = match std::env::args().nth(1).as_deref() {
        Some("guard") => guard::run(),
        Some("clock") => clock::run(),
        _ => keep(),
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}
