//! `trilith network tenant`: tenants, whose networks are separate from those of others.

use anyhow::Result;
use clap::Subcommand;
use trilith_cluster::networks::api::TenantList;
use trilith_types::networks::Tenant;

use super::{One, delete, path};
use crate::exit::Exit;
use crate::remote::show::{self, Output, print};

/// The path of all tenants in the API.
const TENANTS: &str = "/v1/tenants";

/// Manage tenants. Two tenants can use the same addresses, and cannot reach each other.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a tenant.
    Create(One),
    /// List all tenants.
    List(Output),
    /// Delete a tenant that has no networks, groups or public addresses.
    Delete(One),
}

/// Runs a command.
pub(super) fn run(command: &Command) -> Result<Exit> {
    match command {
        Command::Create(One { name, output }) => output.reach.with(|api| {
            api.put(&path(TENANTS, name))?;
            print(name, output.json, |name| format!("the tenant {name} exists\n"))
        }),
        Command::List(output) => output.reach.with(|api| {
            let TenantList { tenants } = api.get(TENANTS)?;
            print(tenants.as_slice(), output.json, list)
        }),
        Command::Delete(one) => one.output.reach.with(|api| delete(api, TENANTS, one)),
    }
}

fn list(tenants: &[Tenant]) -> String {
    let row = |tenant: &Tenant| [tenant.name.to_string(), tenant.number.to_string()];
    show::list(
        ["name", "number"],
        tenants.iter().map(row),
        "no tenants: the first network creates `default`",
    )
}
