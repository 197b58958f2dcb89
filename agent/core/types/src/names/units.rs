//! Numbers with units.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{BadValue, QUOTED};

/// A whole number from 1 to 65535.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(try_from = "u16", into = "u16")]
#[schemars(extend("type" = ["integer", "string"], "pattern" = QUOTED, "minimum" = 1))]
pub struct Count(u16);

impl Count {
    /// The number 1.
    pub const ONE: Self = Self(1);

    /// The number.
    pub const fn get(self) -> u16 {
        self.0
    }
}

impl TryFrom<u16> for Count {
    type Error = BadValue;

    fn try_from(number: u16) -> Result<Self, BadValue> {
        if number == 0 {
            return Err(BadValue("a whole number from 1 to 65535 is expected here".to_owned()));
        }
        Ok(Self(number))
    }
}

impl From<Count> for u16 {
    fn from(count: Count) -> Self {
        count.0
    }
}

impl fmt::Display for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Splits `1.92 TB` into the number and the unit.
fn split_unit(text: &str) -> Option<(&str, &str)> {
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.')?;
    let (number, unit) = text.split_at(end);
    Some((number, unit.trim_start_matches(' ')))
}

/// Multiplies a decimal number with its unit, and rounds down. `None`: it is no number, or its
/// value is too large or not clear.
fn multiply(number: &str, unit: u64) -> Option<u64> {
    let (whole, decimals) = number.split_once('.').unwrap_or((number, ""));
    let complete = !whole.is_empty() && decimals.is_empty() != number.contains('.');
    // In many countries, 1.920 is 1920.
    let is_clear = decimals.len() != 3 || whole == "0";
    let digits: u64 = [whole, decimals].concat().parse().ok().filter(|_| complete && is_clear)?;
    let divisor = 10_u128.checked_pow(u32::try_from(decimals.len()).ok()?)?;
    let value = u64::try_from(u128::from(digits) * u128::from(unit) / divisor).ok()?;
    (value > 0 || digits == 0).then_some(value)
}

/// Writes a number with the largest unit that divides it without a remainder.
fn write_units(f: &mut fmt::Formatter<'_>, n: u64, units: &[(&str, u64)]) -> fmt::Result {
    let fits = units.iter().rev().find(|(_, size)| n > 0 && n.is_multiple_of(*size));
    let (unit, size) = fits.or(units.first()).copied().unwrap_or(("", 1));
    write!(f, "{}{unit}", n / size)
}

/// The name of [`Quantity`] in serde, by which the parser of the cluster file recognises a number with a unit.
pub const QUANTITY: &str = "Quantity";

/// The text of a number with a unit.
#[derive(Deserialize, JsonSchema)]
#[schemars(inline)]
struct Quantity(String);

/// A length of time: a number and one of ms, s, m, h, d, such as `30s`. At most 365 days.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(try_from = "Quantity", into = "String")]
#[schemars(extend("pattern" = r"^[0-9]+(\.[0-9]+)? *([smhd]|[A-Za-z]{2,7})$"))]
pub struct Period(#[schemars(with = "String")] Duration);

const PERIOD_UNITS: [(&str, u64); 5] =
    [("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];

/// The milliseconds of a unit, which may also be written out: `min`, `minutes`.
fn period_unit(unit: &str) -> Option<u64> {
    let short = match unit {
        "sec" | "second" | "seconds" => "s",
        "min" | "minute" | "minutes" => "m",
        "hour" | "hours" => "h",
        "day" | "days" => "d",
        short => short,
    };
    PERIOD_UNITS.iter().find(|(name, _)| *name == short).map(|(_, millis)| *millis)
}

impl Period {
    /// A period of `n` seconds.
    pub const fn seconds(n: u32) -> Self {
        Self(Duration::from_secs(n as u64))
    }

    /// A period of `n` milliseconds.
    pub const fn millis(n: u32) -> Self {
        Self(Duration::from_millis(n as u64))
    }

    /// The period as the standard library's type.
    pub const fn as_duration(self) -> Duration {
        self.0
    }
}

impl TryFrom<Quantity> for Period {
    type Error = BadValue;

    fn try_from(Quantity(text): Quantity) -> Result<Self, BadValue> {
        let rule = "a period is a number with a unit (ms, s, m, h, d), at most 365d, such as 30s";
        let millis =
            split_unit(&text).and_then(|(number, unit)| multiply(number, period_unit(unit)?));
        match millis {
            Some(millis) if millis <= 365 * 86_400_000 => Ok(Self(Duration::from_millis(millis))),
            _ => Err(BadValue(rule.to_owned())),
        }
    }
}

impl From<Period> for String {
    fn from(period: Period) -> Self {
        period.to_string()
    }
}

impl fmt::Display for Period {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let millis = u64::try_from(self.0.as_millis()).unwrap_or(u64::MAX);
        write_units(f, millis, &PERIOD_UNITS)
    }
}

/// A number of bytes: a number and one of B, kB, MB, GB, TB (powers of 1000) or KiB, MiB, GiB, TiB
/// (powers of 1024), such as `8GiB`.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(try_from = "Quantity", into = "String")]
#[schemars(extend("pattern" = r"^[0-9]+(\.[0-9]+)? *([KMGTkmgt]([Ii][Bb]?|[Bb])|[Bb])$"))]
pub struct ByteSize(#[schemars(with = "String")] u64);

const SIZE_UNITS: [(&str, u64); 9] = [
    ("B", 1),
    ("kB", 1000),
    ("KiB", 1 << 10),
    ("MB", 1_000_000),
    ("MiB", 1 << 20),
    ("GB", 1_000_000_000),
    ("GiB", 1 << 30),
    ("TB", 1_000_000_000_000),
    ("TiB", 1 << 40),
];

impl ByteSize {
    /// A size of `n` MiB.
    pub const fn mib(n: u32) -> Self {
        Self((n as u64) << 20)
    }

    /// A size of `bytes` bytes.
    pub const fn of(bytes: u64) -> Self {
        Self(bytes)
    }

    /// The number of bytes.
    pub const fn bytes(self) -> u64 {
        self.0
    }
}

impl TryFrom<Quantity> for ByteSize {
    type Error = BadValue;

    fn try_from(Quantity(text): Quantity) -> Result<Self, BadValue> {
        let rule =
            "a size is a number with a unit (B, kB, MB, GB, TB, KiB, MiB, GiB, TiB), such as 8GiB";
        split_unit(&text)
            .and_then(|(number, unit)| multiply(number, size_unit(unit)?))
            .map(Self)
            .ok_or_else(|| BadValue(rule.to_owned()).instead(clear_size(&text)))
    }
}

/// The bytes of a unit, in upper or lower case. `GiB` may also be written `Gi`.
fn size_unit(unit: &str) -> Option<u64> {
    let full = if unit.ends_with(['i', 'I']) { format!("{unit}B") } else { unit.to_owned() };
    SIZE_UNITS.iter().find(|(name, _)| name.eq_ignore_ascii_case(&full)).map(|(_, bytes)| *bytes)
}

/// The clear ways to write a size that can mean two things: `8G`, `1.920GB`, or one with a decimal
/// comma.
fn clear_size(text: &str) -> Option<String> {
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.' && c != ',')?;
    let (number, unit) = (text[..end].replace(',', "."), text[end..].trim_start());
    let letter = unit.to_ascii_uppercase();
    if matches!(letter.as_str(), "K" | "M" | "G" | "T") {
        return Some(format!("{number}{letter}iB or {number}{letter}B"));
    }
    size_unit(unit)?;
    let (_, decimals) = number.split_once('.')?;
    let whole = number.replace('.', "");
    let decimal = number.trim_end_matches('0').trim_end_matches('.');
    Some(match decimals.len() {
        3 => format!("{whole}{unit} or {decimal}{unit}"),
        _ if decimals.contains('.') => format!("{whole}{unit}"),
        _ => format!("{decimal}{unit}"),
    })
}

/// The size of a disk as on its label, such as `1.92TB` or `900 GB`. A letter alone is a power of
/// 1000: `900G` is 900GB. Sizes of memory must have a full unit, because there it is usually a
/// power of 1024.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(try_from = "Quantity")]
#[schemars(extend("pattern" = r"^[0-9]+(\.[0-9]+)? *([KMGTkmgt]([Ii][Bb]?|[Bb])?|[Bb])$"))]
pub struct DiskSize(#[schemars(with = "String")] ByteSize);

impl TryFrom<Quantity> for DiskSize {
    type Error = BadValue;

    fn try_from(Quantity(mut text): Quantity) -> Result<Self, BadValue> {
        if text.ends_with(['K', 'M', 'G', 'T', 'k', 'm', 'g', 't']) {
            text.push('B');
        }
        ByteSize::try_from(Quantity(text)).map(Self)
    }
}

impl From<DiskSize> for ByteSize {
    fn from(DiskSize(size): DiskSize) -> Self {
        size
    }
}

impl From<ByteSize> for String {
    fn from(size: ByteSize) -> Self {
        size.to_string()
    }
}

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_units(f, self.0, &SIZE_UNITS)
    }
}

/// A time of day in UTC, such as `02:30`.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(try_from = "String", into = "String")]
#[schemars(extend("pattern" = "^([01]?[0-9]|2[0-3]):[0-5][0-9]$"))]
pub struct TimeOfDay(#[schemars(with = "String")] u16);

impl TimeOfDay {
    /// Minutes since midnight UTC, 0 to 1439.
    pub const fn minutes(self) -> u16 {
        self.0
    }
}

impl TryFrom<String> for TimeOfDay {
    type Error = BadValue;

    fn try_from(text: String) -> Result<Self, BadValue> {
        let number = |part: &str, digits: RangeInclusive<usize>| {
            let valid = digits.contains(&part.len()) && part.bytes().all(|c| c.is_ascii_digit());
            part.parse::<u16>().ok().filter(|_| valid)
        };
        let parts = text.split_once(':');
        let parts = parts.and_then(|(h, m)| Some((number(h, 1..=2)?, number(m, 2..=2)?)));
        match parts {
            Some((hours @ 0..=23, minutes @ 0..=59)) => Ok(Self(hours * 60 + minutes)),
            _ => Err(BadValue("a time of day is \"HH:MM\" in UTC, such as \"02:30\"".to_owned())),
        }
    }
}

impl From<TimeOfDay> for String {
    fn from(time: TimeOfDay) -> Self {
        time.to_string()
    }
}

impl fmt::Display for TimeOfDay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:02}:{:02}", self.0 / 60, self.0 % 60)
    }
}

/// A number of bytes as text, in GiB or MiB with one decimal.
pub fn size(bytes: u64) -> String {
    let tenths = |unit: u32| (bytes >> (unit - 10)).saturating_mul(10) >> 10;
    let (tenths, name) = if bytes >= 1 << 30 { (tenths(30), "GiB") } else { (tenths(20), "MiB") };
    format!("{}.{} {name}", tenths / 10, tenths % 10)
}
