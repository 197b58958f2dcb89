//! The end of the command: waits for new nodes, and names the remaining problems and the next commands.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Result, bail};
use trilith_cluster::overview::startup::{Startup, Verdict, next_commands};
use trilith_cluster::overview::{Answer, Answers, Asked, Observations, overview};
use trilith_cluster::problems::{Attention, Cause, line};
use trilith_config::cluster_file::Node;
use trilith_config::operators::{self, Operator, Right};
use trilith_config::secrets::Secret;
use trilith_node::diagnosis::STATUS;

use super::Change;
use super::install::NewServers;
use super::nodes::each;
use crate::cluster::operator::FILE as CERTIFICATE;
use crate::cluster::{Cluster, file};
use crate::progress::Progress;
use crate::remote::status::asker;
use crate::{exit, output};

/// The pause between two overviews. Nodes that reboot cannot announce their return.
const PERIOD: Duration = Duration::from_secs(2);
/// The time after which a wait without news shows that it goes on.
const REMINDER: Duration = Duration::from_mins(1);
/// The most problems that are named.
const NAMED: usize = 5;

/// The commands to suggest, without `trilith`.
pub(super) type Next = &'static [&'static str];

/// The suggestion if there is no better one.
pub(super) const SEE_STATUS: Next = &["status"];

/// Waits until the new nodes work. Fails if they make no more progress.
pub(super) fn wait(
    cluster: &Cluster,
    new: &NewServers,
    operator: &Secret,
    progress: &Progress,
) -> Result<Next> {
    let ask = asker(&cluster.file, &cluster.config, operator)?;
    let nodes = cluster.config.nodes.values().filter(|node| new.has(node.id));
    let mut startup =
        Startup::new(nodes.map(|node| (node.id, node.reserve.osds.total())).collect());
    progress.step("the new nodes start; they go on if you stop this command");
    let (begin, mut shown) = (Instant::now(), Instant::now());
    loop {
        let answers = ask()?;
        let overview = overview(&answers);
        match startup.judge(&answers, &overview, begin.elapsed()) {
            Verdict::Wait { open, news } => {
                if !news.is_empty() {
                    progress.step(&format!("waiting until {}", some_of(&news)));
                    shown = Instant::now();
                } else if !open.is_empty() && shown.elapsed() > REMINDER {
                    progress.step(&format!("still waiting until {}", some_of(&open)));
                    shown = Instant::now();
                }
                sleep(PERIOD);
                continue;
            }
            Verdict::Stalled(open) => {
                name(&overview.attention);
                bail!(
                    "the servers are installed, but make no more progress: gave up waiting until {}; \
                     `trilith status` shows whether they go on",
                    some_of(&open)
                );
            }
            Verdict::Done if overview.attention.is_empty() => {
                progress.step(&line(&overview.headline));
            }
            Verdict::Done => progress.step("the new nodes have started"),
        }
        name(&overview.attention);
        return Ok(next_commands(&overview));
    }
}

/// Joins the first texts, and counts the others.
fn some_of(texts: &[String]) -> String {
    match texts.split_at_checked(NAMED) {
        Some((first, more @ [_, ..])) => format!("{}, and {} more", first.join(", "), more.len()),
        _ => texts.join(", "),
    }
}

impl Change<'_> {
    /// Names the problems that the agents report after the change. The monitors are not asked, because they still have
    /// those that the change has just mended. Nor are the nodes that the plan has named as away.
    pub(super) fn name_problems(&self) {
        let ask = |node: &Node| {
            let way = self.ways.get(&node.id).filter(|_| self.present.contains_key(&node.id));
            let answer = match way.map(|way| way.get(&self.operator, STATUS)) {
                Some(Ok(status)) => Answer::Status { status, edition: None },
                Some(Err(_)) | None => Answer::Silent(String::new()),
            };
            let coordinator = self.after.coordinators.contains(&node.id);
            Asked { name: node.name.clone(), coordinator, witness: node.witness, answer }
        };
        let nodes = each(self.after.nodes.values().map(|it| (it.id, it)), ask);
        let answers = Answers {
            cluster: self.after.name.clone(),
            now: UNIX_EPOCH.elapsed().map_or(0, |it| it.as_secs()),
            nodes,
            view: None,
            availability: None,
            backups: Vec::new(),
            replicas: Vec::new(),
            observed: Observations::default(),
            is_inside: false,
            options: file::typed(&self.cluster.file),
        };
        let mut problems = overview(&answers).attention;
        problems.retain(|it| it.subject.is_some() || it.cause == Cause::Quorum);
        name(&problems);
    }
}

/// Prints the most urgent problems, each with its remedy.
fn name(problems: &[Attention]) {
    if problems.is_empty() {
        return;
    }
    let shown = |it: &Attention| format!("{}\n    try: {}", line(&it.text), line(&it.help));
    let mut lines: Vec<String> = problems.iter().take(NAMED).map(shown).collect();
    if problems.len() > NAMED {
        lines.push(format!("{} more, which `trilith status` shows", problems.len() - NAMED));
    }
    exit::note(&format!("these problems remain:\n  {}", lines.join("\n  ")));
}

/// Prints the next commands.
pub(super) fn suggest(cluster: &Cluster, next: Next) {
    let options = file::typed(&cluster.file);
    let path = cluster.file.with_file_name(CERTIFICATE);
    // Reading a pipe would wait forever.
    let text = path.is_file().then(|| fs::read(&path).ok()).flatten();
    let own = text.and_then(|text| output::first_certificate(&text));
    let has_expired =
        own.as_ref().is_some_and(|it| it.not_after <= jiff::Timestamp::now().as_second());
    let all = commands(next, own.as_ref().and_then(operators::who).as_ref(), has_expired);
    let lines: Vec<String> = all.iter().map(|it| format!("trilith {it}{options}")).collect();
    exit::note(&format!("next:\n  {}", lines.join("\n  ")));
}

/// Puts the command for an admin certificate before commands that need one. `own` has the certificate beside the
/// cluster file, which is replaced only under the same name.
fn commands(next: Next, own: Option<&Operator>, has_expired: bool) -> Vec<String> {
    let is_admin = !has_expired && own.is_some_and(|it| it.right == Right::Upgrade);
    let person = own.and_then(|it| it.name.split_once(':'));
    let name = person.map_or_default(|(_, person)| format!(" --name {person}"));
    let first =
        (next != SEE_STATUS && !is_admin).then(|| format!("cluster operator --admin{name}"));
    first.into_iter().chain(next.iter().copied().map(str::to_owned)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_admin_certificate_is_suggested_first() {
        const IMAGE: &str = "image add debian-13";
        let own = |name: &str, right| Operator { name: name.to_owned(), right };
        let (reader, admin) = (own("operator:bob", Right::Look), own("admin", Right::Upgrade));
        for (own, has_expired, expected) in [
            (None, false, vec!["cluster operator --admin", IMAGE]),
            (Some(&reader), false, vec!["cluster operator --admin --name bob", IMAGE]),
            (Some(&admin), true, vec!["cluster operator --admin", IMAGE]),
            (Some(&admin), false, vec![IMAGE]),
        ] {
            assert_eq!(commands(&[IMAGE], own, has_expired), expected);
        }
        assert_eq!(commands(SEE_STATUS, None, false), ["status"]);
    }
}
