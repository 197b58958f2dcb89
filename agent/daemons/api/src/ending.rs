//! A request that takes rights away. Unless it has `keep=true`, it also ends all that has come from them.

use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use trilith_cluster::access::endings::{Dependent, DependentList, Ended, Ending, Fate};
use trilith_cluster::records::{Refusal, Snapshot};
use trilith_endpoints::KeepQuery;

use crate::access::Outcome;
use crate::api::{Shared, now};
use crate::call::Call;
use crate::failure::Failure;
use crate::records::retry;
use crate::request::Params;

/// The request, without its body.
pub(crate) struct EndingCall {
    pub(crate) call: Call,
    keep: bool,
}

impl FromRequestParts<Shared> for EndingCall {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, api: &Shared) -> Result<Self, Failure> {
        let Params(KeepQuery { plan, keep }) = Params::from_request_parts(parts, api).await?;
        Ok(Self { call: Call::new(parts, api, plan)?, keep })
    }
}

impl EndingCall {
    /// Carries out a rule. Returns the dependents, and the records after the change, also if it is only planned.
    pub(crate) async fn carry_out(
        &self,
        rule: impl Fn(Ending<'_>) -> Result<Ended, Refusal> + Send + Sync,
    ) -> Result<(Vec<Dependent>, Snapshot), Failure> {
        retry(|| async {
            let records = self.call.records()?;
            let (proof, by) =
                (self.call.client.proof(&records)?, self.call.client.origin(&records));
            let Ended { transaction, dependents } =
                rule(Ending { records: &records, by: &by, keep: self.keep, now: now() })?;
            let transaction = transaction.and(proof);
            let after = records.after(&transaction);
            let is_done = self.call.writer()?.commit(transaction).await?;
            Ok::<_, Failure>(after.filter(|_| is_done).map(|after| (dependents, after)))
        })
        .await
    }

    /// Carries out a rule, and answers without a body. The answer to a plan lists the dependents.
    pub(crate) async fn answer(
        &self,
        rule: impl Fn(Ending<'_>) -> Result<Ended, Refusal> + Send + Sync,
    ) -> Result<Response, Failure> {
        let (dependents, _) = self.carry_out(rule).await?;
        if self.call.plan {
            return Ok(Json(DependentList { dependents }).into_response());
        }
        let outcome = self.outcome(None, &dependents);
        Ok((StatusCode::NO_CONTENT, outcome, ()).into_response())
    }

    /// The result for the history: the change itself, and the dependents that have ended.
    pub(crate) fn outcome(
        &self,
        own: Option<String>,
        dependents: &[Dependent],
    ) -> Option<Extension<Outcome>> {
        let ended = dependents.iter().filter(|it| it.fate != Fate::Kept && !self.call.plan);
        let parts: Vec<_> =
            own.into_iter().chain(ended.map(|it| format!("ended {}", it.name))).collect();
        (!parts.is_empty()).then(|| Extension(Outcome(parts.join(", "))))
    }
}
