//! Serial numbers, World Wide Names and models of disks. People copy them from labels, `lsblk` and
//! `smartctl`, which do not show the same text as the kernel.

use super::Block;

/// The folder of a disk's persistent names.
const BY_ID: &str = "/dev/disk/by-id/";

/// Prefixes of a World Wide Name, in the order in which they occur: `wwn-0x5000c500a1b2c3d4`,
/// `nvme-eui.0025385b71b0a1c2`.
const PREFIXES: [&str; 6] = ["wwn-", "nvme-", "0x", "naa.", "eui.", "uuid."];

impl Block {
    /// Serial number for people: the one on the label.
    pub fn label_serial(&self) -> Option<&str> {
        self.unit_serial.as_deref().or(self.serial.as_deref())
    }

    /// Whether one of `names` is the disk's serial number, World Wide Name or by-id name.
    pub fn is_among<'a>(&self, names: impl IntoIterator<Item = &'a String>) -> bool {
        names.into_iter().any(|name| {
            let name = name.strip_prefix(BY_ID).unwrap_or(name);
            self.ids.contains(name) || self.has_number(name)
        })
    }

    /// Whether `number` is the disk's serial number or World Wide Name.
    pub(super) fn has_number(&self, number: &str) -> bool {
        let number = number.trim();
        let mut serials = self.serial.iter().chain(&self.unit_serial).flat_map(|it| printed(it));
        let is_serial = serials.any(|serial| serial.eq_ignore_ascii_case(number));
        !number.is_empty() && (is_serial || self.has_wwn(number))
    }

    /// Whether `wwn` is the disk's World Wide Name, in any usual spelling.
    pub(super) fn has_wwn(&self, wwn: &str) -> bool {
        let wanted = digits(wwn);
        !wanted.is_empty() && self.wwn.as_ref().is_some_and(|wwn| digits(wwn) == wanted)
    }

    /// Whether `model` is the disk's model, whole or as the kernel shortens it.
    pub(super) fn has_model(&self, model: &str) -> bool {
        self.model.iter().chain(&self.short_model).any(|it| is_same_model(it, model))
    }
}

/// Texts that a label can have for one serial number. Western Digital omits `WD-`. Of SAS disks by
/// Seagate the label has the first 8 of 20 characters; the number of the circuit board follows
/// (SCSI Commands Reference Manual, page 80h).
fn printed(serial: &str) -> impl Iterator<Item = &str> {
    let board = |(_, board): &(&str, &str)| serial.len() == 20 && board.starts_with("0000");
    let seagate = serial.split_at_checked(8).filter(board).map(|(label, _)| label);
    [Some(serial), serial.strip_prefix("WD-"), seagate].into_iter().flatten()
}

/// The digits of a World Wide Name without prefix and separators.
fn digits(wwn: &str) -> String {
    let wwn = wwn.trim().to_ascii_lowercase();
    let bare = PREFIXES.iter().fold(wwn.as_str(), |rest, it| rest.strip_prefix(it).unwrap_or(rest));
    bare.chars().filter(char::is_ascii_alphanumeric).collect()
}

/// Whether two texts are the same model: udev writes underscores for blanks.
pub(super) fn is_same_model(one: &str, other: &str) -> bool {
    let words = |text: &str| {
        let words = text.split(|c: char| c.is_whitespace() || c == '_');
        words.filter(|word| !word.is_empty()).map(str::to_ascii_lowercase).collect::<Vec<_>>()
    };
    words(one) == words(other)
}

/// Reads the whole model from udev's properties, as `lsblk` does.
pub(super) fn model(property: &dyn Fn(&str) -> Option<String>) -> Option<String> {
    let encoded = property("ID_MODEL_ENC").map(|text| decoded(&text));
    let model = encoded.or_else(|| property("ID_MODEL").map(|text| text.replace('_', " ")))?;
    let model = model.split_whitespace().collect::<Vec<_>>().join(" ");
    (!model.is_empty()).then_some(model)
}

/// Decodes udev's encoding of special characters: `\x20` is a blank.
fn decoded(text: &str) -> String {
    let (mut bytes, mut rest) = (Vec::new(), text);
    while let Some((plain, code)) = rest.split_once("\\x") {
        bytes.extend_from_slice(plain.as_bytes());
        let byte = code.split_at_checked(2);
        let byte = byte.and_then(|(hex, rest)| Some((u8::from_str_radix(hex, 16).ok()?, rest)));
        rest = byte.map_or(code, |(_, rest)| rest);
        bytes.extend(byte.map(|(byte, _)| byte));
    }
    bytes.extend_from_slice(rest.as_bytes());
    String::from_utf8_lossy_owned(bytes)
}
