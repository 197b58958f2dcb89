//! The part that all commands have in common that take rights away: they list what depends on the rights, and ask.

use anyhow::{Result, ensure};
use clap::Args;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use trilith_cluster::access::endings::{Dependent, DependentList, Fate};
use trilith_endpoints::Call;

use super::api::Api;
use super::show;
use crate::exit;
use crate::terminal::confirmed;

/// The options of such a command.
#[derive(Debug, Args)]
pub(crate) struct Ending {
    /// Keep the tokens and accounts whose rights have come from this person or
    /// token. Open invitations are cancelled anyway.
    #[arg(long)]
    keep: bool,
    /// Do not ask.
    #[arg(long)]
    yes: bool,
}

/// The part that the plans of all such requests have.
#[derive(Deserialize)]
struct Plan {
    dependents: Option<Vec<Dependent>>,
}

impl Ending {
    /// Shows the plan of a request, asks if necessary, and sends the request. With a `warning`, it always asks.
    pub(super) fn send<R: Serialize, A: DeserializeOwned>(
        &self,
        api: &mut Api,
        call: Call<R, A>,
        request: &R,
        warning: Option<&str>,
    ) -> Result<Option<A>> {
        let call = call.optional_query("keep", self.keep.then_some(true));
        let plan = api.call_or_empty(&call.clone().plan().answered_by::<Plan>(), request)?;
        let dependents = plan.and_then(|it| it.dependents).unwrap_or_else(|| {
            exit::note(
                "the node has an older release, which leaves dependent tokens and accounts valid",
            );
            Vec::new()
        });
        if !dependents.is_empty() {
            eprint!("These have their rights from it:\n{}", list(&dependents));
        }
        if let Some(question) = question(warning, &dependents) {
            ensure!(self.yes || confirmed(&question)?, "nothing has changed");
        }
        api.call_or_empty(&call, request)
    }

    /// The same for a request without a body and without an answer.
    pub(super) fn send_empty(
        &self,
        api: &mut Api,
        call: Call<(), DependentList>,
        warning: Option<&str>,
    ) -> Result<()> {
        self.send(api, call, &(), warning).map(drop)
    }
}

/// The question before a request; `None`: the request ends only what the command names.
fn question(warning: Option<&str>, dependents: &[Dependent]) -> Option<String> {
    let has = |fate| dependents.iter().any(|it| it.fate == fate);
    let sentences = [
        warning,
        has(Fate::Revoked).then_some("The tokens and accounts above end, unless you add --keep."),
        has(Fate::Cancelled).then_some("The invitations above are cancelled."),
    ];
    let sentences: Vec<&str> = sentences.into_iter().flatten().collect();
    (!sentences.is_empty()).then(|| sentences.join(" "))
}

/// The dependents as a table.
pub(super) fn list(dependents: &[Dependent]) -> String {
    let row = |it: &Dependent| {
        let fate = match it.fate {
            Fate::Revoked if it.name.starts_with("user:") => "is deleted",
            Fate::Revoked => "is revoked",
            Fate::Cancelled => "its invitation is cancelled",
            Fate::Kept => "stays",
        };
        [
            it.name.clone(),
            it.role.map_or_default(|it| it.to_string()),
            it.creator.clone(),
            fate.to_owned(),
        ]
    };
    show::list(["name", "role", "created by", "effect"], dependents.iter().map(row), "")
}

#[cfg(test)]
mod tests {
    use trilith_cluster::access::Role;

    use super::*;

    #[test]
    fn command_asks_only_if_more_ends_than_it_names() {
        let [kept, revoked] =
            [("token:b", Fate::Kept), ("user:spare", Fate::Revoked)].map(|(name, fate)| {
                [Dependent {
                    name: name.into(),
                    role: Some(Role::Owner),
                    creator: "token:a".into(),
                    fate,
                }]
            });
        assert_eq!(question(None, &kept), None);
        assert_eq!(question(Some("Bob is deleted."), &kept).unwrap(), "Bob is deleted.");
        assert!(question(None, &revoked).unwrap().contains("--keep"));
        assert!(list(&revoked).ends_with("user:spare  owner  token:a     is deleted\n"));
    }
}
