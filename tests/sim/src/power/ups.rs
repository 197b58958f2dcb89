//! The UPS that feeds all servers, with its NUT server behind the gateway of the upstream network.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, DuplexStream, duplex};
use tokio::time::sleep;
use trilith_host::net::Stream;
use trilith_types::names::NodeId;

use super::bmc::pass;
use crate::world::{State, world};

/// The seconds that a full battery lasts.
const CAPACITY: u64 = 600;
/// The seconds of runtime from which the battery is low.
const LOW: u64 = 60;
/// The seconds from `shutdown.return` until the output goes off, and until it may go on again.
const DELAYS: [u64; 2] = [120, 180];

#[derive(Default)]
struct Ups {
    has_failed: bool,
    /// The seconds that the battery lacks.
    used: u64,
    /// The seconds since `shutdown.return`.
    timer: Option<u64>,
    is_off: bool,
    is_ticking: bool,
}

fn with<R>(work: impl FnOnce(&mut Ups) -> R) -> R {
    world().model::<State<Ups>>().with(work)
}

/// Lets the mains power fail or return.
pub fn fail(has_failed: bool) {
    let was_ticking = with(|ups| {
        ups.has_failed = has_failed;
        std::mem::replace(&mut ups.is_ticking, true)
    });
    if !was_ticking {
        tokio::spawn(tick());
    }
}

/// Whether the servers have power.
pub fn has_output() -> bool {
    with(|ups| !ups.is_off)
}

/// Whether the UPS has yet to carry out a command.
pub fn is_pending() -> bool {
    with(|ups| ups.timer.is_some())
}

impl Ups {
    /// Lets a second pass. Returns the new state of the output, if it changes.
    fn tick(&mut self) -> Option<bool> {
        if !self.has_failed {
            self.used = self.used.saturating_sub(1);
        } else if !self.is_off {
            self.used += 1;
        }
        self.timer = self.timer.map(|it| it + 1).filter(|it| *it < DELAYS[1]);
        let is_off = self.timer.is_some_and(|it| it >= DELAYS[0])
            || (self.has_failed && (self.is_off || self.used >= CAPACITY));
        (std::mem::replace(&mut self.is_off, is_off) != is_off).then_some(!is_off)
    }

    fn answer(&mut self, request: &str) -> String {
        let left = CAPACITY.saturating_sub(self.used);
        let supply = if self.has_failed { "OB" } else { "OL" };
        let low = if left <= LOW { " LB" } else { "" };
        match request {
            "LIST VAR ups" => format!(
                "BEGIN LIST VAR ups\nVAR ups battery.charge \"{}\"\nVAR ups battery.runtime \"{left}\"\n\
                 VAR ups ups.status \"{supply}{low}\"\nEND LIST VAR ups\n",
                left * 100 / CAPACITY
            ),
            "LIST CMD ups" => {
                "BEGIN LIST CMD ups\nCMD ups shutdown.return\nEND LIST CMD ups\n".into()
            }
            "USERNAME trilith" | "PASSWORD \"secret-of-ups\"" | "SET TRACKING ON" => "OK\n".into(),
            "GET TRACKING 7" => "SUCCESS\n".into(),
            "INSTCMD ups shutdown.return" => {
                self.timer = Some(0);
                "OK TRACKING 7\n".into()
            }
            _ => "ERR UNKNOWN-COMMAND\n".into(),
        }
    }
}

/// The servers switch on when they get power.
async fn tick() {
    loop {
        sleep(Duration::from_secs(1)).await;
        let Some(is_on) = with(Ups::tick) else { continue };
        world()
            .note(format_args!("the UPS switches its output {}", if is_on { "on" } else { "off" }));
        for server in world().servers.values() {
            if is_on { server.power_on() } else { server.power_off() }
        }
    }
}

pub(super) async fn connect(from: NodeId) -> io::Result<Stream> {
    pass(Some(from), None).await;
    pass(None, Some(from)).await;
    let (near, far) = duplex(4096);
    tokio::spawn(serve(from, far));
    Ok(Box::new(near))
}

async fn serve(from: NodeId, stream: DuplexStream) -> io::Result<()> {
    let mut lines = BufReader::new(stream).lines();
    while let Some(request) = lines.next_line().await? {
        pass(Some(from), None).await;
        let answer = with(|ups| ups.answer(&request));
        pass(None, Some(from)).await;
        lines.get_mut().write_all(answer.as_bytes()).await?;
    }
    Ok(())
}
