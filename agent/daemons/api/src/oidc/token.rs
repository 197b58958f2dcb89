//! Verifies ID tokens: the signature (RFC 7515), and the claims (OIDC Core 1.0, 3.1.3.7).

use std::time::Duration;

use aws_lc_rs::signature::{self, RsaParameters, RsaPublicKeyComponents};
use aws_lc_rs::signature::{UnparsedPublicKey, VerificationAlgorithm};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;

/// The seconds by which the clocks of the provider and of this node may differ.
const SKEW: u64 = 60;

/// The values that a token must have.
pub(super) struct Expected<'a> {
    pub(super) issuer: &'a str,
    pub(super) client: &'a str,
    pub(super) nonce: &'a str,
    /// Seconds since 1970-01-01 UTC.
    pub(super) now: u64,
}

/// An algorithm with a public key (RFC 7518, 3.1).
enum Algorithm {
    Rsa(&'static RsaParameters),
    /// With the name of the curve.
    Curve(&'static str, &'static dyn VerificationAlgorithm),
}

impl Algorithm {
    fn named(name: &str) -> Option<Self> {
        Some(match name {
            "RS256" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA256),
            "ES256" => Self::Curve("P-256", &signature::ECDSA_P256_SHA256_FIXED),
            "ES384" => Self::Curve("P-384", &signature::ECDSA_P384_SHA384_FIXED),
            _ => return None,
        })
    }

    /// Whether a key (RFC 7517) has signed the message.
    fn verifies(&self, key: &Value, message: &[u8], proof: &[u8]) -> bool {
        let number = |name: &str| key[name].as_str().and_then(decode).unwrap_or_default();
        match *self {
            Self::Rsa(parameters) => {
                let public = RsaPublicKeyComponents { n: number("n"), e: number("e") };
                key["kty"] == "RSA" && public.verify(parameters, message, proof).is_ok()
            }
            Self::Curve(curve, algorithm) => {
                // An uncompressed point (SEC 1, 2.3.3).
                let point = [vec![4], number("x"), number("y")].concat();
                let public = UnparsedPublicKey::new(algorithm, point);
                key["crv"] == curve && public.verify(message, proof).is_ok()
            }
        }
    }
}

/// Returns the claims of a valid token. An error continues the words "the ID token".
pub(super) fn verify(
    token: &str,
    keys: &[Value],
    expected: &Expected<'_>,
) -> Result<Value, String> {
    let malformed = "is no signed JWT: switch its encryption off at the provider";
    let json = |part: &str| serde_json::from_slice::<Value>(&decode(part)?).ok();
    let (message, proof) = token.rsplit_once('.').ok_or(malformed)?;
    let (header, claims) = message.split_once('.').ok_or(malformed)?;
    let (Some(header), Some(claims), Some(proof)) = (json(header), json(claims), decode(proof))
    else {
        return Err(malformed.to_owned());
    };
    let name = &header["alg"];
    let algorithm = name.as_str().and_then(Algorithm::named).ok_or_else(|| {
        format!("has the algorithm {name}: let the provider sign with RS256 or ES256")
    })?;
    if let Some(extensions) = header.get("crit") {
        return Err(format!("needs the extensions {extensions}: switch them off at the provider"));
    }
    let has_signed = |key: &Value| {
        key.get("use").is_none_or(|it| it == "sig")
            && key.get("alg").is_none_or(|it| it == name)
            && algorithm.verifies(key, message.as_bytes(), &proof)
    };
    if !keys.iter().any(has_signed) {
        return Err("has no signature by a key that the provider publishes".to_owned());
    }
    expected.fault(&claims).map_or(Ok(claims), Err)
}

impl Expected<'_> {
    fn fault(&self, claims: &Value) -> Option<String> {
        let Self { issuer, client, nonce, now } = *self;
        let audiences = texts(&claims["aud"]);
        let is_ours = claims.get("azp").map_or(audiences.len() == 1, |party| party == client);
        // A time need not be an integer (RFC 7519, 2).
        let exact = |name: &str| Duration::try_from_secs_f64(claims[name].as_f64()?).ok();
        let time = |name: &str| exact(name).unwrap_or_default().as_secs();
        Some(if claims["iss"] != issuer {
            format!("has the issuer {}, not {issuer}", claims["iss"])
        } else if !is_ours || !audiences.contains(&client) {
            format!("is for another audience than the client {client}")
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

fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}
