//! Translates between the records of a zone and messages. `None` means that a value does not fit,
//! or that an answer is malformed.

use hickory_proto::op::{Header, Message, MessageType, OpCode, Query, UpdateMessage as _};
use hickory_proto::rr::rdata::{PTR, TSIG, TXT};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use hickory_proto::serialize::binary::{
    BinDecodable as _, BinDecoder, BinEncodable as _, BinEncoder, NameEncoding,
};
use trilith_types::dns::{Data, Update};

/// The size of a header in bytes.
const HEADER: usize = 12;

/// One message from the server.
#[derive(Debug, Default)]
pub(crate) struct Answer {
    /// The RCODE.
    pub(crate) code: u16,
    /// The records in the answer section.
    pub(crate) records: Vec<(String, Data)>,
    /// The targets of the NS records there.
    pub(crate) servers: Vec<String>,
    /// The number of SOA records there. One begins a transfer, and one ends it.
    pub(crate) borders: usize,
    pub(crate) signature: Option<Signature>,
}

/// The TSIG record of an answer (RFC 8945, 4.2).
#[derive(Debug)]
pub(crate) struct Signature {
    /// The message as it was before this record was added.
    pub(crate) message: Vec<u8>,
    pub(crate) tsig: TSIG,
}

/// Puts the length before some bytes.
pub(crate) fn sized(bytes: &[u8]) -> Option<Vec<u8>> {
    Some([u16::try_from(bytes.len()).ok()?.to_be_bytes().as_slice(), bytes].concat())
}

/// Encodes a request without compression, so that a signature changes none of the bytes before it.
pub(crate) fn encode(request: &Message) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut encoder = BinEncoder::new(&mut bytes);
    encoder.set_name_encoding(NameEncoding::Uncompressed);
    request.emit(&mut encoder).ok()?;
    // The encoder leaves out the records that do not fit.
    let is_whole = !Header::from_bytes(&bytes).ok()?.metadata.truncation;
    is_whole.then_some(bytes)
}

pub(crate) fn name(text: &str) -> Option<Name> {
    Name::from_labels(text.split('.').map(str::as_bytes)).ok()
}

fn record(owner: &str, data: &Data, class: DNSClass, ttl: u32) -> Option<Record> {
    let content = match data {
        Data::Address(address) => RData::from(*address),
        Data::Pointer(target) => RData::PTR(PTR(name(target)?)),
        Data::Text(text) => {
            let mut strings: Vec<&[u8]> = text.as_bytes().chunks(255).collect();
            if strings.is_empty() {
                strings.push(&[]);
            }
            RData::TXT(TXT::try_new(strings.into_iter()).ok()?)
        }
        Data::Redirect(_) => return None,
    };
    let mut record = Record::from_rdata(name(owner)?, ttl, content);
    record.dns_class = class;
    Some(record)
}

pub(crate) fn transfer(id: u16, zone: &str) -> Option<Message> {
    query(id, zone, RecordType::AXFR)
}

/// A query without recursion.
pub(crate) fn query(id: u16, owner: &str, kind: RecordType) -> Option<Message> {
    let mut request = Message::new(id, MessageType::Query, OpCode::Query);
    request.add_query(Query::query(name(owner)?, kind));
    Some(request)
}

/// RFC 2136, 2.4 and 2.5. The class `NONE` marks records that must not exist, or are removed.
pub(crate) fn update(id: u16, zone: &str, update: &Update, ttl: u32) -> Option<Message> {
    let mut request = Message::new(id, MessageType::Query, OpCode::Update);
    request.add_zone(Query::query(name(zone)?, RecordType::SOA));
    for (owner, kind, all) in &update.expected {
        if all.is_empty() {
            let mut absent: Record = Record::update0(name(owner)?, 0, RecordType::from(*kind));
            absent.dns_class = DNSClass::NONE;
            request.add_pre_requisite(absent);
        }
        for data in all {
            request.add_pre_requisite(record(owner, data, DNSClass::IN, 0)?);
        }
    }
    for (owner, data) in &update.remove {
        request.add_update(record(owner, data, DNSClass::NONE, 0)?);
    }
    for (owner, data) in &update.add {
        request.add_update(record(owner, data, DNSClass::IN, ttl)?);
    }
    Some(request)
}

impl Answer {
    /// Decodes only the records that are used. `Message::from_vec` refuses a whole message for one
    /// record that it does not accept, and the zone of a site can contain any record.
    pub(crate) fn parse(message: &[u8]) -> Option<Self> {
        let mut decoder = BinDecoder::new(message);
        let header = Header::read(&mut decoder).ok()?;
        let mut answer = Self { code: header.metadata.response_code.into(), ..Self::default() };
        for _ in 0..header.counts.queries {
            Query::read(&mut decoder).ok()?;
        }
        for _ in 0..header.counts.answers {
            answer.add(&Entry::skip(&mut decoder)?, message)?;
        }
        let mut last = None;
        for _ in 0..header.counts.authorities.checked_add(header.counts.additionals)? {
            last = Some(Entry::skip(&mut decoder)?);
        }
        if let Some(entry) = last.filter(|entry| entry.kind == RecordType::TSIG) {
            answer.signature = Some(Signature::parse(header, &entry, message)?);
        }
        Some(answer)
    }

    fn add(&mut self, entry: &Entry, message: &[u8]) -> Option<()> {
        let data = match entry.kind {
            RecordType::SOA => {
                self.borders += 1;
                return Some(());
            }
            RecordType::CNAME | RecordType::DNAME => Data::Redirect(entry.kind.into()),
            RecordType::A
            | RecordType::AAAA
            | RecordType::NS
            | RecordType::PTR
            | RecordType::TXT => match entry.content(message)? {
                RData::A(address) => Data::Address(address.0.into()),
                RData::AAAA(address) => Data::Address(address.0.into()),
                RData::NS(server) => {
                    self.servers.push(name_text(&server.0));
                    Data::Redirect(entry.kind.into())
                }
                RData::PTR(target) => Data::Pointer(name_text(&target.0)),
                RData::TXT(text) => {
                    Data::Text(String::from_utf8_lossy_owned(text.txt_data.concat()))
                }
                _ => return Some(()),
            },
            _ => return Some(()),
        };
        self.records.push((name_text(&entry.owner), data));
        Some(())
    }
}

impl Signature {
    /// `entry` is the last record of `message`.
    fn parse(mut header: Header, entry: &Entry, message: &[u8]) -> Option<Self> {
        let RData::TSIG(tsig) = entry.content(message)? else { return None };
        header.metadata.id = tsig.oid;
        header.counts.additionals = header.counts.additionals.checked_sub(1)?;
        let mut unsigned = header.to_bytes().ok()?;
        unsigned.extend_from_slice(message.get(HEADER..entry.start)?);
        Some(Self { message: unsigned, tsig })
    }
}

/// A record whose content is not decoded yet.
struct Entry {
    /// Its offset in the message.
    start: usize,
    owner: Name,
    kind: RecordType,
}

impl Entry {
    /// Moves the decoder behind the next record.
    fn skip(decoder: &mut BinDecoder<'_>) -> Option<Self> {
        let start = decoder.index();
        let owner = Name::read(decoder).ok()?;
        let kind = RecordType::read(decoder).ok()?;
        // The class and the TTL.
        decoder.read_slice(6).ok()?;
        let length = decoder.read_u16().ok()?.unverified();
        decoder.read_slice(length.into()).ok()?;
        Some(Self { start, owner, kind })
    }

    fn content(&self, message: &[u8]) -> Option<RData> {
        let mut decoder = BinDecoder::new(message);
        decoder.read_slice(self.start).ok()?;
        Some(<Record>::read(&mut decoder).ok()?.data)
    }
}

/// A name in lower case, without the last dot.
fn name_text(name: &Name) -> String {
    let labels = name.iter().map(|label| label.iter().copied().map(letter).collect::<String>());
    labels.collect::<Vec<_>>().join(".")
}

/// A byte of a label. A dot in a label must not look like the end of it.
fn letter(byte: u8) -> char {
    if byte.is_ascii_graphic() && byte != b'.' { byte.to_ascii_lowercase().into() } else { '?' }
}
