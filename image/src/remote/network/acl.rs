//! `trilith network acl`: the rules at the border of a managed network.

use anyhow::Result;
use clap::{Args, Subcommand};
use ipnet::IpNet;
use serde_json::{from_value, json};
use trilith_cluster::networks::api::NewAclRule;
use trilith_endpoints as endpoints;
use trilith_types::names::NetName;
use trilith_types::networks::acl::{AclRule, prefix};
use trilith_types::networks::rules::Protocol;

use super::{full, name};
use crate::exit::Exit;
use crate::remote::show::{self, Output, print};
use crate::terminal::agree;
use crate::words::Words;

/// Filter the connections into and out of a managed network.
///
/// The first matching rule that accepts or drops decides. Without one, the
/// connection passes. `trilith network show` lists the rules.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Add a rule.
    Add(Add),
    /// Remove a rule.
    Remove {
        #[command(flatten)]
        named: Named,
        /// Do not ask for a confirmation.
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Named {
    /// Name of the network.
    #[arg(value_parser = name)]
    network: NetName,
    /// Name of the rule.
    #[arg(value_parser = name)]
    rule: NetName,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct Add {
    /// Protocol and ports, such as tcp:443.
    #[arg(long, default_value = "any", value_parser = |text: &str| Protocol::try_from(text))]
    protocol: Protocol,
    /// Address or prefix that opens the connection [default: any]
    #[arg(long, value_name = "PREFIX", value_parser = prefix)]
    from: Option<IpNet>,
    /// Address or prefix to which it connects [default: any]
    #[arg(long, value_name = "PREFIX", value_parser = prefix)]
    to: Option<IpNet>,
    /// Rule before which this one is inserted [default: it is the last]
    #[arg(long, value_name = "RULE", value_parser = name)]
    before: Option<NetName>,
    #[command(flatten)]
    named: Named,
    /// Direction of the connections, as seen from the network.
    #[arg(value_parser = Words::new(["in", "out"]))]
    direction: String,
    /// What happens to the connections.
    #[arg(value_parser = Words::new(["accept", "drop", "count"]))]
    action: String,
}

pub(super) fn run(command: &Command) -> Result<Exit> {
    let (Command::Add(Add { named, .. }) | Command::Remove { named, .. }) = command;
    named.output.reach.with(|api| {
        let network = match command {
            Command::Add(options) => {
                api.call(&endpoints::add_acl_rule(&named.network), &request(options)?)?
            }
            Command::Remove { named: Named { network, rule, .. }, yes } => {
                agree(*yes, &format!("The rule {rule} will no longer filter {network}."))?;
                api.call(&endpoints::remove_acl_rule(network, rule), &())?
            }
        };
        print(&network, named.output.json, full)
    })
}

fn request(it: &Add) -> Result<NewAclRule> {
    let (direction, action) = from_value(json!([it.direction, it.action]))?;
    let Add { protocol, from, to, .. } = *it;
    let rule = AclRule { name: it.named.rule.clone(), direction, protocol, from, to, action };
    Ok(NewAclRule { rule, before: it.before.clone() })
}

/// The rules as a table after an empty line; nothing without rules.
pub(super) fn text(acl: &[AclRule]) -> String {
    let row = |it: &AclRule| {
        let [from, to] =
            [it.from, it.to].map(|it| it.map_or("any".to_owned(), |it| it.to_string()));
        [
            it.name.to_string(),
            it.direction.to_string(),
            format!("{:?}", it.action).to_lowercase(),
            it.protocol.to_string(),
            from,
            to,
        ]
    };
    let table = show::list(
        ["rule", "direction", "action", "protocol", "from", "to"],
        acl.iter().map(row),
        "",
    );
    if acl.is_empty() { String::new() } else { format!("\n{table}") }
}
