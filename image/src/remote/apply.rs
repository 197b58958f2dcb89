//! `trilith apply`: brings a changed cluster file to the running nodes.

mod backup_key; // the key of the backups in a replacement of servers
mod coordinators; // changes the list of coordinators step by step
mod dns; // the records of VMs leave before their section
mod finish; // waits for new nodes, and names problems and the next commands
mod hold; // no fence while links change
mod install; // installs servers that wait to be found
mod keepers; // protects the quorum of the keepers
pub(crate) mod kit; // a new recovery kit, without other changes
mod lost; // ends the operator certificates from before a recovery
pub(crate) mod lost_keys; // replaces the SSH keys of a lost computer in VMs
mod nodes; // connections to the nodes
mod pending; // bundles of nodes that do not answer
mod removed; // nodes that leave the cluster file
pub(crate) mod replace; // new secrets for those of a lost server
mod review; // the plan, and its confirmation
mod room; // what is left for VMs
mod settle; // waits until a changed node works again
pub(crate) mod survive; // a minority of the coordinators continues alone

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use clap::Args;
use hyper::StatusCode;
use trilith_cluster::apply::coordinators::{Coordinators, describe, steps};
use trilith_cluster::apply::{
    Alive, Configuration, Difference, Stage, refusals, staged_bgp_password, stages,
};
use trilith_config::cluster_file::{Config, Node};
use trilith_config::secrets::Secret;
use trilith_protocol::configuration::{KEEP, Keep, Offer};
use trilith_types::names::NodeId;

use crate::cluster::{Access, Cluster, ClusterFile, Unlocked, config};
use crate::exit::{self, Exit};
use crate::progress::Progress;
use crate::remote::node::agent::Refusal;
use finish::{Next, SEE_STATUS};
use install::NewServers;
use nodes::{Answer, Present, Way, each, then};
use review::Review;

/// Interval between two requests to a node that changes. Its connections may end at any time, so it cannot announce when it
/// is ready.
const PERIOD: Duration = Duration::from_secs(1);
/// Time in which a node must keep or take back a new configuration.
const DECIDED: Duration = Duration::from_secs(90);
/// Time in which one more service of a node must work again.
const SETTLED: Duration = Duration::from_mins(10);
/// The delay of a change that several nodes make at the same time, in seconds.
const TOGETHER: u64 = 5;

/// Bring a changed cluster file to the running nodes.
///
/// The command compares the cluster file with what each node has, and shows what
/// will change: keys with their old and new values, links, addresses, services
/// that restart. It asks before a change that destroys data or lowers protection.
/// Then the nodes get the new configuration. Where a service or a link is
/// interrupted, one node changes at a time, and the next one follows when it
/// works again.
///
/// A node that can no longer reach the other nodes, its gateway or this command
/// takes the change back by itself within a minute.
///
/// A node that does not answer gets the new configuration when it returns.
///
/// A changed list of coordinators is carried out one coordinator at a time, and
/// no write to ZooKeeper, Postgres or Ceph is lost.
///
/// New servers that `trilith discover` finds, and that the cluster file names,
/// are installed before, after a question of their own. The command then waits
/// until they work. At the end it names the remaining problems and the next
/// command.
#[expect(clippy::struct_excessive_bools, reason = "flags of a command line")]
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    cluster: ClusterFile,
    /// Show what will be left for VMs and what will change, and change nothing.
    #[arg(long)]
    plan: bool,
    /// Change a coordinator even if all VMs could be paused meanwhile.
    #[arg(long)]
    ignore_keepers: bool,
    /// Remove `dns.publish` although records of VMs stay on its server.
    #[arg(long)]
    leave_dns_records: bool,
    /// After `trilith cluster recover`, keep the tokens, accounts and invitations
    /// that have come from the earlier operator certificates.
    #[arg(long)]
    keep_lost_tokens: bool,
    /// Do not ask for a confirmation.
    #[arg(long)]
    yes: bool,
    /// Send waiting servers the secrets of their nodes without a question, which
    /// --yes does not answer.
    #[arg(long)]
    install: bool,
    /// Do not wait until installed servers have restarted and work.
    #[arg(long)]
    detach: bool,
    /// Print the plan in JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    access: Access,
}

/// Runs the command.
pub(crate) fn run(options: &Options) -> Result<Exit> {
    let Options { cluster, plan, access, .. } = options;
    let cluster = match Cluster::read(cluster.path())? {
        Ok(cluster) => cluster,
        Err(exit) => return Ok(exit),
    };
    let mut unlocked = match cluster.unlock(access)? {
        Ok(unlocked) => unlocked,
        Err(exit) => return Ok(exit),
    };
    let (mut exit, next) = apply(&cluster, &mut unlocked, options)?;
    if exit == Exit::Ok && unlocked.has_lost_operators() {
        exit = lost::end(&cluster, &mut unlocked, options)?;
    }
    if exit == Exit::Ok && !plan {
        back_up(&cluster, &unlocked, &access.path(options.cluster.path())?)?;
        lost_keys::replace(&cluster, &unlocked, options.yes)?;
        if let Some(next) = next {
            finish::suggest(&cluster, next);
        }
    }
    Ok(exit)
}

/// Stores the cluster file and the secrets file at this path in the targets of backups, if there are any. With a recovery code,
/// the nodes store its kit there instead, so that no thief can test passphrases.
fn back_up(cluster: &Cluster, unlocked: &Unlocked<'_>, secrets: &Path) -> Result<()> {
    if cluster.config.settings.backups.targets.is_empty() || unlocked.has_recovery_code() {
        return Ok(());
    }
    super::backup::store_files(cluster.clone(), unlocked.admin()?, secrets)
}

/// Shows the plan, and carries it out. Returns the next commands as well, if it has changed something.
fn apply(
    cluster: &Cluster,
    unlocked: &mut Unlocked<'_>,
    options: &Options,
) -> Result<(Exit, Option<Next>)> {
    if let Some(replacement) = unlocked.replacement() {
        bail!(replacement.unfinished());
    }
    let change = Change::find(cluster, unlocked);
    let running = change.iter().flat_map(|change| change.present.keys().copied()).collect();
    let new = NewServers::find(&cluster.config, &running, &unlocked.admin()?)?;
    let mut change = match change {
        // The first nodes of a cluster.
        Err(_) if !new.is_empty() => None,
        change => Some(change?.without(&new)),
    };
    if let Some(change) = change.as_mut().filter(|_| !options.leave_dns_records) {
        let refusal = change.dns_refusal();
        change.refusals.extend(refusal);
    }
    let review = Review::of(cluster, change.as_ref(), &new, unlocked);
    let left = (options.plan || !new.is_empty())
        .then(|| room::left(&cluster.config, change.as_ref(), &new));
    config::print(&if options.json {
        let mut plan = review.json(change.as_ref(), &new);
        plan["left_for_vms"] = serde_json::to_value(left)?;
        format!("{plan:#}\n")
    } else {
        let left = left.map_or_default(|left| left.to_string());
        let nodes = change.as_ref().map_or_else(|| new.missing(&cluster.config), Change::text);
        [left, review.text(), new.text(&cluster.config), nodes, review.losses()].concat()
    })?;
    if change.as_ref().is_some_and(|change| !change.refusals.is_empty()) {
        return Ok((Exit::Failed, None));
    }
    if options.plan {
        return Ok((Exit::Ok, None));
    }
    new.confirm(options.install)?;
    review.confirm(options.yes)?;
    let files = change.iter().flat_map(|change| change.present.values());
    unlocked.note_removed_nodes(files.flat_map(|node| node.config.nodes.keys().copied()));
    let progress = Progress::start();
    if !new.install(unlocked, &progress)? {
        return Ok((Exit::Failed, None));
    }
    let mut change = change.filter(|change| !(change.stages.is_empty() && change.away.is_empty()));
    if let Some(change) = &mut change {
        if change.steps.is_empty() {
            change.spares_keepers = !options.ignore_keepers;
        } else if coordinators::carry_out(cluster, &change.steps, unlocked, &progress)? {
            // The other nodes follow.
            *change = Change::find(cluster, unlocked)?.without(&new);
        } else {
            return Ok((Exit::Failed, None));
        }
        let exit = change.carry_out(unlocked, &progress)?;
        if exit != Exit::Ok {
            return Ok((exit, None));
        }
    }
    let next = if new.is_empty() {
        change.iter().for_each(Change::name_problems);
        change.is_some().then_some(SEE_STATUS)
    } else if options.detach {
        Some(SEE_STATUS)
    } else {
        Some(finish::wait(cluster, &new, &unlocked.admin()?, &progress)?)
    };
    Ok((Exit::Ok, next))
}

/// What changes on all nodes.
struct Change<'a> {
    cluster: &'a Cluster,
    after: &'a Config,
    operator: Secret,
    ways: BTreeMap<NodeId, Way>,
    present: BTreeMap<NodeId, Box<Present>>,
    away: BTreeMap<NodeId, String>,
    differences: BTreeMap<NodeId, Difference>,
    refusals: Vec<String>,
    stages: Vec<Stage>,
    /// The fingerprint of the password of BGP after the change.
    bgp: String,
    /// The coordinators of the nodes before the change.
    former: Coordinators,
    /// The lists of coordinators that the nodes get one after the other. Empty: the list does not change.
    steps: Vec<Coordinators>,
    /// The change of the coordinators as text.
    described: Vec<String>,
    /// Whether this is one step of a change of the coordinators.
    is_step: bool,
    /// Whether coordinators wait for the other keepers. The replacement of a lost coordinator cannot.
    spares_keepers: bool,
}

impl<'a> Change<'a> {
    /// Asks every node for its configuration, and compares it with the cluster file.
    fn find(cluster: &'a Cluster, unlocked: &Unlocked<'_>) -> Result<Self> {
        let (after, operator) = (&cluster.config, unlocked.admin()?);
        let (ways, answers) = ask_all(after, unlocked, &operator);
        let before = newest(&answers);
        let (mut present, mut away) = (BTreeMap::new(), BTreeMap::new());
        for (id, answer) in answers {
            match answer {
                Answer::Present(node) => drop(present.insert(id, node)),
                Answer::Away(why) => drop(away.insert(id, why)),
            }
        }
        let Some(before) = before else {
            let all: Vec<String> =
                away.iter().map(|(id, why)| format!("node {id}: {why}")).collect();
            bail!("no node answers:\n  {}", all.join("\n  "));
        };
        nodes::check_releases(&present)?;
        let alive: Alive<'_> = present.iter().map(|(id, node)| (*id, &node.status)).collect();
        let described = describe(&before, after, &alive);
        let differences: BTreeMap<NodeId, Difference> = present
            .iter()
            .filter_map(|(id, node)| Some((*id, difference(node, cluster, unlocked, *id)?)))
            .filter(|(_, difference)| !difference.is_empty())
            .collect();
        let former = coordinators::former(&present, &before);
        let stages = stages(former, after, &differences, coordinators::leader(&present));
        let nodes: Vec<_> = present.values().map(|node| &node.configuration).collect();
        let bgp = staged_bgp_password(&nodes, &unlocked.bgp_fingerprint(), &stages);
        let refusals = refusals(&before, after, &alive).into_iter().chain(bgp);
        let removed = removed::refusals(&before, cluster, &operator, &alive);
        let refusals = refusals.map(|it| it.to_string()).chain(removed).collect();
        let former = former.coordinators.clone();
        // A change that was interrupted is completed first.
        let open = (former != before.coordinators).then(|| before.coordinators.clone());
        let steps = steps(&before.coordinators, &after.coordinators, &alive);
        let steps = open.into_iter().chain(steps).collect();
        Ok(Self {
            cluster,
            after,
            operator,
            ways,
            present,
            away,
            differences,
            refusals,
            stages,
            bgp: unlocked.bgp_fingerprint(),
            former,
            steps,
            described,
            is_step: false,
            spares_keepers: false,
        })
    }

    /// The same change, without the nodes that are installed now.
    fn without(mut self, new: &NewServers) -> Self {
        self.away.retain(|id, _| !new.has(*id));
        self
    }

    fn name(&self, id: NodeId) -> String {
        self.after.node(id).map_or_else(|| format!("node {id}"), |node| node.name.to_string())
    }

    fn names(&self, nodes: &[NodeId]) -> String {
        nodes.iter().map(|id| self.name(*id)).collect::<Vec<_>>().join(", ")
    }

    fn carry_out(&self, unlocked: &mut Unlocked<'_>, progress: &Progress) -> Result<Exit> {
        let nodes = self.stages.iter().flat_map(|stage| stage.nodes.clone());
        let nodes: Vec<NodeId> = nodes.chain(self.away.keys().copied()).collect();
        let bundles = unlocked.bundles_of(self.cluster, &nodes)?;
        let mut bundles: BTreeMap<NodeId, Secret> = bundles.into_iter().collect();
        let unchanged = self.present.keys().filter(|id| !self.differences.contains_key(id));
        let mut changed: BTreeSet<NodeId> = unchanged.copied().collect();
        for Stage { nodes, why: _, settles } in &self.stages {
            self.spare_keepers(nodes, progress)?;
            changed.extend(nodes);
            let delay = if nodes.len() > 1 { TOGETHER } else { 0 };
            let offers = nodes.iter().filter_map(|id| Some((*id, bundles.remove(id)?)));
            let offers =
                offers.map(|(id, bundle)| (id, Offer { bundle, delay, changed: changed.clone() }));
            let results =
                self.held(nodes, || self.change_all(offers.collect(), *settles, progress));
            if self.has_failed(results) {
                return Ok(Exit::Failed);
            }
        }
        if self.is_step && self.has_failed(self.settle_together(progress)) {
            return Ok(Exit::Failed);
        }
        self.leave(&bundles).iter().for_each(|line| exit::note(line));
        Ok(Exit::Ok)
    }

    /// Reports the nodes that have failed. Returns whether there are any.
    fn has_failed(&self, results: BTreeMap<NodeId, Result<()>>) -> bool {
        let failed = results
            .into_iter()
            .filter_map(|(id, result)| Some(format!("{}: {:#}", self.name(id), result.err()?)));
        let failed = failed.collect::<Vec<_>>().join("\n  ");
        if !failed.is_empty() {
            exit::note(&format!("stopped, and no further node is changed:\n  {failed}"));
        }
        !failed.is_empty()
    }

    /// Changes nodes at the same time, and waits until they keep the change, or until they work as before.
    fn change_all(
        &self,
        offers: BTreeMap<NodeId, Offer>,
        settles: bool,
        progress: &Progress,
    ) -> BTreeMap<NodeId, Result<()>> {
        let say = |id: NodeId, what: &str| progress.step(&format!("{}: {what}", self.name(id)));
        then(self.offer_all(offers, &say), |id, ()| match (settles, self.is_step) {
            (false, _) => Ok(()),
            (true, true) => self.settle_before_others(id, &|what| say(id, what)),
            (true, false) => self.settle(id, SETTLED, &|what| say(id, what)),
        })
    }

    /// Sends nodes their bundles, and waits until they keep them. All get theirs before the first is waited for: in a network that
    /// moves, a node reaches only those that have changed as well.
    fn offer_all(
        &self,
        offers: BTreeMap<NodeId, Offer>,
        say: &(dyn Fn(NodeId, &str) + Sync),
    ) -> BTreeMap<NodeId, Result<()>> {
        let offered =
            each(offers.into_iter().map(|(id, offer)| (id, (id, offer))), |(id, offer)| {
                let way = self.ways.get(&id).context("the cluster file does not have this node")?;
                let answer = way.ask(&self.operator, |agent| agent.say(&offer.path(), &offer))?;
                let offered: Configuration = serde_json::from_slice(&answer)?;
                say(id, "tries the new configuration");
                Ok((
                    way,
                    offered.edition,
                    Instant::now() + Duration::from_secs(offer.delay) + PERIOD,
                ))
            });
        then(offered, |id, (way, edition, due)| {
            // The node does not announce the change, and a confirmation before it would be refused.
            sleep(due.saturating_duration_since(Instant::now()));
            self.keep(way, &Keep { edition }, &|what| say(id, what))?;
            say(id, "keeps it");
            Ok(())
        })
    }

    /// Confirms the new configuration over a new connection. The node refuses as long as it does not reach the others.
    fn keep(&self, way: &Way, keep: &Keep, say: &dyn Fn(&str)) -> Result<()> {
        let (begin, mut shown) = (Instant::now(), String::new());
        loop {
            let kept = way.ask(&self.operator, |agent| agent.say(KEEP, keep));
            let Err(error) = kept else { return Ok(()) };
            match error.downcast_ref::<Refusal>() {
                Some(refusal) if refusal.code == StatusCode::GONE => {
                    bail!("it has taken the change back: {}", refusal.why)
                }
                Some(refusal) if refusal.why != shown => {
                    say(&format!("does not keep it yet: {}", refusal.why));
                    shown.clone_from(&refusal.why);
                }
                _ => {}
            }
            if begin.elapsed() > DECIDED {
                return Err(error);
            }
            sleep(PERIOD);
        }
    }
}

/// Asks every node for its configuration, at its present and former addresses.
fn ask_all(
    after: &Config,
    unlocked: &Unlocked<'_>,
    operator: &Secret,
) -> (BTreeMap<NodeId, Way>, BTreeMap<NodeId, Answer>) {
    // A stolen server must get no bundle, and its answers must not count.
    let lost = unlocked.replacement().map_or_default(|it| it.nodes);
    let stays = |node: &&Node| !lost.contains(&node.id);
    let way = |node: &Node| Way::to(node, after).with(unlocked.addresses(node.id));
    let mut ways: BTreeMap<NodeId, Way> =
        after.nodes.values().filter(stays).map(|node| (node.id, way(node))).collect();
    let mut answers = nodes::look(&ways, operator);
    if let Some(before) = newest(&answers) {
        // The nodes still have their former addresses, and nodes that the file no longer has may run.
        for node in before.nodes.values().filter(stays) {
            let old = Way::to(node, &before);
            let way = ways.remove(&node.id).map_or(old.clone(), |way| way.or(old));
            ways.insert(node.id, way);
        }
        let silent = |id: &NodeId| !matches!(answers.get(id), Some(Answer::Present(_)));
        let again = ways.iter().filter(|(id, _)| silent(id));
        let again = again.map(|(id, way)| (*id, way.clone())).collect();
        answers.extend(nodes::look(&again, operator));
    }
    (ways, answers)
}

/// The cluster file of the node with the newest bundle.
fn newest(answers: &BTreeMap<NodeId, Answer>) -> Option<Config> {
    let present = answers.values().filter_map(|answer| match answer {
        Answer::Present(node) => Some(node),
        Answer::Away(_) => None,
    });
    // Editions are numbers; a bundle without one is the oldest.
    let edition = |node: &Present| node.configuration.edition.parse::<u64>().unwrap_or(0);
    Some(present.max_by_key(|node| edition(node))?.config.as_ref().clone())
}

/// What changes on a node that answers.
fn difference(
    node: &Present,
    cluster: &Cluster,
    unlocked: &Unlocked<'_>,
    id: NodeId,
) -> Option<Difference> {
    let difference = Difference::between(&node.config, &cluster.config, id)?;
    Some(Difference {
        secrets: unlocked.fingerprint(&cluster.config, id).as_ref()
            != Some(&node.configuration.secrets),
        text: node.configuration.cluster_file != cluster.text,
        kit: node.configuration.lacks_kit(unlocked.kit_label(&cluster.config, id).as_ref()),
        ..difference
    })
}

/// Repeats an attempt until it succeeds. After a minute, shows why it fails.
fn until<T>(progress: &Progress, what: &str, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let (begin, mut shown) = (Instant::now(), String::new());
    loop {
        let line = match attempt() {
            Err(_) if begin.elapsed() < PERIOD * 60 => format!("waiting until {what}"),
            Err(error) if begin.elapsed() < SETTLED => format!("still waiting: {error:#}"),
            result => return result.with_context(|| format!("gave up waiting until {what}")),
        };
        if line != shown {
            progress.step(&line);
            shown = line;
        }
        // The services restart, so no node can announce the change.
        sleep(PERIOD);
    }
}
