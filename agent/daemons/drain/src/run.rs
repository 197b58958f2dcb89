//! The main loop: while there is a request, look up its VMs and migrate the next one.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context as _, Result};
use trilith_protocol::drain::{Move, Next, REQUEST, Request, Seen, next};
use trilith_types::backoff::Backoff;
use trilith_types::yaml;

use crate::hypervisor::{Away, Hypervisor, MoveError};
use crate::tell::ProgressReporter;

/// How often the request is read if libvirt sends no events.
const PERIOD: Duration = Duration::from_secs(1);

/// Runs until the request is removed.
pub(crate) fn run() -> Result<()> {
    let mut teller = ProgressReporter::read()?;
    let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(15));
    let mut standing: Option<Hypervisor> = None;
    while let Some(request) = read_request()? {
        let connected = standing.take().map_or_else(Hypervisor::connect, Ok);
        let passed =
            connected.and_then(|it| pass(&it, &request, &mut teller).map(|rest| (it, rest)));
        match passed {
            Ok((hypervisor, told)) => {
                backoff.reset();
                if told? == Pace::Calm {
                    hypervisor.wait(PERIOD);
                }
                standing = Some(hypervisor);
            }
            Err(away) => {
                let pause = backoff.next_pause();
                let words = format!("{away}; again in {} s", pause.as_secs());
                eprintln!("{words}");
                teller.doing(&request, Some(words))?;
                hold(pause);
            }
        }
    }
    teller.rest()
}

/// When the next pass begins.
#[derive(Debug, PartialEq, Eq)]
enum Pace {
    AtOnce,
    Calm,
}

/// Looks up the VMs, and migrates one at most. The inner error means that the progress could not be reported.
fn pass(
    hypervisor: &Hypervisor,
    request: &Request,
    teller: &mut ProgressReporter,
) -> Result<Result<Pace>, Away> {
    let seen: BTreeMap<String, Seen> = request
        .moves
        .iter()
        .map(|it| Ok((it.vm.clone(), hypervisor.look(&it.vm)?)))
        .collect::<Result<_, Away>>()?;
    match next(request, teller.state(), &seen) {
        Next::Rest => Ok(teller.doing(request, None).map(|()| Pace::Calm)),
        Next::Wait(it) => {
            let mut told = Ok(());
            let verdict = hypervisor
                .adopt(it, |percent, sent| told = teller.moving(request, it, percent, sent));
            if let Some(MoveError::Refused(why)) = verdict {
                told = teller.failed(request, it, &why);
            }
            Ok(told.map(|()| Pace::Calm))
        }
        Next::Go(it) => go(hypervisor, request, it, teller),
    }
}

fn go(
    hypervisor: &Hypervisor,
    request: &Request,
    it: &Move,
    teller: &mut ProgressReporter,
) -> Result<Result<Pace>, Away> {
    let (begin, mut logged) = (Instant::now(), 0);
    let mut told = teller.moving(request, it, 0, 0);
    // `trilith-controller` removes a request before another node restarts, and waits for the move that it sees in the
    // state. If it has not seen this one, the request is gone by now.
    let is_wanted = read_request().map(|now| now.is_some_and(|now| now.moves.contains(it)));
    if !matches!(is_wanted, Ok(true)) {
        return Ok(is_wanted.map(|_| Pace::AtOnce));
    }
    eprintln!("moving {} to {}", it.name, it.to);
    let moved = hypervisor.go(it, |percent, sent| {
        if percent / 10 > logged {
            logged = percent / 10;
            eprintln!("moving {} to {}: {percent} %", it.name, it.to);
        }
        if told.is_ok() {
            told = teller.moving(request, it, percent, sent);
        }
    });
    match moved {
        Ok(()) => {
            eprintln!("moved {} to {} in {:.1} s", it.name, it.to, begin.elapsed().as_secs_f64());
            Ok(told.map(|()| Pace::AtOnce))
        }
        Err(MoveError::Refused(why)) => {
            Ok(told.and_then(|()| teller.failed(request, it, &why)).map(|()| Pace::Calm))
        }
        Err(MoveError::Cancelled) => {
            eprintln!("the move of {} to {} is cancelled", it.name, it.to);
            Ok(told.map(|()| Pace::Calm))
        }
        Err(MoveError::Ended) => {
            eprintln!("{} no longer runs here; it was moving to {}", it.name, it.to);
            Ok(told.map(|()| Pace::AtOnce))
        }
        Err(MoveError::Lost(away)) => Err(away),
    }
}

fn read_request() -> Result<Option<Request>> {
    match fs::read_to_string(REQUEST) {
        Ok(text) => {
            yaml::from_str(&text).map(Some).with_context(|| format!("cannot parse {REQUEST}"))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("cannot read {REQUEST}")),
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "backoff after a failure: there is no event for libvirt's return"
)]
fn hold(pause: Duration) {
    thread::sleep(pause);
}
