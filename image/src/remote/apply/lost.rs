//! Ends the operator certificates from before `trilith cluster recover`, and all rights that have come from them.
//!
//! The command itself connects with a certificate of their authority. So that authority can leave only in a second round of
//! bundles, when all nodes trust the next one.

use anyhow::{Context as _, Result, ensure};
use hyper::StatusCode;
use trilith_cluster::access::endings::{ALL_OPERATORS, Dependent, DependentList};
use trilith_endpoints::{self as endpoints, Call};

use super::{Change, Options, until};
use crate::cluster::{Cluster, Unlocked};
use crate::exit::{self, Exit};
use crate::progress::Progress;
use crate::remote::api::{Api, Refusal};
use crate::remote::ending;
use crate::terminal::confirmed;

const LOST: &str = "the operator certificates from before the recovery";

/// Sends the second round after a successful first one. A node that lacks the first would lock this computer out, so it waits.
pub(super) fn end(
    cluster: &Cluster,
    unlocked: &mut Unlocked<'_>,
    options: &Options,
) -> Result<Exit> {
    if options.plan {
        exit::note(&format!("{LOST} will end, also those of other people"));
        if !options.keep_lost_tokens {
            exit::note("their tokens, accounts and invitations will end after a question");
        }
        return Ok(Exit::Ok);
    }
    let is_trusted = Change::find(cluster, unlocked)
        .is_ok_and(|change| change.away.is_empty() && change.differences.is_empty());
    if !is_trusted {
        exit::note(&format!(
            "{LOST} still work: run `trilith apply` again when all nodes answer. \
             Until then, `trilith operator revoke NAME` refuses those of one person"
        ));
        return Ok(Exit::Ok);
    }
    unlocked.end_lost_operators()?;
    let exit = Change::find(cluster, unlocked)?.carry_out(unlocked, &Progress::start())?;
    if exit == Exit::Ok {
        exit::note(&format!("{LOST} have ended: `trilith cluster operator` creates new ones"));
    }
    if options.keep_lost_tokens {
        return Ok(exit);
    }
    let remedy = format!(
        "the tokens, accounts and invitations from {LOST} still work: create your certificate, \
         and end them with `trilith user sign-out '{ALL_OPERATORS}'`"
    );
    if exit == Exit::Ok {
        end_dependents(cluster, unlocked, options.yes).context(remedy)?;
    } else {
        exit::note(&remedy);
    }
    Ok(exit)
}

/// Lists what has come from the certificates, asks, and ends it. Before their own end, they could create more.
fn end_dependents(cluster: &Cluster, unlocked: &Unlocked<'_>, yes: bool) -> Result<()> {
    let mut api = Api::new(cluster.clone(), unlocked.admin()?)?;
    let end = endpoints::end_sign_ins(ALL_OPERATORS);
    // The API restarts with the new authority.
    let dependents = until(&Progress::start(), "the API answers", || plan(&mut api, &end))?;
    if dependents.is_empty() {
        return Ok(());
    }
    eprint!("These have their rights from {LOST}:\n{}", ending::list(&dependents));
    let question = "The lost computer may have created or stored any of them, so they end.";
    ensure!(yes || confirmed(question)?, "you have not confirmed their end");
    api.run(&end)?;
    exit::note("they have ended: invite the people again, and create new tokens");
    Ok(())
}

fn plan(api: &mut Api, end: &Call<(), DependentList>) -> Result<Vec<Dependent>> {
    let is_missing = |error: &anyhow::Error| {
        error.downcast_ref::<Refusal>().is_some_and(|it| it.code == StatusCode::NOT_FOUND)
    };
    match api.call(&end.clone().plan(), &()) {
        Err(error) if is_missing(&error) => Ok(Vec::new()),
        answer => answer.map(|list| list.dependents),
    }
}
