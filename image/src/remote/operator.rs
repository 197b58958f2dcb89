//! `trilith operator`: revokes the certificates of people who work with the nodes.

use anyhow::Result;
use clap::{Args, Subcommand};
use trilith_cluster::access::operators::{RevokedList, RevokedOperator};
use trilith_endpoints as endpoints;
use trilith_types::names::{BadValue, PersonName};

use super::api::{Reach, time};
use super::ending::Ending;
use super::show;
use crate::exit::Exit;

/// Revoke the certificates of people before they expire.
///
/// `trilith cluster operator` creates certificates.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Revoke all certificates of a person.
    ///
    /// The cluster refuses all certificates with this name, also future ones.
    /// The command lists the tokens, accounts and invitations that have come
    /// from them, asks, and ends them too.
    Revoke {
        #[command(flatten)]
        person: NameOptions,
        #[command(flatten)]
        ending: Ending,
    },
    /// Accept the certificates of a person again that have not expired.
    Restore(NameOptions),
    /// List the people whose certificates are revoked.
    List(ListOptions),
}

#[derive(Debug, Args)]
pub(crate) struct NameOptions {
    /// Name of the person: `alice` for the certificates `operator:alice` and
    /// `admin:alice`.
    #[arg(value_parser = name)]
    name: PersonName,
    #[command(flatten)]
    reach: Reach,
}

#[derive(Debug, Args)]
pub(crate) struct ListOptions {
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    reach: Reach,
}

/// Runs a command.
pub(crate) fn run(command: &Command) -> Result<Exit> {
    match command {
        Command::Revoke { person: NameOptions { name, reach }, ending } => reach.with(|api| {
            ending.send_empty(api, endpoints::revoke_operator(&name), None)?;
            eprintln!("the certificates of {name} are revoked");
            Ok(Exit::Ok)
        }),
        Command::Restore(NameOptions { name, reach }) => reach.with(|api| {
            api.run(&endpoints::restore_operator(&name))?;
            eprintln!("the certificates of {name} are valid again, unless they have expired");
            Ok(Exit::Ok)
        }),
        Command::List(ListOptions { json, reach }) => reach.with(|api| {
            let RevokedList { operators } = api.get(&endpoints::list_revoked_operators())?;
            show::print(operators.as_slice(), *json, list)
        }),
    }
}

/// Formats revoked operators as a table.
fn list(operators: &[RevokedOperator]) -> String {
    let head = ["name", "revoked", "by"];
    let row = |it: &RevokedOperator| [it.name.to_string(), time(it.created), it.creator.clone()];
    show::list(head, operators.iter().map(row), "no certificates are revoked")
}

/// Parses the name of a person on the command line.
fn name(text: &str) -> Result<PersonName, BadValue> {
    PersonName::try_from(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_of_a_certificate_is_refused_with_that_of_the_person() {
        assert_eq!(name("alice").unwrap().as_str(), "alice");
        assert!(name("admin:alice").unwrap_err().to_string().ends_with("; write alice"));
    }
}
