//! One order by ACME (RFC 8555).

use std::error::Error;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::BoxError;
use futures_util::FutureExt as _;
use instant_acme::{
    Account, AuthorizationStatus, ChallengeType, Identifier, NewAccount, NewOrder, Order,
    OrderStatus, RetryPolicy,
};
use tokio::time::sleep;
use tracing::{info, warn};
use trilith_cluster::certificate::{Failed, Outcome, Validity};
use trilith_config::secrets::Secret;

use super::Job;
use super::dns::Record;
use super::http::Http;
use crate::tls;

/// The questions about an order that the authority works on.
const POLLS: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(Duration::from_mins(10));
/// The errors of a new order if the authority has lost or deactivated the account.
const NO_ACCOUNT: [&str; 2] =
    ["urn:ietf:params:acme:error:accountDoesNotExist", "urn:ietf:params:acme:error:unauthorized"];

/// Orders a certificate with a new key.
pub(super) async fn order(job: &Job<'_>) -> Outcome {
    let limit = Arc::new(AtomicU64::new(0));
    // The library panics at a malformed URL, which must not end all renewals.
    let result = AssertUnwindSafe(Box::pin(steps(job, &limit))).catch_unwind().await;
    let result = result.unwrap_or_else(|_| Err("the directory has a malformed URL".into()));
    let retry_after = limit.load(Ordering::Relaxed);
    result.map_err(|error| Failed { reason: explain(&*error), retry_after })
}

/// An error with its innermost cause.
fn explain(error: &(dyn Error + 'static)) -> String {
    let text = error.to_string();
    let cause = std::iter::successors(error.source(), |&it| it.source()).last();
    match cause.map(ToString::to_string) {
        Some(cause) if !text.contains(&cause) => format!("{text}: {cause}"),
        _ => text,
    }
}

async fn steps(job: &Job<'_>, limit: &Arc<AtomicU64>) -> Result<(Secret, Validity), BoxError> {
    let record = Record::of(job.wanted)?;
    if let Some(record) = &record {
        // Even without a leftover, this finds a wrong key before the authority counts an order.
        record.remove(job.state.proof.as_deref().unwrap_or("none")).await?;
    }
    let http = Http::new(job.wanted.acme, Arc::clone(limit))?;
    let (mut order, mut proof) = (open(job, http).await?, None);
    let proved = prove(job, &mut order, record.as_ref(), &mut proof).await;
    // This ends an order that has been replaced. The later one may use the same proof.
    job.save(|_| ()).await?;
    if let (Some(record), Some(proof)) = (&record, &proof)
        && let Err(error) = record.remove(proof).await
    {
        warn!("a TXT record stays until the next order: {error}");
    } else {
        job.save(|it| it.proof = None).await?;
    }
    proved?;
    let key = Secret::from(order.finalize().await?);
    let chain = order.poll_certificate(&POLLS).await?;
    let validity = Validity::of(&chain).ok_or("the authority has sent no certificate")?;
    let pem = Secret::from(format!("{}{chain}", key.reveal()));
    tls::named(&pem)?;
    Ok((pem, validity))
}

/// Opens an order with the stored account, or else with a new one.
async fn open(job: &Job<'_>, http: Http) -> Result<Order, BoxError> {
    let (acme, names) = (job.wanted.acme, [Identifier::Dns(job.wanted.name.to_owned())]);
    let contact = acme.contact.as_ref().map(|it| format!("mailto:{}", it.as_str()));
    let contact: Vec<&str> = contact.as_deref().into_iter().collect();
    let stored = job.wanted.account(&job.state);
    if let Some(credentials) = stored.and_then(|it| serde_json::from_str(it.reveal()).ok()) {
        let builder = Account::builder_with_http(Box::new(http.clone()));
        let account = builder.from_credentials(credentials).await?;
        if !contact.is_empty()
            && let Err(error) = account.update_contacts(&contact).await
        {
            warn!("cannot update the contact of the ACME account: {error}");
        }
        let opened = account.new_order(&NewOrder::new(&names)).await;
        if !opened.as_ref().is_err_and(lacks_account) {
            return Ok(opened?);
        }
    }
    if let Err(error) = deactivate_former(job, http.clone()).await {
        warn!("cannot deactivate the former ACME account: {error}");
    }
    let new = NewAccount {
        contact: &contact,
        terms_of_service_agreed: true,
        only_return_existing: false,
    };
    let (builder, url) = (Account::builder_with_http(Box::new(http)), acme.directory.as_str());
    let (account, credentials) = builder.create(&new, url.to_owned(), None).await?;
    info!("created the ACME account {}", account.id());
    let sealed = job.wanted.seal_account(&serde_json::to_string(&credentials)?)?;
    job.save(|it| it.account = Some(sealed.clone())).await?;
    Ok(account.new_order(&NewOrder::new(&names)).await?)
}

/// Ends the account that a thief of a former key has. The authority remembers its validations, and would issue it certificates.
async fn deactivate_former(job: &Job<'_>, http: Http) -> Result<(), BoxError> {
    let Some(stored) = job.wanted.former_account(&job.state) else { return Ok(()) };
    // The parser's errors can contain the key.
    let credentials = serde_json::from_str(stored.reveal()).ok().ok_or("it cannot be parsed")?;
    let account = Account::builder_with_http(Box::new(http)).from_credentials(credentials).await?;
    info!("deactivating the former ACME account {}", account.id());
    Ok(account.deactivate().await?)
}

fn lacks_account(error: &instant_acme::Error) -> bool {
    let instant_acme::Error::Api(problem) = error else { return false };
    NO_ACCOUNT.contains(&problem.r#type.as_deref().unwrap_or_default())
}

/// Answers the challenge, and waits for its validation. `published` gets the proof.
async fn prove(
    job: &Job<'_>,
    order: &mut Order,
    record: Option<&Record>,
    published: &mut Option<String>,
) -> Result<(), BoxError> {
    let mut all = order.authorizations();
    // The order has one name, and the authority may remember an earlier validation of it.
    let first = all.next().await.transpose()?;
    if let Some(mut pending) = first.filter(|it| it.status == AuthorizationStatus::Pending) {
        let (kind, missing) = match record {
            Some(_) => (ChallengeType::Dns01, "DNS-01 is not offered: remove `api.acme.dns`"),
            None => (ChallengeType::TlsAlpn01, "TLS-ALPN-01 is not offered: set `api.acme.dns`"),
        };
        let mut challenge = pending.challenge(kind).ok_or(missing)?;
        let proof = challenge.key_authorization().dns_value();
        job.save(|it| it.proof = Some(proof.clone())).await?;
        *published = Some(proof.clone());
        if let Some(record) = record {
            record.publish(&proof).await?;
        }
        // Nothing reports that the other coordinators, or all servers behind an anycast address, have the proof.
        sleep(job.attempt.grace()).await;
        job.save(|_| ()).await?;
        challenge.set_ready().await?;
    }
    if order.poll_ready(&POLLS).await? == OrderStatus::Ready {
        return Ok(());
    }
    let mut all = order.authorizations();
    let mut first = all.next().await.ok_or("the order has no authorization")??;
    // The library has kept the state from before the validation.
    let problem = first.refresh().await?.challenges.iter().find_map(|it| it.error.clone());
    Err(problem.map_or_else(|| "the authority refuses the order".into(), BoxError::from))
}
