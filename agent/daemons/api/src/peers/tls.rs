//! Mutual TLS 1.3 with raw public keys (RFC 7250). All coordinators have the same key, which does not depend on the cluster's
//! authority, so new certificates leave a pairing intact. The caller compares the key of the other end before it sends anything.

use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::crypto::aws_lc_rs::sign::any_eddsa_type;
use rustls::crypto::verify_tls13_signature_with_raw_key;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::AlwaysResolvesServerRawPublicKeys;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{
    ClientConfig, CommonState, DigitallySignedStruct, DistinguishedName, Error, ServerConfig,
    SignatureScheme,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use trilith_cluster::replicas::peers::fingerprint;
use trilith_cluster::replicas::protocol::NAME;
use trilith_config::secrets::Secret;

/// The bytes before a private key of Ed25519 in PKCS #8 (RFC 8410, 10.3).
const PKCS8: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// Both ends of connections with the key of this cluster.
pub(crate) struct Ends {
    /// The fingerprint of the public key.
    pub(crate) key: String,
    pub(super) client: TlsConnector,
    pub(super) server: TlsAcceptor,
}

impl Ends {
    /// `secret` is random, so it needs no slow derivation.
    pub(super) fn new(secret: &Secret) -> Option<Self> {
        let private = any_eddsa_type(
            &[PKCS8, digest(&SHA256, secret.reveal().as_bytes()).as_ref()].concat().into(),
        )
        .ok()?;
        let public = private.public_key()?.to_vec();
        let (key, own) =
            (fingerprint(&public), Arc::new(CertifiedKey::new(vec![public.into()], private)));
        let mut client = ClientConfig::builder_with_provider(default_provider().into())
            .with_protocol_versions(&[&TLS13])
            .ok()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyKey))
            .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(
                Arc::clone(&own),
            )));
        let mut server = ServerConfig::builder_with_provider(default_provider().into())
            .with_protocol_versions(&[&TLS13])
            .ok()?
            .with_client_cert_verifier(Arc::new(AnyKey))
            .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(own)));
        (client.alpn_protocols, client.resumption) = (vec![NAME.into()], Resumption::disabled());
        (server.alpn_protocols, server.send_tls13_tickets) = (vec![NAME.into()], 0);
        Some(Self { key, client: Arc::new(client).into(), server: Arc::new(server).into() })
    }
}

/// The fingerprint of the key that the other end has proved to have.
pub(super) fn key_of(connection: &CommonState) -> Option<String> {
    Some(fingerprint(connection.peer_certificates()?.first()?))
}

/// Accepts any public key whose private key has signed the handshake.
#[derive(Debug)]
struct AnyKey;

/// The methods that the verifiers of clients and of servers have in common.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(Error::General("peers use TLS 1.3".into()))
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            key: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let known = default_provider().signature_verification_algorithms;
            verify_tls13_signature_with_raw_key(message, &key.as_ref().into(), signature, &known)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::ED25519]
        }

        fn requires_raw_public_keys(&self) -> bool {
            true
        }
    };
}

impl ServerCertVerifier for AnyKey {
    verify_signatures!();

    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }
}

impl ClientCertVerifier for AnyKey {
    verify_signatures!();

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The key follows from the secret in the same way in each release, because peers store its fingerprint.
    #[tokio::test]
    async fn both_ends_learn_the_key_of_the_other() {
        let [one, other] = ["one", "other"].map(|it| Ends::new(&it.to_owned().into()).unwrap());
        assert_eq!(one.key, "5b30a97b14a044d2e1c2d0e5653347697fa2cd1cc3e6bf924028548254206725");
        let (near, far) = tokio::io::duplex(1 << 16);
        let (near, far) = tokio::try_join!(
            one.client.connect("a".try_into().unwrap(), near),
            other.server.accept(far)
        )
        .unwrap();
        assert_eq!(
            [key_of(near.get_ref().1), key_of(far.get_ref().1)],
            [Some(other.key), Some(one.key)]
        );
    }
}
