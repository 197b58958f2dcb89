//! The code flow with PKCE (RFC 7636), from discovery to the role of the person.

use aws_lc_rs::digest::{SHA256, digest};
use axum::http::StatusCode;
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use form_urlencoded::{Serializer, byte_serialize};
use reqwest::{Client, RequestBuilder, Url};
use serde_json::Value;
use trilith_cluster::access::Role;
use trilith_cluster::access::oidc::{Finish, Started};
use trilith_cluster::access::sign_ins::Holder;
use trilith_config::cluster_file::api::Oidc;
use trilith_config::secrets::Secret;

use super::token::{Expected, texts, verify};
use super::{cause, printable, refused, unusable};
use crate::api::{now, random};
use crate::failure::Failure;

/// The longest answer, in bytes. It has room for thousands of groups.
const LONGEST: usize = 512 << 10;
/// The longest name of a person, in characters.
const NAME: usize = 100;

/// The claim with the mail address, which people can edit at many providers.
const EMAIL: &str = "email";
/// The claim that is true if the address is proven to be the person's.
const VERIFIED: &str = "email_verified";

/// The provider, with the account of the cluster.
pub(crate) struct Provider {
    pub(super) http: Client,
    pub(super) settings: Oidc,
    /// `None`: the cluster is a public client.
    pub(super) secret: Option<Secret>,
    /// The redirect URI.
    pub(super) page: String,
}

/// The provider's metadata (OIDC Discovery 1.0, 3).
struct Metadata(Value);

impl Metadata {
    /// An endpoint. It must have the scheme of the issuer, so it cannot be without TLS.
    fn url(&self, name: &str) -> Result<Url, Failure> {
        let parse = |name: &str| Url::parse(self.0[name].as_str()?).ok();
        match (parse(name), parse("issuer")) {
            (Some(url), Some(issuer)) if url.scheme() == issuer.scheme() => Ok(url),
            _ => Err(unusable(&format!("it offers no `{name}` with HTTPS"))),
        }
    }
}

impl Provider {
    /// Starts the sign-in of a browser.
    pub(crate) async fn start(self) -> Result<Started, Failure> {
        let mut url = self.discover().await?.url("authorization_endpoint")?;
        let secret = URL_SAFE_NO_PAD.encode(random()?);
        url.query_pairs_mut()
            .append_pair("response_type", "code")
            .append_pair("client_id", &self.settings.client_id)
            .append_pair("redirect_uri", &self.page)
            .append_pair("scope", &self.scope())
            .append_pair("state", &derive("state", &secret))
            .append_pair("nonce", &derive("nonce", &secret))
            .append_pair("code_challenge", &hash(&derive("verifier", &secret)))
            .append_pair("code_challenge_method", "S256");
        Ok(Started { url: url.into(), secret, page: self.page })
    }

    /// Exchanges the code of a browser. The provider accepts each code once.
    pub(crate) async fn finish(self, request: Finish) -> Result<Holder, Failure> {
        let Finish { secret, state, code, iss } = request;
        if state != derive("state", &secret) {
            return Err(refused("the state is that of another sign-in: start again"));
        }
        if iss.is_some_and(|issuer| issuer != self.settings.issuer.as_str()) {
            return Err(refused("the code comes from another issuer: start again"));
        }
        let metadata = self.discover().await?;
        let (verifier, nonce) = (derive("verifier", &secret), derive("nonce", &secret));
        let form = [
            ("grant_type", "authorization_code"),
            ("code", code.as_str()),
            ("redirect_uri", self.page.as_str()),
            ("code_verifier", verifier.as_str()),
        ];
        let tokens = send(self.post(metadata.url("token_endpoint")?, &form)).await?;
        self.holder(&metadata, tokens, &nonce).await
    }

    async fn discover(&self) -> Result<Metadata, Failure> {
        let issuer = self.settings.issuer.as_str();
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let metadata = fetch(self.http.get(url)).await?;
        if metadata["issuer"] != issuer {
            return Err(unusable(&format!("its issuer is {}, not {issuer:?}", metadata["issuer"])));
        }
        Ok(Metadata(metadata))
    }

    fn scope(&self) -> String {
        format!("openid {}", self.settings.scopes.join(" ")).trim_end().to_owned()
    }

    /// A form with the account of the cluster (RFC 6749, 2.3.1).
    fn post(&self, url: Url, form: &[(&str, &str)]) -> RequestBuilder {
        let id = self.settings.client_id.as_str();
        // Okta takes the ID beside the header for a second set of credentials, and refuses both.
        let public = self.secret.is_none().then_some(("client_id", id));
        let body = Serializer::new(String::new()).extend_pairs(form).extend_pairs(public).finish();
        let request = self
            .http
            .post(url)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(body);
        let Some(secret) = &self.secret else { return request };
        // Not every provider decodes `+` as a space.
        let encode =
            |text: &str| byte_serialize(text.as_bytes()).collect::<String>().replace('+', "%20");
        request.basic_auth(encode(id), Some(encode(secret.reveal().trim())))
    }

    /// The person in an answer of the token endpoint.
    async fn holder(
        &self,
        metadata: &Metadata,
        tokens: Value,
        nonce: &str,
    ) -> Result<Holder, Failure> {
        if let Some(error) = error_of(&tokens) {
            return Err(refused(&format!(
                "the identity provider refuses the code ({error}): start again"
            )));
        }
        let token = tokens["id_token"].as_str().ok_or_else(|| unusable("it sends no ID token"))?;
        let published = fetch(self.http.get(metadata.url("jwks_uri")?)).await?;
        let keys = published["keys"].as_array().map_or_default(Vec::as_slice);
        let (issuer, client) = (self.settings.issuer.as_str(), self.settings.client_id.as_str());
        let claims = verify(token, keys, &Expected { issuer, client, nonce, now: now() })
            .map_err(|fault| refused(&format!("the ID token {fault}")))?;
        let claim = self.settings.groups_claim.as_str();
        let has_groups =
            !claims[claim].is_null() && (claim != EMAIL || !claims[VERIFIED].is_null());
        if has_groups || metadata.0["userinfo_endpoint"].is_null() {
            return self.with_role(&[claims]);
        }
        let access = tokens["access_token"].as_str().unwrap_or_default();
        let info =
            fetch(self.http.get(metadata.url("userinfo_endpoint")?).bearer_auth(access)).await?;
        if info["sub"] != claims["sub"] {
            return Err(unusable("its userinfo has another subject than the ID token"));
        }
        self.with_role(&[claims, info])
    }

    /// The person in verified claims, with the highest role of their groups.
    fn with_role(&self, sources: &[Value]) -> Result<Holder, Failure> {
        let Oidc { issuer, groups_claim, roles, .. } = &self.settings;
        let text = |claim: &str| {
            sources.iter().find_map(|it| {
                it[claim].as_str().filter(|text| !text.is_empty()).map(str::to_owned)
            })
        };
        let subject = text("sub").unwrap_or_default();
        let name = text("preferred_username").or_else(|| text(EMAIL));
        let name = printable(name.as_deref().unwrap_or(&subject), NAME);
        // Some providers send the value as a text.
        let is_verified = |it: &&Value| it[VERIFIED] == true || it[VERIFIED] == "true";
        let trusted: Vec<_> =
            sources.iter().filter(|it| groups_claim != EMAIL || is_verified(it)).collect();
        if trusted.is_empty() {
            let reason = format!(
                "the mail address of {name} gives no role, because the claim `{VERIFIED}` is not true: verify the \
                 address at the provider"
            );
            return Err(Failure::new(StatusCode::FORBIDDEN, reason));
        }
        let groups: Vec<&str> =
            trusted.iter().flat_map(|it| texts(&it[groups_claim.as_str()])).collect();
        let mut all = Role::ALL.into_iter().zip(roles.groups());
        let Some((role, _)) = all.rfind(|(_, given)| groups.iter().any(|it| given.contains(*it)))
        else {
            let groups = printable(&groups.join(", "), 300);
            let reason = format!(
                "no group of {name} has a role (the claim `{groups_claim}` has [{groups}]): ask for a group that \
                 `api.oidc.roles` names"
            );
            return Err(Failure::new(StatusCode::FORBIDDEN, reason));
        };
        Ok(Holder::Provider { issuer: issuer.as_str().to_owned(), subject, name, role })
    }
}

/// Returns the JSON of a success, or of a refusal with the field `error` (RFC 6749, 5.2).
async fn send(request: RequestBuilder) -> Result<Value, Failure> {
    let failed = |error: reqwest::Error| unusable(&cause(&error));
    let mut answer = request.header(ACCEPT, "application/json").send().await.map_err(failed)?;
    let mut body = Vec::new();
    while let Some(part) = answer.chunk().await.map_err(failed)? {
        body.extend_from_slice(&part);
        if body.len() > LONGEST {
            return Err(unusable(&format!("the answer of {} is too long", answer.url())));
        }
    }
    let status = answer.status();
    let fits = |json: &Value| {
        status.is_success() || (status.is_client_error() && json["error"].is_string())
    };
    let json = serde_json::from_slice::<Value>(&body).ok().filter(fits);
    json.ok_or_else(|| {
        unusable(&format!("{} answers {status} without the expected JSON", answer.url()))
    })
}

/// Returns the JSON of a success.
async fn fetch(request: RequestBuilder) -> Result<Value, Failure> {
    let json = send(request).await?;
    error_of(&json).map_or(Ok(json), |error| Err(unusable(&error)))
}

fn error_of(json: &Value) -> Option<String> {
    let error = json["error"].as_str()?;
    Some(
        json["error_description"]
            .as_str()
            .map_or_else(|| error.to_owned(), |it| format!("{error}: {it}")),
    )
}

/// A value that reveals neither the secret nor the values for other purposes.
fn derive(purpose: &str, secret: &str) -> String {
    hash(&format!("{purpose} {secret}"))
}

pub(super) fn hash(text: &str) -> String {
    URL_SAFE_NO_PAD.encode(digest(&SHA256, text.as_bytes()))
}
