//! Signs a request and verifies its answers (RFC 8945).
//!
//! Hickory's `TSigVerifier` is not used, because it refuses the unsigned messages that a server may
//! send in the middle of a transfer.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hickory_proto::op::Message;
use hickory_proto::rr::TSigner;
use hickory_proto::rr::rdata::tsig::{self, TSIG, TsigError, make_tsig_record};
use hickory_proto::serialize::binary::BinEncoder;
use trilith_config::cluster_file::dns::TsigAlgorithm;

use crate::wire::{Answer, Signature, encode, name, sized};
use crate::{Client, DnsError};

/// The seconds by which the clocks may differ.
const FUDGE: u16 = 300;
/// The most messages of a transfer between two signed ones (5.3.1).
const MOST_UNSIGNED: usize = 99;

/// The state of one exchange.
pub(crate) struct Signer {
    key: TSigner,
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
            TsigAlgorithm::Sha256 => tsig::TsigAlgorithm::HmacSha256,
            TsigAlgorithm::Sha384 => tsig::TsigAlgorithm::HmacSha384,
            TsigAlgorithm::Sha512 => tsig::TsigAlgorithm::HmacSha512,
        };
        let key_name = name(server.key.as_str()).ok_or(DnsError::Request)?;
        let key = TSigner::new(bytes, algorithm, key_name, FUDGE).map_err(|_| DnsError::Request)?;
        Ok(Self { key, covered: Vec::new(), unsigned: None })
    }

    /// Signs and encodes a request. `now` is in seconds since 1970.
    pub(crate) fn sign(&mut self, mut request: Message, now: u64) -> Option<Vec<u8>> {
        let algorithm = self.key.algorithm().clone();
        let id = request.metadata.id;
        let tsig = TSIG::new(algorithm, now, FUDGE, Vec::new(), id, None, Vec::new());
        let mac = self.key.sign(&[encode(&request)?, self.variables(&tsig)?].concat()).ok()?;
        self.covered = sized(&mac)?;
        let record = make_tsig_record(self.key.signer_name().clone(), tsig.set_mac(mac));
        request.set_signature(Box::new(record));
        encode(&request)
    }

    /// Parses the next message. Its records can be trusted only after [`Self::finish`]. Errors are
    /// not verified, because a server cannot sign all of them.
    pub(crate) fn read(&mut self, message: &[u8], now: u64) -> Result<Answer, DnsError> {
        let answer = Answer::parse(message).ok_or(DnsError::Malformed)?;
        match (answer.signature.as_ref().and_then(|it| it.tsig.error), answer.code) {
            (None, 0) => {}
            (None, 5 | 9) => return Err(DnsError::Refused),
            (None, 7 | 8) => return Err(DnsError::Changed),
            (None, code) => return Err(DnsError::Failed(code)),
            (Some(TsigError::BadTime), _) => return Err(DnsError::Time),
            (Some(_), _) => return Err(DnsError::Key),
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
        let Signature { message, tsig } = signature;
        let variables = self.variables(tsig).ok_or(DnsError::Malformed)?;
        let all = [self.covered.as_slice(), message.as_slice(), variables.as_slice()].concat();
        self.key.verify(&all, &tsig.mac).map_err(|_| DnsError::Unverified)?;
        if now.abs_diff(tsig.time) > u64::from(FUDGE) {
            return Err(DnsError::Time);
        }
        self.covered = sized(&tsig.mac).ok_or(DnsError::Malformed)?;
        self.unsigned = Some(0);
        Ok(())
    }

    /// The fields of the TSIG record that a MAC covers (4.3.3). After the first answer, these are
    /// only the time in 48 bits and its tolerance in 16.
    fn variables(&self, tsig: &TSIG) -> Option<Vec<u8>> {
        if self.unsigned.is_some() {
            return Some(((tsig.time << 16) | u64::from(tsig.fudge)).to_be_bytes().to_vec());
        }
        let mut bytes = Vec::new();
        tsig.emit_tsig_for_mac(&mut BinEncoder::new(&mut bytes), self.key.signer_name()).ok()?;
        Some(bytes)
    }
}
