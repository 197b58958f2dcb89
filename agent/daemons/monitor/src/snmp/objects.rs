//! Tables of SNMP objects, and the search for an object by its OID.

use std::fmt;

use serde::{Deserialize, Serialize};
use trilith_node::render::snmp::ROOT;

/// The longest text, in bytes.
const TEXT: usize = 255;
/// The longest name in an index, in bytes. An OID has at most 128 numbers.
const NAME: usize = 96;

/// The value of an object.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Value {
    Integer(i32),
    Gauge(u32),
    Text(String),
    /// The value is not known, so the object does not exist.
    Absent,
}

/// The index of a row, and its columns from number 1 on.
pub(super) type Row = (Vec<u32>, Vec<Value>);

/// The OID of each table's entry, with its rows. Both are sorted. Scalars are a row with the index 0.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Objects(Vec<(Vec<u32>, Vec<Row>)>);

impl Objects {
    /// Takes the tables in the order of their numbers below [`ROOT`]. Of rows with the same index, the first stays.
    pub(super) fn new(mut tables: Vec<(Vec<u32>, Vec<Row>)>) -> Self {
        for (entry, rows) in &mut tables {
            *entry = [numbers(ROOT).as_slice(), entry.as_slice()].concat();
            rows.sort_by(|one, other| one.0.cmp(&other.0));
            rows.dedup_by(|one, other| one.0 == other.0);
        }
        Self(tables)
    }

    /// The answer for the object with this OID.
    pub(super) fn get(&self, name: &str) -> Option<String> {
        let asked = numbers(name);
        let (oid, value) = self.first_from(&asked)?;
        (oid == asked).then(|| reply(&oid, value))
    }

    /// The answer for the first object after this OID.
    pub(super) fn after(&self, name: &str) -> Option<String> {
        let mut least = numbers(name);
        least.push(0);
        self.first_from(&least).map(|(oid, value)| reply(&oid, value))
    }

    fn first_from(&self, least: &[u32]) -> Option<(Vec<u32>, &Value)> {
        self.0.iter().find_map(|(entry, rows)| {
            let mut columns = (1_u32..).zip(0..rows.first()?.1.len());
            columns.find_map(|(number, place)| {
                let column = [entry.as_slice(), &[number]].concat();
                let start = match least.strip_prefix(column.as_slice()) {
                    Some(index) => rows.partition_point(|row| row.0.as_slice() < index),
                    None if least < column.as_slice() => 0,
                    None => return None,
                };
                let mut cells =
                    rows[start..].iter().filter_map(|it| Some((&it.0, it.1.get(place)?)));
                let (index, value) = cells.find(|it| !matches!(it.1, Value::Absent))?;
                Some(([column.as_slice(), index.as_slice()].concat(), value))
            })
        })
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Integer(number) => write!(f, "integer\n{number}"),
            Self::Gauge(number) => write!(f, "gauge\n{number}"),
            // In hexadecimal, no text can end its line early.
            Self::Text(text) => {
                f.write_str("octet\n")?;
                text.bytes().try_for_each(|byte| write!(f, "{byte:02x} "))
            }
            Self::Absent => Ok(()),
        }
    }
}

fn reply(oid: &[u32], value: &Value) -> String {
    let parts: Vec<String> = oid.iter().map(u32::to_string).collect();
    format!(".{}\n{value}\n", parts.join("."))
}

/// Reads an OID. snmpd writes numbers from 2^31 on with a minus sign; no object has one.
fn numbers(name: &str) -> Vec<u32> {
    name.split('.').filter(|it| !it.is_empty()).map(|it| it.parse().unwrap_or(u32::MAX)).collect()
}

/// A name as an index (RFC 2578, 7.7). The end of a long name is replaced by its hash (FNV-1a).
pub(super) fn index(name: &str) -> Vec<u32> {
    let mut bytes = name.as_bytes().to_vec();
    if bytes.len() > NAME {
        let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
        bytes.truncate(NAME - 8);
        bytes.extend(format!("{:08x}", name.bytes().fold(0x811c_9dc5, step)).into_bytes());
    }
    let length = u32::try_from(bytes.len()).unwrap_or_default();
    std::iter::once(length).chain(bytes.into_iter().map(u32::from)).collect()
}

/// A text, shortened to the limit of the MIB.
pub(super) fn text(whole: &str) -> Value {
    Value::Text(whole[..whole.floor_char_boundary(TEXT)].to_owned())
}

/// `yes(1)` or `no(2)`.
pub(super) fn truth(holds: bool) -> Value {
    Value::Integer(if holds { 1 } else { 2 })
}

/// A whole number, which stops at the limit of a gauge.
pub(super) fn count(number: Option<impl TryInto<u32>>) -> Value {
    number.map_or(Value::Absent, |it| Value::Gauge(it.try_into().unwrap_or(u32::MAX)))
}

/// A measured value, in multiples of `unit`.
pub(super) fn amount(value: Option<f64>, unit: f64) -> Value {
    count(value.map(|it| rounded(it / unit).max(0)))
}

/// The nearest whole number.
#[expect(
    clippy::cast_possible_truncation,
    reason = "the conversion stops at the limits of the type"
)]
pub(super) fn rounded(value: f64) -> i32 {
    value.round() as i32
}
