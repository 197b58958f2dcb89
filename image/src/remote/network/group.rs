//! `trilith network group`: security groups.

use anyhow::Result;
use clap::{Args, Subcommand};
use trilith_cluster::networks::api::{GroupList, GroupRules};
use trilith_endpoints as endpoints;
use trilith_types::names::{BadValue, NetName};
use trilith_types::networks::Group;
use trilith_types::networks::rules::{Protocol, Rule};

use super::{Delete, One, joined, name};
use crate::exit::Exit;
use crate::remote::show::{self, Output, print};
use crate::terminal::agree;

/// Manage security groups. A port with groups passes only the connections that they allow.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a group, or replace all its rules.
    ///
    /// A rule is PROTOCOL[:PORTS][@PEER], such as tcp:443, icmp, any@10.0.0.0/8 or
    /// tcp:5432@web, where web is a group. Answers always pass, and connections
    /// that are open stay open.
    #[command(visible_alias = "create")]
    Set(Set),
    /// List all groups.
    List(Output),
    /// Show a group.
    Show(One),
    /// Delete a group that nothing refers to.
    Delete(Delete),
}

#[derive(Debug, Args)]
pub(crate) struct Set {
    /// Rule for connections to the members; may be repeated [default: none]
    #[arg(long = "in", value_name = "RULE", value_parser = rule)]
    inbound: Vec<Rule>,
    /// Rule for connections from the members; may be repeated [default: any]
    #[arg(long = "out", value_name = "RULE", value_parser = rule)]
    outbound: Vec<Rule>,
    /// Allow no connections from the members.
    #[arg(long, conflicts_with = "outbound")]
    no_out: bool,
    /// Tenant of a new group [default: default]
    #[arg(long, value_parser = name)]
    tenant: Option<NetName>,
    /// Do not ask before rules are removed.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    one: One,
}

/// Runs a command.
pub(super) fn run(command: &Command) -> Result<Exit> {
    match command {
        Command::Set(Set { inbound, outbound, no_out, tenant, yes, one: One { name, output } }) => {
            let any = (outbound.is_empty() && !no_out)
                .then_some(Rule { protocol: Protocol::Any, peer: None });
            let outbound = outbound.iter().cloned().chain(any).collect();
            let rules = GroupRules {
                tenant: tenant.clone(),
                inbound: inbound.clone(),
                outbound,
                file: None,
            };
            output.reach.with(|api| {
                let GroupList { groups } = api.get(&endpoints::list_security_groups())?;
                if let Some(loss) =
                    groups.iter().find(|it| it.name == *name).and_then(|it| loss(it, &rules))
                {
                    agree(*yes, &loss)?;
                }
                print(&api.call(&endpoints::save_security_group(name), &rules)?, output.json, full)
            })
        }
        Command::List(output) => output.reach.with(|api| {
            let GroupList { groups } = api.get(&endpoints::list_security_groups())?;
            print(groups.as_slice(), output.json, list)
        }),
        Command::Show(One { name, output }) => output
            .reach
            .with(|api| print(&api.get(&endpoints::get_security_group(name))?, output.json, full)),
        Command::Delete(options) => {
            options.run(&endpoints::delete_security_group(&options.one.name), "group", "its rules")
        }
    }
}

/// Names the rules of a group that new ones drop.
fn loss(old: &Group, new: &GroupRules) -> Option<String> {
    let inbound = old.inbound.iter().filter(|rule| !new.inbound.contains(rule));
    let outbound = old.outbound.iter().filter(|rule| !new.outbound.contains(rule));
    let inbound = inbound.map(|rule| format!("--in {rule}"));
    let lost = joined(inbound.chain(outbound.map(|rule| format!("--out {rule}"))));
    (!lost.is_empty()).then(|| format!("The group {} will lose {lost}.", old.name))
}

fn rules(rules: &[Rule]) -> String {
    if rules.is_empty() { "none".to_owned() } else { joined(rules) }
}

fn row(Group { name, tenant, inbound, outbound, .. }: &Group) -> [String; 4] {
    [name.to_string(), tenant.to_string(), rules(inbound), rules(outbound)]
}

const HEAD: [&str; 4] = ["name", "tenant", "inbound", "outbound"];

fn list(groups: &[Group]) -> String {
    show::list(HEAD, groups.iter().map(row), "no groups: `trilith network group set` creates one")
}

fn full(group: &Group) -> String {
    show::fields(HEAD.into_iter().zip(row(group)))
}

fn rule(text: &str) -> Result<Rule, BadValue> {
    Rule::try_from(text.to_owned())
}
