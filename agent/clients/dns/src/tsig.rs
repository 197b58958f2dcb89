//! Signs a request and verifies its answers (RFC 8945).

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use trilith_core::config::cluster_file::dns::TsigAlgorithm;

use crate::wire::{ANY, Answer, Signature, TSIG, name, sized, words};
use crate::{Client, DnsError};

/// The seconds by which the clocks may differ.
const FUDGE: u64 = 300;
/// The most messages of a transfer between two signed ones (5.3.1).
const MOST_UNSIGNED: usize = 99;
const BADTIME: u16 = 18;

/// The state of one exchange.
pub(crate) struct Signer {
    key: hmac::Key,
    /// The encoded name of the key.
    name: Vec<u8>,
    /// The encoded name of the algorithm.
    algorithm: Vec<u8>,
    /// The last MAC and the messages after it, which the next MAC covers.
    covered: Vec<u8>,
    /// The number of these messages; `None`: no answer has been verified yet.
    unsigned: Option<usize>,
}

impl Signer {
    pub(crate) fn new(Client { server, secret }: &Client) -> Result<Self, DnsError> {
        let bytes = BASE64_STANDARD.decode(secret.reveal().trim());
        let bytes = bytes.map_err(|_| DnsError::Secret(server.secret.clone()))?;
        let algorithm = match server.algorithm {
            TsigAlgorithm::Sha256 => hmac::HMAC_SHA256,
            TsigAlgorithm::Sha384 => hmac::HMAC_SHA384,
            TsigAlgorithm::Sha512 => hmac::HMAC_SHA512,
        };
        Ok(Self {
            key: hmac::Key::new(algorithm, &bytes),
            name: name(server.key.as_str()).ok_or(DnsError::Request)?,
            algorithm: name(server.algorithm.name()).ok_or(DnsError::Request)?,
            covered: Vec::new(),
            unsigned: None,
        })
    }

    /// Appends the signature to a request without additional records. `now` is in seconds since 1970.
    pub(crate) fn sign(&mut self, mut request: Vec<u8>, now: u64) -> Option<Vec<u8>> {
        let timers = (now << 16) | FUDGE;
        let mac = hmac::sign(&self.key, &[request.clone(), self.variables(timers)].concat());
        self.covered = sized(mac.as_ref())?;
        let (timers, id) = (timers.to_be_bytes().to_vec(), request.get(..2)?.to_vec());
        let content = [self.algorithm.clone(), timers, self.covered.clone(), id, words(&[0, 0])];
        // The number of additional records.
        *request.get_mut(11)? = 1;
        Some(
            [request, self.name.clone(), words(&[TSIG, ANY, 0, 0]), sized(&content.concat())?]
                .concat(),
        )
    }

    /// Parses the next message. Its records can be trusted only after [`Self::finish`]. Errors are not verified, because a
    /// server cannot sign all of them.
    pub(crate) fn read(&mut self, message: &[u8], now: u64) -> Result<Answer, DnsError> {
        let answer = Answer::parse(message).ok_or(DnsError::Malformed)?;
        match (answer.signature.as_ref().map_or(0, |it| it.error), answer.code) {
            (0, 0) => {}
            (0, 5 | 9) => return Err(DnsError::Refused),
            (0, 7 | 8) => return Err(DnsError::Changed),
            (0, code) => return Err(DnsError::Failed(code)),
            (BADTIME, _) => return Err(DnsError::Time),
            _ => return Err(DnsError::Key),
        }
        match (&answer.signature, self.unsigned) {
            (Some(signature), _) => self.verify(signature, now)?,
            (None, Some(count)) if count < MOST_UNSIGNED => {
                self.covered.extend_from_slice(message);
                self.unsigned = Some(count + 1);
            }
            (None, _) => return Err(DnsError::Unverified),
        }
        Ok(answer)
    }

    /// Fails unless the last message was signed.
    pub(crate) fn finish(&self) -> Result<(), DnsError> {
        if self.unsigned == Some(0) { Ok(()) } else { Err(DnsError::Unverified) }
    }

    fn verify(&mut self, signature: &Signature, now: u64) -> Result<(), DnsError> {
        let Signature { message, timers, mac, .. } = signature;
        let all = [self.covered.clone(), message.clone(), self.variables(*timers)].concat();
        hmac::verify(&self.key, &all, mac).map_err(|_| DnsError::Unverified)?;
        if now.abs_diff(*timers >> 16) > FUDGE {
            return Err(DnsError::Time);
        }
        self.covered = sized(mac).ok_or(DnsError::Malformed)?;
        self.unsigned = Some(0);
        Ok(())
    }

    /// The fields of the TSIG record that a MAC covers (4.3.3). After the first answer, these are only the timers.
    fn variables(&self, timers: u64) -> Vec<u8> {
        let timers = timers.to_be_bytes().to_vec();
        if self.unsigned.is_some() {
            return timers;
        }
        [self.name.clone(), words(&[ANY, 0, 0]), self.algorithm.clone(), timers, words(&[0, 0])]
            .concat()
    }
}
