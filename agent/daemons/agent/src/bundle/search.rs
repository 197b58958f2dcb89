//! Searches all sources for the newest valid node bundle and explains, for each source, why it was used or not.

use std::path::Path;

use trilith_config::bundle::Bundle;
use trilith_config::edition::{self, Edition, Known, Offer};
use trilith_node::identity::{self, Machine, Mark};
use trilith_node::quorum::growth;
use trilith_node::zookeeper;
use trilith_types::problem::Problem;

use super::{Found, Reading, bad, judge};
use crate::error::chain;
use crate::system::bundle::{self, Place, Places, Source};
use crate::system::files;
use crate::system::memory::Memory;

/// The result of a search.
#[derive(Debug)]
pub(crate) struct Findings {
    /// The bundle, or why there is none.
    pub(crate) reading: Reading,
    /// One line for each source, in order, for the console.
    pub(crate) told: Vec<String>,
}

/// The result of one source.
struct Looked<'a> {
    source: &'a Source,
    reading: Reading,
    /// The property that identified this machine, if the source has bundles of several nodes.
    mark: Option<Mark>,
}

impl Looked<'_> {
    fn offer(&self) -> Offer {
        match &self.reading {
            Reading::Nothing => Offer::Nothing,
            Reading::Bad { .. } => Offer::Bad,
            Reading::Good(found) => Offer::Good(found.edition),
        }
    }
}

/// Searches all sources and chooses the newest bundle ([`edition::choose`]). `in_force` is the edition of the bundle in
/// force.
pub(crate) async fn search(
    places: &Places,
    memory: &Memory,
    machine: &Machine,
    in_force: Option<Edition>,
) -> Findings {
    let known = match memory.editions() {
        Ok((newest, accepted)) => {
            // A newer bundle ends the return to an older one, also before it is recorded.
            let accepted = accepted.filter(|_| in_force.unwrap_or_default() <= newest);
            let newest = newest.max(in_force.unwrap_or_default());
            Known { newest, accepted, in_force: in_force.is_some() }
        }
        Err(error) => {
            let object = memory.accepted_path().display().to_string();
            let reading = bad(&object, chain(&error).to_string());
            return Findings { reading, told: Vec::new() };
        }
    };
    let mut all = Vec::new();
    for source in places.sources() {
        let (mut reading, mark) = look(source, memory, machine, known.in_force).await;
        if let Reading::Good(found) = &reading
            && let Some(reason) = objection(found, memory).await
        {
            reading = bad(&found.source.display().to_string(), reason);
        }
        all.push(Looked { source, reading, mark });
    }
    let offers: Vec<Offer> = all.iter().map(Looked::offer).collect();
    decide(all, edition::choose(&offers, &known), &known, memory)
}

/// Builds the search result from the choice, with one line for each source.
fn decide(all: Vec<Looked<'_>>, chosen: Option<usize>, known: &Known, memory: &Memory) -> Findings {
    let winner = chosen.and_then(|at| all.get(at)).map(|it| it.source.name);
    let (mut told, mut problems, mut won) = (Vec::new(), Vec::new(), None);
    for (at, Looked { source, reading, mark }) in all.into_iter().enumerate() {
        let says = match reading {
            Reading::Nothing => "none".to_owned(),
            Reading::Bad { problems: more } => {
                let says = words(&more);
                // Problems of sources after the chosen one do not matter.
                if chosen.is_none_or(|chosen| at < chosen) {
                    problems.extend(more);
                }
                says
            }
            Reading::Good(found) if chosen == Some(at) => {
                won = Some(found);
                mark.map_or_else(|| "used".into(), |mark| format!("used, {mark}"))
            }
            Reading::Good(found) if known.refuses(found.edition) => {
                let older = [older(&found, known, memory)];
                let says = words(&older);
                // An old bundle is a problem only if an operator provided it for an update or if there is no other.
                if source.is_request() || !(known.in_force || chosen.is_some()) {
                    problems.extend(older);
                }
                says
            }
            Reading::Good(_) => match winner {
                Some(winner) => format!("not used, the one from {winner} is as new"),
                None => "not used, the bundle in force is as new".into(),
            },
        };
        told.push(format!("{}: {says}", source.name));
    }
    let reading = match won {
        Some(mut found) => {
            found.problems = problems;
            Reading::Good(found)
        }
        None if problems.is_empty() => Reading::Nothing,
        None => Reading::Bad { problems },
    };
    Findings { reading, told }
}

/// Explains why an older bundle is refused, and how to use it anyway.
fn older(found: &Found, known: &Known, memory: &Memory) -> Problem {
    let (edition, newest) = (found.edition, known.newest);
    let reason = format!(
        "the bundle is older (edition {edition}) than the newest that this machine has used (edition {newest}): make \
         a new one with `trilith cluster bundle`; or, to use the old one, run `echo {edition} >{}` on this machine",
        memory.accepted_path().display()
    );
    Problem { object: found.source.display().to_string(), reason }
}

fn words(problems: &[Problem]) -> String {
    let all: Vec<String> = problems.iter().map(|problem| problem.reason.clone()).collect();
    format!("refused: {}", all.join("; "))
}

async fn look(
    source: &Source,
    memory: &Memory,
    machine: &Machine,
    in_force: bool,
) -> (Reading, Option<Mark>) {
    match &source.place {
        Place::File(path) => (file(path, memory), None),
        Place::Folder(folder) => many(folder, memory, machine),
        // The stored bundle is the one in force, or an older one.
        Place::Kept if in_force => (Reading::Nothing, None),
        Place::Kept => (kept(memory).await, None),
    }
}

fn file(path: &Path, memory: &Memory) -> Reading {
    match files::read(path) {
        Ok(None) => Reading::Nothing,
        Ok(Some(found)) => judge(path, found.text, memory),
        Err(error) => bad(&path.display().to_string(), chain(&error).to_string()),
    }
}

/// Chooses this machine's bundle in a folder with bundles of several nodes.
fn many(folder: &Path, memory: &Memory, machine: &Machine) -> (Reading, Option<Mark>) {
    let name = folder.display().to_string();
    let offers = match bundle::offers(folder) {
        Ok(offers) if offers.is_empty() => return (Reading::Nothing, None),
        Ok(offers) => offers,
        Err(error) => return (bad(&name, chain(&error).to_string()), None),
    };
    match identity::choose(machine, &offers) {
        Ok(chosen) => {
            let path = folder.join(&chosen.offer.name);
            (judge(&path, chosen.offer.text.clone(), memory), Some(chosen.mark))
        }
        Err(none) => (bad(&name, none.to_string()), None),
    }
}

/// Explains why the set of coordinators must not change as this bundle does it, compared with the stored bundle.
/// Checked only if this machine has data of ZooKeeper.
pub(crate) async fn objection(found: &Found, memory: &Memory) -> Option<String> {
    let zookeeper::Desired { node, members, .. } = &found.assignment.zookeeper;
    let database = Path::new(zookeeper::DIRECTORY).join("version-2");
    if found.source == memory.bundle_path() || files::list(&database).ok()?.is_empty() {
        return None;
    }
    // If the stored bundle cannot be decrypted or parsed, the earlier coordinators are unknown.
    let before = Bundle::parse(&memory.bundle().await.ok()??).ok()?;
    let before = before.config.coordinator_nodes().map(|node| (node.id, node.name.clone()));
    growth::objection(*node, &before.collect(), members)
}

/// Reads the bundle that the agent stored earlier.
async fn kept(memory: &Memory) -> Reading {
    let path = memory.bundle_path();
    match memory.bundle().await {
        Ok(None) => Reading::Nothing,
        Ok(Some(text)) => judge(path, text, memory),
        Err(error) => {
            let reason = format!(
                "cannot decrypt the stored bundle; if this lasts, provide the node's bundle again: {}",
                chain(&error)
            );
            bad(&path.display().to_string(), reason)
        }
    }
}
