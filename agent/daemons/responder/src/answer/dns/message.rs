//! DNS messages (RFC 1035, RFC 6891). Only the header, the question and the EDNS record are parsed, so that queries and answers
//! of any record type can be forwarded unchanged.

use super::{INTERNET, Record};
use crate::answer::length_field;

const HEADER: usize = 12;
/// Flags in the header.
const RESPONSE: u16 = 0x8000;
const OPCODE: u16 = 0x7800;
const AUTHORITATIVE: u16 = 0x0400;
const TRUNCATED: u16 = 0x0200;
const RECURSION_DESIRED: u16 = 0x0100;
const RECURSION_AVAILABLE: u16 = 0x0080;
const CHECKING_DISABLED: u16 = 0x0010;
const CODE: u16 = 0x000f;

/// The type of the EDNS record, and its flag that requests DNSSEC records.
const OPT: u16 = 41;
const DNSSEC_OK: u16 = 0x8000;
/// The largest answer by UDP without EDNS.
const PLAIN_SIZE: u16 = 512;
/// The largest answer by UDP with EDNS. It fits in the smallest MTU of IPv6.
const EDNS_SIZE: u16 = 1232;
/// How long a VM may cache a record, in seconds.
const TTL: u32 = 30;
/// A compression pointer to the name in the question.
const QUESTION_NAME: u16 = 0xc00c;

/// The protocol by which a query arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Transport {
    Udp,
    Tcp,
}

/// Response codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Code {
    NoError = 0,
    FormatError = 1,
    ServerFailure = 2,
    NoSuchName = 3,
    NotImplemented = 4,
    Refused = 5,
    BadVersion = 16,
}

/// A standard query with one question.
#[derive(Debug)]
pub(crate) struct Query {
    /// The whole message.
    pub(crate) message: Vec<u8>,
    pub(crate) transport: Transport,
    /// The name in lower case, without a final dot. Bytes that cannot be part of a host name are replaced by `?`.
    pub(super) name: String,
    pub(super) kind: u16,
    pub(super) class: u16,
    id: u16,
    flags: u16,
    /// The offset of the end of the question in the message.
    end: usize,
    edns: Option<Edns>,
}

#[derive(Debug, Clone, Copy)]
struct Edns {
    size: u16,
    version: u8,
    flags: u16,
}

/// The unread part of a message.
struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn numbers<const N: usize>(&mut self) -> Option<[u16; N]> {
        let (pairs, _) = self.0.split_off(..2 * N)?.as_chunks();
        Some(pairs.first_chunk()?.map(u16::from_be_bytes))
    }

    /// Reads a name without compression. The first name of a message has nothing to point to.
    fn name(&mut self) -> Option<String> {
        let mut name = String::new();
        loop {
            let length = usize::from(*self.0.split_off_first()?);
            if length == 0 {
                name.pop();
                return Some(name);
            }
            if length > 63 || name.len() + length > 253 {
                return None;
            }
            let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
            let letter = |byte: &u8| if is_plain(*byte) { byte.to_ascii_lowercase() } else { b'?' };
            name.extend(self.0.split_off(..length)?.iter().map(letter).map(char::from));
            name.push('.');
        }
    }

    /// Reads the next record if it is the EDNS record.
    fn edns(&mut self) -> Option<Edns> {
        self.name().filter(String::is_empty)?;
        let [kind, size, code_and_version, flags, _length] = self.numbers()?;
        (kind == OPT).then_some(Edns { size, version: code_and_version.to_be_bytes()[1], flags })
    }
}

impl Query {
    /// Parses a query. The error contains the answer, if the message gets one.
    pub(super) fn parse(message: &[u8], transport: Transport) -> Result<Self, Option<Vec<u8>>> {
        let mut reader = Reader(message);
        let [id, flags, questions, answers, authorities, more] = reader.numbers().ok_or(None)?;
        let error = |code| Some(bytes(&[id, reply_flags(flags, code), 0, 0, 0, 0]));
        if flags & RESPONSE != 0 {
            return Err(None);
        }
        if flags & OPCODE != 0 {
            return Err(error(Code::NotImplemented));
        }
        let (1, Some(name), Some([kind, class])) = (questions, reader.name(), reader.numbers())
        else {
            return Err(error(Code::FormatError));
        };
        let end = message.len() - reader.0.len();
        let edns = reader.edns().filter(|_| answers == 0 && authorities == 0 && more > 0);
        let message = message.to_vec();
        let query = Self { message, transport, name, kind, class, id, flags, end, edns };
        if edns.is_some_and(|edns| edns.version != 0) {
            return Err(Some(query.reply(Code::BadVersion, &[])));
        }
        Ok(query)
    }

    /// The size of the largest answer that the client can receive.
    pub(crate) fn limit(&self) -> usize {
        usize::from(match self.transport {
            Transport::Udp => self.edns.map_or(0, |edns| edns.size).clamp(PLAIN_SIZE, EDNS_SIZE),
            Transport::Tcp => u16::MAX,
        })
    }

    /// An answer of this server.
    pub(crate) fn reply(&self, code: Code, records: &[Record]) -> Vec<u8> {
        let is_own = matches!(code, Code::NoError | Code::NoSuchName);
        let flags = if is_own { AUTHORITATIVE } else { 0 };
        let whole = self.emit(flags, code, records);
        if whole.len() <= self.limit() { whole } else { self.emit(flags | TRUNCATED, code, &[]) }
    }

    /// Whether a message from a resolver answers this query. An error may come without the question.
    pub(crate) fn is_answered_by(&self, message: &[u8]) -> bool {
        let Some([id, flags, questions]) = Reader(message).numbers() else { return false };
        let question = message.get(HEADER..self.end);
        let is_same = question.is_some_and(|it| it.eq_ignore_ascii_case(self.question()));
        id == self.id && flags & RESPONSE != 0 && (is_same || questions == 0)
    }

    /// The answer for the client from that of a resolver; `None` if the resolver refuses the query.
    pub(crate) fn relay(&self, message: Vec<u8>) -> Option<Vec<u8>> {
        let [_id, flags] = Reader(&message).numbers()?;
        let fits = message.len() <= self.limit();
        let answer = if fits { message } else { self.emit(TRUNCATED, Code::NoError, &[]) };
        (flags & CODE != Code::Refused as u16).then_some(answer)
    }

    fn question(&self) -> &[u8] {
        &self.message[HEADER..self.end]
    }

    fn emit(&self, flags: u16, code: Code, records: &[Record]) -> Vec<u8> {
        let count = u16::try_from(records.len()).unwrap_or(u16::MAX);
        let flags = flags | reply_flags(self.flags, code);
        let mut message = bytes(&[self.id, flags, 1, count, 0, self.edns.is_some().into()]);
        message.extend(self.question());
        for (kind, data) in records {
            message.extend(bytes(&[QUESTION_NAME, *kind, INTERNET]));
            message.extend([&TTL.to_be_bytes()[..], &length_field(data.len()), data].concat());
        }
        if let Some(edns) = self.edns {
            // The record has the root as its name, and contains the upper bits of the response code.
            message.push(0);
            let upper = (code as u16 >> 4) << 8;
            message.extend(bytes(&[OPT, EDNS_SIZE, upper, edns.flags & DNSSEC_OK, 0]));
        }
        message
    }
}

/// Whether an answer has the code SERVFAIL.
pub(crate) fn is_failure(answer: &[u8]) -> bool {
    Reader(answer)
        .numbers::<2>()
        .is_some_and(|[_, flags]| flags & CODE == Code::ServerFailure as u16)
}

fn reply_flags(query: u16, code: Code) -> u16 {
    let copied = query & (OPCODE | RECURSION_DESIRED | CHECKING_DISABLED);
    RESPONSE | RECURSION_AVAILABLE | copied | (code as u16 & CODE)
}

fn bytes(numbers: &[u16]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_be_bytes()).collect()
}

/// A name in the wire format; `None` if it is too long or has an empty label.
pub(crate) fn encode(name: &str) -> Option<Vec<u8>> {
    let mut encoded = Vec::new();
    for label in name.split('.') {
        encoded.push(u8::try_from(label.len()).ok().filter(|length| (1..=63).contains(length))?);
        encoded.extend(label.bytes());
    }
    encoded.push(0);
    (encoded.len() <= 255).then_some(encoded)
}
