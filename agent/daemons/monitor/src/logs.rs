//! Searches the journals of all nodes. Each node searches its own, through its agent, which removes the secrets.

use std::fmt::Write as _;

use anyhow::{Result, ensure};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use trilith_cluster::history::{LogSearch, Logs, MOST, NodeLine};
use trilith_node::diagnosis::journal::Line;

use crate::client::{SLOW, bad, json, text};
use crate::monitor::Monitor;

const LINES: u32 = 200;

/// Searches all nodes, and merges their lines by time.
pub(crate) async fn all(monitor: &Monitor, search: &LogSearch) -> Result<Logs> {
    let most = search.lines.unwrap_or(LINES);
    ensure!((1..=MOST).contains(&most), bad(format!("`lines` is from 1 to {MOST}")));
    ensure!(search.priority <= Some(7), bad("`priority` is from 0 to 7"));
    let is_short =
        |text: &String| (1..=200).contains(&text.len()) && !text.contains(char::is_control);
    ensure!(
        [&search.vm, &search.unit, &search.search].into_iter().flatten().all(is_short),
        bad("a text to find has 1 to 200 bytes")
    );
    let mut answers = FuturesUnordered::new();
    for (id, node) in &monitor.settings.nodes {
        if search.node.as_ref().is_none_or(|name| name == node.name.as_str()) {
            let request = monitor.post(*id, "/journal", search).timeout(SLOW);
            answers.push(async move { (node.name.to_string(), json::<Vec<Line>>(request).await) });
        }
    }
    let mut logs = Logs::default();
    while let Some((node, answer)) = answers.next().await {
        match answer {
            Ok(lines) => logs
                .lines
                .extend(lines.into_iter().map(|line| NodeLine { node: node.clone(), line })),
            Err(error) => drop(logs.missing.insert(node, format!("{error:#}"))),
        }
        logs.lines.sort_by_key(|it| it.line.at);
        logs.lines.drain(..logs.lines.len().saturating_sub(most as usize));
    }
    Ok(logs)
}

/// Searches the journal of this node.
pub(crate) async fn own(monitor: &Monitor, search: &LogSearch) -> Result<Vec<Line>> {
    let options = [
        ("lines", Some(search.lines.unwrap_or(LINES).to_string())),
        ("unit", search.unit.clone()),
        ("priority", search.priority.map(|it| it.to_string())),
        ("since", search.since.map(|it| it.to_string())),
        ("pattern", pattern(search)),
    ];
    let options = options.into_iter().filter_map(|(name, value)| Some((name, value?)));
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(options).finish();
    let text = text(monitor.agent(&format!("/v1/logs?{query}")).timeout(SLOW)).await?;
    // A line that has matched only in a removed secret would reveal it.
    let has = |line: &Line, part: &str| line.text.to_lowercase().contains(&part.to_lowercase());
    let matches = |line: &Line| {
        search.search.iter().all(|it| has(line, it))
            && search.vm.iter().all(|it| it.split(' ').any(|name| has(line, name)))
    };
    Ok(text.lines().filter_map(|line| serde_json::from_str(line).ok()).filter(matches).collect())
}

/// The regular expression (PCRE2) for the text and the VM. The API adds the ID of the VM to its name, after a space.
fn pattern(LogSearch { vm, search, .. }: &LogSearch) -> Option<String> {
    let literal = |text: &str| {
        text.bytes().fold(String::new(), |mut all, byte| {
            // Writing to a `String` cannot fail.
            let _ = write!(all, "\\x{byte:02x}");
            all
        })
    };
    // The name of the VM's control group is `qemu-NUMBER-NAME`.
    let vm = vm.as_ref().map(|it| {
        format!(
            r"(?<![\w-])(qemu-\d+-)?({})(?![\w-])",
            it.split(' ').map(literal).collect::<Vec<_>>().join("|")
        )
    });
    let parts: Vec<String> = vm
        .into_iter()
        .chain(search.as_deref().map(literal))
        .map(|it| format!("(?=.*{it})"))
        .collect();
    (!parts.is_empty()).then(|| format!("(?is)^{}", parts.concat()))
}
