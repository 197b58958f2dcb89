//! `trilith network tenant`: tenants, whose networks are separate from those of others.

use anyhow::Result;
use clap::Subcommand;
use trilith_cluster::networks::api::TenantList;
use trilith_endpoints as endpoints;
use trilith_types::networks::Tenant;

use super::{One, delete};
use crate::exit::Exit;
use crate::remote::show::{self, Output, print};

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
            api.run(&endpoints::create_tenant(name))?;
            print(name, output.json, |name| format!("the tenant {name} exists\n"))
        }),
        Command::List(output) => output.reach.with(|api| {
            let TenantList { tenants } = api.get(&endpoints::list_tenants())?;
            print(tenants.as_slice(), output.json, list)
        }),
        Command::Delete(one) => {
            one.output.reach.with(|api| delete(api, &endpoints::delete_tenant(&one.name), one))
        }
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
