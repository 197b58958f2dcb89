//! Verifies ID tokens: the signature (RFC 7515), and the claims (OIDC Core 1.0, 3.1.3.7).

use std::time::Duration;

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, DecodingKey, Validation, decode, decode_header};
use serde_json::{Value, json};

/// The seconds by which the clocks of the provider and of this node may differ.
const SKEW: u64 = 60;
/// The accepted algorithms. All of them have a public key (RFC 7518, 3.1).
const ALGORITHMS: [Algorithm; 6] = [
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::ES256,
    Algorithm::ES384,
];

/// The values that a token must have.
pub(super) struct Expected<'a> {
    pub(super) issuer: &'a str,
    pub(super) client: &'a str,
    pub(super) nonce: &'a str,
    /// Seconds since 1970-01-01 UTC.
    pub(super) now: u64,
}

/// Returns the claims of a valid token. An error continues the words "the ID token".
pub(super) fn verify(
    token: &str,
    keys: &[Value],
    expected: &Expected<'_>,
) -> Result<Value, String> {
    let algorithm = algorithm_of(token)?;
    let mut validation = Validation::new(algorithm);
    validation.set_audience(&[expected.client]);
    validation.set_required_spec_claims(&["aud"]);
    // The library would use this node's clock instead of the time of the cluster.
    validation.validate_exp = false;
    for key in keys.iter().filter_map(|key| public_key(key, algorithm)) {
        match decode::<Value>(token, &key, &validation) {
            Ok(data) => return expected.fault(&data.claims).map_or(Ok(data.claims), Err),
            Err(error) if is_about_audience(error.kind()) => return Err(expected.other_audience()),
            Err(_) => {}
        }
    }
    Err("has no signature by a key that the provider publishes".to_owned())
}

/// The algorithm in the header of a token, if the header is acceptable.
fn algorithm_of(token: &str) -> Result<Algorithm, String> {
    let advice = "let the provider sign with RS256 or ES256";
    let header = decode_header(token).map_err(|error| match error.kind() {
        ErrorKind::Json(_) => format!("has an unknown algorithm or a malformed header: {advice}"),
        _ => "is no signed JWT: switch its encryption off at the provider".to_owned(),
    })?;
    if !ALGORITHMS.contains(&header.alg) {
        return Err(format!("has the algorithm {:?}: {advice}", header.alg));
    }
    if let Some(extensions) = header.crit {
        return Err(format!(
            "needs the extensions {extensions:?}: switch them off at the provider"
        ));
    }
    Ok(header.alg)
}

/// Reads a published key (RFC 7517). `None`: it is not for signatures with this algorithm.
fn public_key(key: &Value, algorithm: Algorithm) -> Option<DecodingKey> {
    let is_meant = key.get("use").is_none_or(|it| it == "sig")
        && key.get("alg").is_none_or(|it| *it == json!(algorithm));
    if !is_meant {
        return None;
    }
    // Some providers pad the numbers.
    let number = |name: &str| Some(key[name].as_str()?.trim_end_matches('='));
    match (algorithm, key["kty"].as_str(), key["crv"].as_str()) {
        (Algorithm::ES256, _, Some("P-256")) | (Algorithm::ES384, _, Some("P-384")) => {
            DecodingKey::from_ec_components(number("x")?, number("y")?).ok()
        }
        (
            Algorithm::RS256 | Algorithm::RS384 | Algorithm::RS512 | Algorithm::PS256,
            Some("RSA"),
            _,
        ) => DecodingKey::from_rsa_components(number("n")?, number("e")?).ok(),
        _ => None,
    }
}

/// Whether a token has a valid signature, but not the client in `aud`, the only claim that the
/// library checks here.
fn is_about_audience(error: &ErrorKind) -> bool {
    matches!(error, ErrorKind::InvalidAudience | ErrorKind::MissingRequiredClaim(_))
}

impl Expected<'_> {
    fn other_audience(&self) -> String {
        format!("is for another audience than the client {}", self.client)
    }

    /// Checks the claims that the library has left.
    fn fault(&self, claims: &Value) -> Option<String> {
        let Self { issuer, client, nonce, now } = *self;
        let audiences = texts(&claims["aud"]);
        let is_ours = claims.get("azp").map_or(audiences.len() == 1, |party| party == client);
        // A time need not be an integer (RFC 7519, 2).
        let exact = |name: &str| Duration::try_from_secs_f64(claims[name].as_f64()?).ok();
        let time = |name: &str| exact(name).unwrap_or_default().as_secs();
        Some(if claims["iss"] != issuer {
            format!("has the issuer {}, not {issuer}", claims["iss"])
        } else if !is_ours {
            self.other_audience()
        } else if time("exp").saturating_add(SKEW) <= now || time("nbf") > now + SKEW {
            "has expired or is not yet valid: check the clocks of the provider and the cluster"
                .to_owned()
        } else if claims["nonce"] != nonce {
            "has the nonce of another sign-in: start again".to_owned()
        } else if claims["sub"].as_str().is_none_or(|it| it.is_empty() || it.len() > 255) {
            "has no subject of 1 to 255 bytes".to_owned()
        } else {
            return None;
        })
    }
}

/// The texts in a claim that is one text or a list.
pub(super) fn texts(claim: &Value) -> Vec<&str> {
    let all = claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice);
    all.iter().filter_map(Value::as_str).collect()
}
