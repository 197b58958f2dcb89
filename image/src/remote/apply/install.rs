//! Installs servers that wait to be found: sends them their node bundles, and shows the progress.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal as _, stdin};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use trilith_config::cluster_file::Config;
use trilith_config::secrets::Secret;
use trilith_lifecycle::install::progress::{Kind, is_complete};
use trilith_node::diagnosis::STATUS;
use trilith_node::room::Hardware;
use trilith_protocol::discover::{BUNDLE, Found, HOST, leftovers, table};
use trilith_types::names::NodeId;
use trilith_types::status::NodeStatus;

use super::nodes::each;
use crate::cluster::Unlocked;
use crate::exit;
use crate::progress::Progress;
use crate::remote::discover::search::{address, search};
use crate::remote::node::agent::Agent;
use crate::terminal::agree;

/// The shortest interval between two requests for the status, which a server without a node bundle does not announce. A
/// server with an older image restarts without waiting until its last report is read.
const SHORTEST: Duration = Duration::from_millis(50);
/// The longest interval, for a server that answers slowly.
const LONGEST: Duration = Duration::from_secs(1);
/// The time in which a server must accept its bundle.
const ACCEPTED: Duration = Duration::from_secs(30);
/// The failed tries of a server after which the command ends. The server goes on trying.
const TRIES: u32 = 5;

/// The servers that become nodes.
#[derive(Default)]
pub(super) struct NewServers {
    /// The servers, in the order of their nodes.
    found: Vec<Found>,
    ids: Vec<NodeId>,
    names: Vec<String>,
}

impl NewServers {
    /// Finds the servers that the cluster file names, unless all of its nodes answer already.
    pub(super) fn find(
        config: &Config,
        running: &BTreeSet<NodeId>,
        operator: &Secret,
    ) -> Result<Self> {
        if config.nodes.keys().all(|id| running.contains(id)) {
            return Ok(Self::default());
        }
        let mut servers = BTreeMap::new();
        // A computer without IPv6 finds none.
        for found in search(&[], operator).unwrap_or_default() {
            let nodes = found.server.nodes(config);
            let [node] = nodes[..] else {
                report(&found, nodes.len());
                continue;
            };
            if node.matches.tpm.is_some() {
                exit::note(&format!(
                    "{} has `match.tpm`, which protects only the bundle on a medium: install it \
                     with `trilith usb`",
                    node.name
                ));
            } else if !running.contains(&node.id) && servers.insert(node.id, found).is_some() {
                bail!("`match` of {} fits two servers: write a value that only one has", node.name);
            }
        }
        let (ids, found): (Vec<NodeId>, Vec<Found>) = servers.into_iter().unzip();
        let names = ids.iter().filter_map(|id| config.node(*id));
        Ok(Self { names: names.map(|node| node.name.to_string()).collect(), found, ids })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// The names of their nodes.
    pub(super) fn names(&self) -> &[String] {
        &self.names
    }

    /// Whether this node is among them.
    pub(super) fn has(&self, id: NodeId) -> bool {
        self.ids.contains(&id)
    }

    /// Their hardware, by the IDs of their nodes.
    pub(super) fn hardware(&self) -> impl Iterator<Item = (NodeId, Hardware)> {
        let servers = self.found.iter().map(|found| &found.server);
        self.ids.iter().copied().zip(servers.map(|it| Hardware::of(it.memory, it.cpus, &it.disks)))
    }

    /// The plan as text.
    pub(super) fn text(&self, config: &Config) -> String {
        if self.is_empty() {
            return String::new();
        }
        let mut lines = table(&self.found, &self.names);
        for (found, node) in
            self.found.iter().zip(self.ids.iter().filter_map(|id| config.node(*id)))
        {
            lines.extend(leftovers::planned(&found.server, node));
        }
        format!("new servers:\n{}\n", lines.join("\n"))
    }

    /// The nodes that no server was found for, as text. Empty if there is none.
    pub(super) fn missing(&self, config: &Config) -> String {
        let missing = config.nodes.values().filter(|node| !self.has(node.id));
        // Those with `match.tpm` are installed from a medium.
        let missing = missing.filter(|node| node.matches.tpm.is_none());
        let names: Vec<String> = missing.map(|node| node.name.to_string()).collect();
        if names.is_empty() {
            return String::new();
        }
        let names = names.join(", ");
        format!("not found: {names}; run `trilith apply` again when they wait to be found\n")
    }

    /// Asks before the servers get secrets, unless `--install` is given. With the key on a medium, anyone can answer for a
    /// node that is down, so an `apply` for another purpose must not install, even with `--yes`.
    pub(super) fn confirm(&self, install: bool) -> Result<()> {
        if install || self.is_empty() {
            return Ok(());
        }
        let question = format!(
            "The waiting servers get the secrets of {}. Go on only if you have booted each of them \
             from your medium, and its console says that it waits.",
            self.names.join(", ")
        );
        ensure!(stdin().is_terminal(), "{question}\ncannot ask without a terminal: add --install");
        agree(false, &question)
    }

    /// Sends all servers their bundles, and waits for the end of the installation. Returns whether
    /// all servers are installed.
    pub(super) fn install(&self, unlocked: &mut Unlocked<'_>, progress: &Progress) -> Result<bool> {
        if self.is_empty() {
            return Ok(true);
        }
        let operator = unlocked.admin()?;
        let bundles: BTreeMap<NodeId, Secret> = unlocked.bundles(&self.ids)?.into_iter().collect();
        let servers = self.ids.iter().zip(self.found.iter().zip(&self.names));
        let servers = servers.filter_map(|(id, server)| Some((*id, (server, bundles.get(id)?))));
        let results = each(servers, |((found, name), bundle)| {
            let say = |what: &str| progress.step(&format!("{name}: {what}"));
            install(found, bundle, &operator, &say).map_err(|error| format!("{name}: {error:#}"))
        });
        let failed: Vec<String> = results.into_values().filter_map(Result::err).collect();
        for reason in &failed {
            exit::note(reason);
        }
        Ok(failed.is_empty())
    }
}

/// Reports a server that is not exactly one node.
fn report(found: &Found, nodes: usize) {
    let Found { address, interface, .. } = found;
    exit::note(&match nodes {
        0 => format!(
            "no node is the server {address}%{interface}: `trilith discover` adds it to the \
             cluster file"
        ),
        _ => format!(
            "{nodes} nodes are the server {address}%{interface}: remove the value that they share \
             from `match`"
        ),
    });
}

/// Installs one server. The connection stays open: the server accepts no other one once it is installed.
fn install(found: &Found, bundle: &Secret, operator: &Secret, say: &dyn Fn(&str)) -> Result<()> {
    let mut agent = Agent::connect_to(HOST, &[address(found)?], operator)?;
    // A server with an older image does not answer with its status.
    let mut first = Some(agent.say(BUNDLE, bundle)?).filter(|answer| !answer.is_empty());
    say("has its node bundle");
    let (begin, mut shown, mut failures) = (Instant::now(), String::new(), 0);
    loop {
        let asked = Instant::now();
        let Some(answer) = first.take().or_else(|| agent.get(STATUS).ok()) else {
            lost(&shown)?;
            say("restarts");
            return Ok(());
        };
        let status: NodeStatus = serde_json::from_slice(&answer)?;
        match status.installation {
            Some(text) if Kind::of(&text) == Kind::Refusal => {
                bail!("{text}\n{}", remedy(found.server.takes_corrections))
            }
            Some(text) if text != shown => {
                count(&text, &mut failures, found.server.takes_corrections)?;
                say(&text);
                shown = text;
            }
            None if status.node.is_some() => {
                say("runs without an installation");
                return Ok(());
            }
            None if begin.elapsed() > ACCEPTED => {
                let problems: Vec<String> =
                    status.bundle.problems.iter().map(ToString::to_string).collect();
                bail!("it does not use its node bundle: {}", problems.join("; "));
            }
            Some(_) | None => {}
        }
        sleep((asked.elapsed() * 10).clamp(SHORTEST, LONGEST));
    }
}

/// Counts a new report if it is that of a failed try, and fails if there are too many.
fn count(report: &str, failures: &mut u32, takes_corrections: bool) -> Result<()> {
    *failures += u32::from(Kind::of(report) == Kind::Failure);
    ensure!(
        *failures < TRIES,
        "{report}\nthe server goes on trying: remove the cause, or {}",
        remedy(takes_corrections)
    );
    Ok(())
}

/// Fails unless the last report before the end of the connection shows a complete installation.
fn lost(last: &str) -> Result<()> {
    ensure!(
        is_complete(last),
        "the connection was lost before the server reported the end of its installation (last report: {}); it may \
         continue by itself: see its console or `trilith status`, and repeat this command if it waits to be found",
        if last.is_empty() { "none" } else { last }
    );
    Ok(())
}

/// What to do after a refused or failing installation.
fn remedy(takes_corrections: bool) -> &'static str {
    if takes_corrections {
        "correct the cluster file and repeat this command: the server waits"
    } else {
        "correct the cluster file, reset the server and repeat this command: its image accepts only one bundle in a boot"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_installer_that_keeps_failing_ends_the_command_with_its_reason() {
        let (failure, mut failures) = ("not installed yet: sda is in use", 0);
        for _ in 1..TRIES {
            count(failure, &mut failures, true).unwrap();
            count("installing on sda: dividing it into partitions", &mut failures, true).unwrap();
        }
        let error = count(failure, &mut failures, true).unwrap_err().to_string();
        assert!(error.starts_with(failure) && error.ends_with("the server waits"), "{error}");
    }

    #[test]
    fn a_lost_connection_is_a_success_only_after_the_installation() {
        for last in ["", "installing on sda (1 TB): copying the release: 40 %"] {
            let error = lost(last).unwrap_err().to_string();
            assert!(error.contains("the connection was lost") && error.contains(last), "{error}");
        }
        lost("installing on sda (1 TB): installed; the machine boots from it now").unwrap();
    }
}
