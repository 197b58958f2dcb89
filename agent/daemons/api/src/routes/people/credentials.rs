//! The routes with which people choose, use and change their credentials.

use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use axum::{Extension, Json};
use tracing::warn;
use trilith_cluster::access::people::api::{
    AcceptInvitation, ChangePassword, OpenInvitation, SignInRequest, SignedIn, UserInvitation,
};
use trilith_cluster::access::people::{self, Credentials, User, codes};
use trilith_cluster::access::sign_ins::{Holder, SignIn};
use trilith_cluster::vms::api::Fault;
use trilith_config::secrets::Secret;
use trilith_config::secrets::sealing::Sealer;
use trilith_types::names::hex;

use crate::access::refuse;
use crate::api::{Api, Shared, now, random};
use crate::call::Call;
use crate::door::Client;
use crate::failure::Failure;
use crate::records::Records;
use crate::request::Strict;
use crate::sign_ins;

/// The answer for all causes, so that it reveals neither names nor passwords.
const WRONG: &str = "the name, the password or the code is wrong, or the code was used already: \
                     try again with the next code, or with a recovery code";

/// Serves `open_invitation`.
pub(super) async fn open(
    State(api): State<Shared>,
    Strict(request): Strict<OpenInvitation>,
) -> Result<Json<UserInvitation>, Failure> {
    let User { name, role, .. } = invited(&*api.records()?, &request.invitation)?;
    let (totp, cluster) = (codes::key(&random()?), &api.settings.cluster);
    let uri = format!("otpauth://totp/{cluster}:{name}?secret={}&issuer={cluster}", totp.reveal());
    Ok(Json(UserInvitation { name, role, totp, uri: uri.into() }))
}

/// Serves `accept_invitation`.
pub(super) async fn accept(
    State(api): State<Shared>,
    Extension(client): Extension<Client>,
    uri: Uri,
    Strict(request): Strict<AcceptInvitation>,
) -> Result<Response, Failure> {
    api.may_change(&uri)?;
    let AcceptInvitation { invitation, password, totp, code, cookie } = request;
    let holder = invited(&*api.records()?, &invitation)?.holder();
    people::check_password(&password, "/password")?;
    let reason = "the code does not fit the key: enter the next one, and check the app's clock";
    let step = codes::step(totp.reveal(), code.reveal(), now());
    let step = step.ok_or_else(|| Failure::wrong(vec![Fault::new("/code", reason)]))?;
    let recovery_codes = (0..codes::RECOVERY_CODES)
        .map(|_| random().map(|it| codes::recovery(&it)))
        .collect::<Result<Vec<_>, _>>()?;
    let recovery = recovery_codes.iter().map(|it| codes::digest(it.reveal())).collect();
    let password = api.guesses.hash(&password).await?;
    let chosen = Credentials { password, totp, step, recovery };
    Call::finish(async move {
        let signed = sign_ins::store(&api, holder, |records| {
            Ok(records.put(&invited(records, &invitation)?.with(&chosen, sealer(&api)?, now())?))
        })
        .await?;
        sign_ins::log(&signed, client.from, "with the invitation");
        Ok(sign_ins::answer(SignedIn { recovery_codes, ..signed }, cookie))
    })
    .await
}

/// Serves `sign_in`.
pub(super) async fn sign_in(
    State(api): State<Shared>,
    Extension(client): Extension<Client>,
    uri: Uri,
    Strict(request): Strict<SignInRequest>,
) -> Result<Response, Failure> {
    api.may_change(&uri)?;
    let SignInRequest { name, password, code, cookie } = request;
    let (name, key) = (name.trim().to_ascii_lowercase(), sealer(&api)?);
    let user = verify(&api, &client, &name, &password, &code).await?;
    let user = user.ok_or_else(|| refuse(WRONG))?;
    let signed = sign_ins::store(&api, user.holder(), |records| {
        let (user, left) = spend(records, key, &user, &code).ok_or_else(|| refuse(WRONG))?;
        Ok(records.put(&user.with(&left, key, now())?))
    })
    .await?;
    let factor = if codes::is_recovery(code.reveal()) { "a recovery code" } else { "a code" };
    sign_ins::log(&signed, client.from, &format!("with the password and {factor}"));
    Ok(sign_ins::answer(signed, cookie))
}

/// Serves `change_password`.
pub(super) async fn change(
    call: Call,
    Strict(request): Strict<ChangePassword>,
) -> Result<StatusCode, Failure> {
    let (api, ChangePassword { password, code, new_password }) = (&call.api, request);
    let Some(own @ SignIn { holder: Holder::User { name, .. }, .. }) = call.client.sign_in() else {
        return Err(Failure::conflict(format!("{} has no password here", call.client.name())));
    };
    api.may_change(&call.uri)?;
    people::check_password(&new_password, "/new_password")?;
    let wrong = || Failure::new(StatusCode::FORBIDDEN, WRONG);
    let user = verify(api, &call.client, name.as_str(), &password, &code).await?;
    let (user, key, generation) = (user.ok_or_else(wrong)?, sealer(api)?, hex(&random()?));
    let hash = api.guesses.hash(&new_password).await?;
    call.write(|records| {
        let (user, left) = spend(records, key, &user, &code).ok_or_else(wrong)?;
        let user = user.with(&Credentials { password: hash.clone(), ..left }, key, now())?;
        let user = User { generation: generation.clone(), ..user };
        let kept = SignIn { holder: user.holder(), ..own.clone() };
        Ok(records.put(&user).and(records.put(&kept)))
    })
    .await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The key for the credentials.
pub(super) fn sealer(api: &Api) -> Result<&Sealer, Failure> {
    let reason = "the bundle of this node has no key for passwords: run `trilith apply`";
    api.settings.sealer.as_ref().ok_or_else(|| Failure::conflict(reason))
}

fn invited(records: &Records, secret: &Secret) -> Result<User, Failure> {
    let reason = "this invitation is used, has expired or was replaced: ask for a new one";
    people::invited(records, secret, now()).cloned().ok_or_else(|| refuse(reason))
}

/// The person with this name, if the password and the code are right. The code stays valid.
async fn verify(
    api: &Shared,
    client: &Client,
    name: &str,
    password: &Secret,
    code: &Secret,
) -> Result<Option<User>, Failure> {
    let turn = api.guesses.turn(client.from).await?;
    let (records, key) = (api.records()?, sealer(api)?);
    let user = people::find(&records, name).ok();
    let stored = user.and_then(|it| it.open(key));
    if stored.is_none() && user.is_some_and(|it| it.credentials.is_some()) {
        warn!(
            "cannot decrypt the credentials of {name}: run `trilith apply` with the newest secrets.age, or else `trilith user reset {name}`"
        );
    }
    let hash = stored.as_ref().map(|it| &it.password);
    let has_password = api.guesses.verify(password, hash).await?;
    let has_code = stored.is_some_and(|mut it| it.spend(code.reveal(), now()));
    if has_password && user.is_some_and(|it| api.guesses.accepts(it, code.reveal(), has_code)) {
        return Ok(user.cloned());
    }
    // An unknown name may be a password in the wrong field.
    let shown = if user.is_some() { name } else { "an unknown name" };
    sign_ins::log_refusal(api, client, &format!("wrong password or code for {shown}"));
    turn.fail().await;
    Ok(None)
}

/// The present record of a verified person, and its credentials without the code; `None`: the code was used or the
/// password was replaced in the meantime.
fn spend<'a>(
    records: &'a Records,
    key: &Sealer,
    verified: &User,
    code: &Secret,
) -> Option<(&'a User, Credentials)> {
    let user = people::find(records, verified.name.as_str()).ok()?;
    let mut left = user.open(key)?;
    let is_valid = user.generation == verified.generation && left.spend(code.reveal(), now());
    is_valid.then_some((user, left))
}
