//! `trilith history` and `trilith logs`: the past of the whole cluster.

use std::time::UNIX_EPOCH;

use anyhow::Result;
use clap::{Args, value_parser};
use trilith_cluster::history::{Entry, HistoryPage, Logs, MOST};
use trilith_cluster::problems::line;
use trilith_endpoints::{self as endpoints, Call};
use trilith_types::names::{Period, VmName};

use super::api::time;
use super::show::{self, Output, print};
use super::token::period;
use super::vm;
use crate::exit::Exit;
use crate::words::Words;

/// Search past tasks, requests and alerts: who has done what, and when.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Show only events with this text.
    text: Option<String>,
    /// Show only events of this kind.
    #[arg(long, value_parser = Words::new(["task", "audit", "alert"]))]
    kind: Option<String>,
    /// Show only events of this operator or token.
    #[arg(long, value_name = "NAME")]
    who: Option<String>,
    /// Show only events of this VM, node or other object.
    #[arg(long, value_name = "NAME")]
    object: Option<String>,
    /// Show only events within this time, such as 7d.
    #[arg(long, value_name = "TIME", value_parser = period)]
    since: Option<Period>,
    /// Number of events.
    #[arg(long, value_name = "NUMBER", default_value_t = 50, value_parser = value_parser!(u32).range(1..=i64::from(MOST)))]
    limit: u32,
    /// Continue an earlier search, which prints this value.
    #[arg(long, value_name = "PLACE")]
    before: Option<String>,
    #[command(flatten)]
    output: Output,
}

/// Search the journals of all nodes at once.
///
/// The exit code is 1 if the lines of a node are missing.
#[derive(Debug, Args)]
pub(crate) struct LogOptions {
    /// Show only lines with this text.
    text: Option<String>,
    /// Show only lines about this VM.
    #[arg(long, value_name = "NAME", value_parser = vm::one)]
    vm: Option<VmName>,
    /// Show only lines of this node.
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Show only lines of this unit.
    #[arg(long, short)]
    unit: Option<String>,
    /// Show only this priority and higher ones: 0 (emergency) to 7 (debug).
    #[arg(long, short, value_name = "LEVEL", value_parser = value_parser!(u8).range(0..=7))]
    priority: Option<u8>,
    /// Show only lines within this time, such as 1h.
    #[arg(long, value_name = "TIME", value_parser = period)]
    since: Option<Period>,
    /// Number of the newest lines.
    #[arg(long, short = 'n', value_name = "NUMBER", default_value_t = 200, value_parser = value_parser!(u32).range(1..=i64::from(MOST)))]
    lines: u32,
    #[command(flatten)]
    output: Output,
}

/// Runs `trilith history`.
pub(crate) fn run(
    Options { text, kind, who, object, since, limit, before, output }: Options,
) -> Result<Exit> {
    let limit = Some(limit.to_string());
    let call = with_query(
        endpoints::search_history(),
        since,
        [
            ("search", text),
            ("kind", kind),
            ("who", who),
            ("object", object),
            ("limit", limit),
            ("before", before),
        ],
    );
    output.reach.with(|api| {
        print(&api.get(&call)?, output.json, |HistoryPage { entries, next }| {
            let more =
                next.as_ref().map_or_default(|next| format!("older events: --before {next}\n"));
            show::list(
                ["time", "kind", "who", "objects", "event"],
                entries.iter().map(row),
                "no events",
            ) + &more
        })
    })
}

/// Runs `trilith logs`.
pub(crate) fn logs(
    LogOptions { text, vm, node, unit, priority, since, lines, output }: LogOptions,
) -> Result<Exit> {
    let (vm, priority, most) =
        (vm.map(String::from), priority.map(|it| it.to_string()), Some(lines.to_string()));
    let call = with_query(
        endpoints::search_logs(),
        since,
        [
            ("search", text),
            ("vm", vm),
            ("node", node),
            ("unit", unit),
            ("priority", priority),
            ("lines", most),
        ],
    );
    output.reach.with(|api| {
        let logs: Logs = api.get(&call)?;
        print(&logs, output.json, |logs| {
            logs.lines.iter().map(|it| format!("{} {}", it.node, it.line) + "\n").collect()
        })?;
        if since.is_some() && logs.lines.len() == lines as usize {
            eprintln!("these are the newest {lines} lines: --lines shows more");
        }
        for (node, why) in &logs.missing {
            eprintln!("the lines of {node} are missing: {why}");
        }
        Ok(if logs.missing.is_empty() { Exit::Ok } else { Exit::Failed })
    })
}

fn with_query<A>(
    call: Call<(), A>,
    since: Option<Period>,
    options: [(&str, Option<String>); 6],
) -> Call<(), A> {
    let since = since.map(|it| {
        UNIX_EPOCH
            .elapsed()
            .unwrap_or_default()
            .saturating_sub(it.as_duration())
            .as_secs()
            .to_string()
    });
    let all = options.into_iter().chain([("since", since)]);
    all.fold(call, |call, (name, value)| call.optional_query(name, value))
}

fn row(Entry { at, kind, who, from, action, objects, outcome, .. }: &Entry) -> [String; 5] {
    let who = from.map_or_else(|| who.clone(), |from| format!("{who} from {from}"));
    let objects = match objects.as_slice() {
        [first, more @ ..] if more.len() > 2 => format!("{first} and {} others", more.len()),
        few => few.join(", "),
    };
    [time(*at), kind.to_string(), line(&who), line(&objects), line(&format!("{action}: {outcome}"))]
}
