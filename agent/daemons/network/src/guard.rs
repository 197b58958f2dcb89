//! Loads the rules that protect the nodes from VMs, and reads which VMs have run into them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use std::{fs, io};

use trilith_nftables::Nftables;
use trilith_node::vm_networks::Scope;
use trilith_node::vm_networks::guard::{Guard, LOADED, Occupancy, Offence, keys};
use trilith_types::networks::catalog::Finding;

/// The shortest time between two looks at the kernel's notes.
const PERIOD: Duration = Duration::from_secs(5);
/// The time for which a problem lasts after its last sign, so that a VM that repeats it causes one alert.
const HOLD: Duration = Duration::from_mins(5);
/// Maximum of senders of each kind in the report. The kernel notes no more at a time.
const LISTED: usize = 64;

/// The rules in the kernel, and the recent offences.
#[derive(Default)]
pub(crate) struct Sentry {
    /// `None`: unknown, so all tables are replaced.
    loaded: Option<Guard>,
    looked: Option<Instant>,
    /// When each key was last in the set of an offence.
    offences: BTreeMap<(Offence, String), Instant>,
    /// When the table of connections was last nearly full.
    full: Option<(Finding, Instant)>,
}

impl Sentry {
    /// Puts the rules in force. After an error, the former ones still are.
    pub(crate) fn enforce(&mut self, nftables: &mut Nftables, scope: &Scope<'_>) -> io::Result<()> {
        let occupancy = occupancy()?;
        self.full = occupancy.finding().map(|it| (it, Instant::now())).or(self.full);
        let wanted = scope.guard(occupancy.capacity);
        // A replaced table loses its notes.
        let is_due = self.looked.is_none_or(|at| at.elapsed() >= PERIOD);
        if (is_due || self.loaded.as_ref() != Some(&wanted)) && self.look(nftables).is_err() {
            eprintln!("loading the rules that protect the nodes again: a table is gone");
            self.loaded = None;
        }
        let commands = wanted.commands(self.loaded.as_ref());
        if !commands.is_empty() {
            nftables.run(&commands)?;
            fs::write(LOADED, "")?;
            self.loaded = Some(wanted);
        }
        Ok(())
    }

    /// The problems of the last minutes.
    pub(crate) fn findings(&mut self, scope: &Scope<'_>) -> BTreeSet<Finding> {
        self.offences.retain(|_, at| at.elapsed() < HOLD);
        self.full = self.full.filter(|(_, at)| at.elapsed() < HOLD);
        let mut all: BTreeSet<Finding> = self.full.iter().map(|(it, _)| *it).collect();
        for kind in Offence::ALL {
            let keys = self.offences.keys().filter(|(offence, _)| *offence == kind);
            all.extend(keys.filter_map(|(_, key)| scope.finding(kind, key)).take(LISTED));
        }
        all
    }

    fn look(&mut self, nftables: &mut Nftables) -> io::Result<()> {
        self.looked = Some(Instant::now());
        for (table, offence) in self.loaded.iter().flat_map(Guard::notes) {
            let listing = nftables.list_set(&format!("{table} {}", offence.set()))?;
            let noted = keys(&listing).map(|key| ((offence, key.to_owned()), Instant::now()));
            self.offences.extend(noted);
        }
        Ok(())
    }
}

fn occupancy() -> io::Result<Occupancy> {
    let read = |name: &str| {
        let text = fs::read_to_string(format!("/proc/sys/net/netfilter/nf_conntrack_{name}"))?;
        text.trim().parse::<u64>().map_err(io::Error::other)
    };
    Ok(Occupancy { entries: read("count")?, capacity: read("max")? })
}
