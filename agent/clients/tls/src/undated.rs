//! Checks the authority, the name and the key of a certificate, but not its dates.

use std::sync::Arc;

use rustls::CertificateError::{ExpiredContext, NotValidYetContext};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DistinguishedName, Error};

use crate::signatures::verify_signatures;

/// A verifier that ignores dates.
#[derive(Debug)]
pub(crate) struct Undated<V: ?Sized>(pub(crate) Arc<V>);

/// Repeats the whole check at a time at which the certificate is valid. An error about dates hides all others.
fn at_any_time<T>(now: UnixTime, check: impl Fn(UnixTime) -> Result<T, Error>) -> Result<T, Error> {
    match check(now) {
        Err(Error::InvalidCertificate(
            ExpiredContext { not_after: valid, .. } | NotValidYetContext { not_before: valid, .. },
        )) => check(valid),
        other => other,
    }
}

impl ServerCertVerifier for Undated<WebPkiServerVerifier> {
    fn verify_server_cert(
        &self,
        cert: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        at_any_time(now, |time| self.0.verify_server_cert(cert, chain, name, ocsp, time))
    }

    verify_signatures!();
}

impl ClientCertVerifier for Undated<dyn ClientCertVerifier> {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        cert: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        at_any_time(now, |time| self.0.verify_client_cert(cert, chain, time))
    }

    verify_signatures!();
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};
    use rustls::RootCertStore;
    use rustls::server::WebPkiClientVerifier;

    use super::*;

    /// A certificate that is its own authority.
    fn certificate(year: i32) -> CertificateDer<'static> {
        let mut params = CertificateParams::new(["n1".to_owned()]).unwrap();
        params.not_before = date_time_ymd(year, 1, 1);
        params.not_after = date_time_ymd(year, 2, 1);
        params
            .self_signed(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
            .unwrap()
            .der()
            .clone()
    }

    #[test]
    fn dates_are_ignored_but_not_the_authority_or_the_name() {
        for year in [2001, 2201] {
            let (own, other, now) = (certificate(year), certificate(year), UnixTime::now());
            let mut roots = RootCertStore::empty();
            roots.add(own.clone()).unwrap();
            let (roots, ring) = (Arc::new(roots), Arc::new(default_provider()));
            let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), ring.clone());
            let clients = Undated(clients.build().unwrap());
            assert!(clients.0.verify_client_cert(&own, &[], now).is_err());
            assert!(clients.verify_client_cert(&own, &[], now).is_ok());
            assert!(clients.verify_client_cert(&other, &[], now).is_err());
            let servers = WebPkiServerVerifier::builder_with_provider(roots, ring);
            let servers = Undated(servers.build().unwrap());
            let accepts = |cert, name: &str| {
                servers.verify_server_cert(cert, &[], &name.try_into().unwrap(), &[], now).is_ok()
            };
            assert!(accepts(&own, "n1") && !accepts(&own, "n2") && !accepts(&other, "n1"));
        }
    }
}
