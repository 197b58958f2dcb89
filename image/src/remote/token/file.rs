//! The file with a token: the token in one line, then the certificates of the cluster's authority, with which its holder
//! checks the nodes. Programs that expect only the certificates skip the first line (RFC 7468, 2).

use anyhow::{Result, anyhow};
use pem_rfc7468::LineEnding;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use trilith_cluster::access::tokens::PREFIX;
use trilith_config::secrets::Secret;

/// Returns the token in a file. `None`: it is the file of an operator certificate.
pub(crate) fn token(file: &Secret) -> Option<&str> {
    file.reveal().lines().find(|line| line.starts_with(PREFIX))
}

/// Returns the file for a new token. The certificates of the authority come from the file of its creator.
pub(super) fn with_authority(new: &Secret, creator: &Secret) -> Result<Secret> {
    let mut text = format!("{}\n", new.reveal());
    // The first certificate of an operator is their own.
    let own = usize::from(token(creator).is_none());
    for certificate in CertificateDer::pem_slice_iter(creator.reveal().as_bytes()).skip(own) {
        let pem = pem_rfc7468::encode_string("CERTIFICATE", LineEnding::LF, &certificate?);
        text += &pem.map_err(|error| anyhow!("{error}"))?;
    }
    Ok(Secret::from(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(label: &str, content: &str) -> String {
        pem_rfc7468::encode_string(label, LineEnding::LF, content.as_bytes()).unwrap()
    }

    #[test]
    fn a_token_comes_with_the_authority_and_without_the_creators_certificate() {
        let [own, old, new] = ["own", "old", "new"].map(|text| block("CERTIFICATE", text));
        let operator = Secret::from(block("PRIVATE KEY", "key") + &own + &old + &new);
        assert_eq!(token(&operator), None);
        let first = with_authority(&Secret::from("trl_a_0".to_owned()), &operator).unwrap();
        assert_eq!(first.reveal(), format!("trl_a_0\n{old}{new}"));
        let second = with_authority(&Secret::from("trl_b_1".to_owned()), &first).unwrap();
        assert_eq!(second.reveal(), format!("trl_b_1\n{old}{new}"));
        assert_eq!(token(&second), Some("trl_b_1"));
    }
}
