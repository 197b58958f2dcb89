//! Requests and answers for signing in at the site's OIDC provider. Those with secrets have no `Debug`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The provider of the cluster.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[schema(as = OidcOffer)]
pub struct Offer {
    /// Its URL, if there is a provider.
    pub issuer: Option<String>,
}

/// The start of a sign-in in a browser.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[schema(as = OidcStarted)]
pub struct Started {
    /// The provider's page that the browser opens.
    pub url: String,
    /// The value that the browser keeps to finish the sign-in.
    pub secret: String,
    /// The page to which the provider sends the browser back.
    pub page: String,
}

/// The end of a sign-in in a browser.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[schema(as = OidcFinish)]
pub struct Finish {
    /// The secret from the start.
    pub secret: String,
    /// The provider's parameter `state`.
    pub state: String,
    /// The provider's parameter `code`.
    pub code: String,
    /// The provider's parameter `iss` (RFC 9207).
    pub iss: Option<String>,
}
