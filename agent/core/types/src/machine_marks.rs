//! Decides which properties of a machine distinguish it from all others. The firmware of many
//! boards has placeholders, and the management controllers of a maker give the same MAC address to
//! every server.

use std::fmt;

use super::names::MacAddr;

/// A property by which a machine could be recognised.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MachineMark<'a> {
    /// The MAC address of a NIC.
    Mac(MacAddr),
    /// The MAC address of a NIC that is known to be connected by USB.
    UsbMac(MacAddr),
    /// The serial number in the firmware.
    Serial(&'a str),
    /// The UUID in the firmware.
    Uuid(&'a str),
}

/// Why a property does not distinguish a machine from others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NotUnique {
    /// The maker has not set a value.
    #[error("a placeholder of the firmware")]
    Placeholder,
    /// The MAC address is zero, or that of a group (multicast, broadcast).
    #[error("not the address of a NIC")]
    NoNic,
    /// The address of a USB NIC. Management controllers show such a NIC to their server, often with
    /// the same address in every server.
    #[error("mostly the USB NIC of the management controller")]
    UsbNic,
}

/// MAC addresses that management controllers give to their USB NIC in every server: the first two
/// are from Supermicro, the others from HPE.
const CONTROLLERS: [MacAddr; 4] = [
    MacAddr([0xbe, 0x3a, 0xf2, 0xb6, 0x05, 0x9f]),
    MacAddr([0xb0, 0x3a, 0xf2, 0xb6, 0x05, 0x9f]),
    MacAddr([0x0a, 0xca, 0xfe, 0xf0, 0x0d, 0x04]),
    MacAddr([0xfa, 0x4b, 0x7f, 0xfc, 0xbc, 0x02]),
];

/// MAC addresses of Intel NICs whose maker has not set one.
const UNSET_NICS: [MacAddr; 2] =
    [MacAddr([0x00, 0xa0, 0xc9, 0x00, 0x00, 0x00]), MacAddr([0x88, 0x88, 0x88, 0x88, 0x87, 0x88])];

/// Beginnings of UUIDs that a person has typed as an example.
const TYPED_UUIDS: [&str; 6] = [
    "01020304-0506",
    "01234567-89ab",
    "11111111-2222",
    "12345678-1234",
    "12345678-9abc",
    "78563412-3412", // 12345678-1234 in the other byte order
];

/// UUIDs that look random, and that all boards of some models have. The first is that of Dell
/// without a service tag.
const MODEL_UUIDS: [&str; 5] = [
    "4c4c4544-0000-2010-8020-80c04f202020",
    "5c4606fa-192f-453a-b299-7b088c63bb9b",
    "890e2d14-cacd-45d1-ae66-bc80e8bfeb0f",
    "8e275844-178f-44a8-aceb-a7d7e5178c63",
    "dc698397-fa54-4cf2-82c8-b1b5307a6a7f",
];

/// The words of placeholders such as `To be filled by O.E.M.`, `Default string` and `Chassis Serial
/// Number`.
const WORDS: &str = "\
    applicable asset assigned available bad baseboard be blank board by chassis default defined \
    empty enter fill filled here index invalid mainboard manufacturer more motherboard na name \
    no none not null number oem of out present product programmed provided reserved serial set \
    settable sn spec specified string system tag tbd to undefined unknown";

impl MachineMark<'_> {
    /// Returns why the property does not distinguish the machine from others; `None` if it does.
    pub fn objection(self) -> Option<NotUnique> {
        match self {
            Self::Mac(mac) if mac.0 == [0; 6] || mac.0[0] & 1 == 1 => Some(NotUnique::NoNic),
            Self::Mac(mac) if CONTROLLERS.contains(&mac) => Some(NotUnique::UsbNic),
            Self::Mac(mac) => UNSET_NICS.contains(&mac).then_some(NotUnique::Placeholder),
            Self::UsbMac(_) => Some(NotUnique::UsbNic),
            Self::Serial(serial) => is_placeholder(serial).then_some(NotUnique::Placeholder),
            Self::Uuid(uuid) => is_common_uuid(uuid).then_some(NotUnique::Placeholder),
        }
    }
}

impl fmt::Display for MachineMark<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mac(mac) | Self::UsbMac(mac) => write!(f, "MAC address {mac}"),
            Self::Serial(serial) => write!(f, "serial number {serial}"),
            Self::Uuid(uuid) => write!(f, "UUID {uuid}"),
        }
    }
}

/// Whether a MAC address is locally administered (IEEE 802, 8.4): software has chosen it, and not
/// the maker of a NIC. VMs, bonds and the USB NICs of management controllers have such addresses.
pub fn is_locally_administered(mac: MacAddr) -> bool {
    mac.0[0] & 2 == 2
}

/// Whether a MAC address is one of the template of `trilith cluster init`: `02:00:00:00:01:00` is
/// that of node 1.
pub fn is_example_mac(mac: MacAddr) -> bool {
    matches!(mac.0, [2, 0, 0, 0, 1..=u8::MAX, 0])
}

/// Whether a text of the firmware is a placeholder, because the maker has not set a value. Case,
/// blanks and punctuation do not matter.
pub fn is_placeholder(text: &str) -> bool {
    let text = text.chars().filter(|c| c.is_alphanumeric());
    let text: String = text.flat_map(char::to_lowercase).collect();
    let text = text.strip_prefix("0x").unwrap_or(&text);
    is_run(text) || counts_up(text) || is_phrase(text)
}

/// Whether a text repeats one character: `0`, `00000000`, `xxxx`. Two equal characters can be a
/// number that a person has given to the machine.
fn is_run(text: &str) -> bool {
    (text.len() > 2 || text.starts_with('0')) && text.chars().all(|c| text.starts_with(c))
}

/// Whether the digits of a text count up to its end: `0123456789`, `sn12345678`.
fn counts_up(text: &str) -> bool {
    let digits = text.trim_start_matches(|c: char| !c.is_ascii_digit()).as_bytes();
    let is_next = |pair: &[u8]| match pair {
        [b'9', b'0'] => true,
        [one, next] => one + 1 == *next,
        _ => false,
    };
    digits.len() > 5 && digits.windows(2).all(is_next)
}

/// Whether a text consists only of [`WORDS`], without blanks between them. An empty text does.
fn is_phrase(mut text: &str) -> bool {
    while !text.is_empty() {
        let words = WORDS.split(' ').filter(|word| text.starts_with(word));
        let Some(longest) = words.max_by_key(|word| word.len()) else { return false };
        text = &text[longest.len()..];
    }
    true
}

/// Whether many boards have this UUID, because their makers have not set one.
fn is_common_uuid(uuid: &str) -> bool {
    let uuid = uuid.trim().to_lowercase();
    let digits: Vec<char> = uuid.chars().filter(char::is_ascii_hexdigit).collect();
    // One byte: 00000000-0000-…, fefefefe-fefe-…
    let repeats = digits.windows(3).all(|three| three.first() == three.last());
    // Bytes below 16 in some order: 03000200-0400-0500-0006-000700080009. Few of them can be a
    // number that a person has given to a VM.
    let counts = digits.iter().step_by(2).all(|digit| *digit == '0')
        && digits.iter().filter(|digit| **digit != '0').count() > 5;
    let typed = TYPED_UUIDS.iter().any(|beginning| uuid.starts_with(beginning));
    repeats || counts || typed || MODEL_UUIDS.contains(&uuid.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Texts that firmware has in place of a serial number.
    const PLACEHOLDERS: &[&str] = &[
        "",
        " ",
        "To be filled by O.E.M.",
        "TO BE FILLED BY O.E.M",
        "ToBeFilledByOEM",
        "To Be Filled By O.E.M. by More String",
        "Default string",
        "default  String",
        "System Serial Number",
        "Base Board Serial Number",
        "Chassis Serial Number",
        "SerialNumber",
        "Not Specified",
        "Not Available",
        "N/A",
        "None",
        "(none)",
        "Unknown",
        "INVALID",
        "OEM",
        "<BAD INDEX>",
        "No Asset Tag",
        "0",
        "00000000",
        "0x00000000",
        "FFFF-FFFF",
        "XXXXXXXXXX",
        "..........",
        "0123456789",
        "123456789",
        "1234567890",
        "SN-12345678901234567",
    ];

    #[test]
    fn a_placeholder_is_no_serial_number() {
        for placeholder in PLACEHOLDERS {
            let objection = MachineMark::Serial(placeholder).objection();
            assert_eq!(objection, Some(NotUnique::Placeholder), "{placeholder}");
        }
        for serial in [
            "7XKQ1N3",
            "S497123X0A",
            "SN-7",
            "SN000123",
            "X1",
            "1",
            "11",
            "00123\"4",
            "00000001",
            "NONE123",
            "DEFAULT-7H2K",
            "hv1",
            "VMware-56 4d 1a 2b",
        ] {
            assert_eq!(MachineMark::Serial(serial).objection(), None, "{serial}");
        }
    }

    #[test]
    fn a_uuid_of_many_boards_identifies_none() {
        for common in [
            "00000000-0000-0000-0000-000000000000",
            "FFFFFFFF-FFFF-FFFF-FFFF-FFFFFFFFFFFF",
            "fefefefe-fefe-fefe-fefe-fefefefefefe",
            "03000200-0400-0500-0006-000700080009",
            "00020003-0004-0005-0006-000700080009",
            "00010203-0405-0607-0809-0A0B0C0D0E0F",
            "07090201-0103-0301-0807-060504030201",
            "12345678-1234-5678-90ab-cddeefaabbcc",
            "11111111-2222-3333-4444-555555555555",
            "4C4C4544-0000-2010-8020-80C04F202020",
        ] {
            let objection = MachineMark::Uuid(common).objection();
            assert_eq!(objection, Some(NotUnique::Placeholder), "{common}");
        }
        for uuid in [
            "4c4c4544-0035-5a10-8051-b9c04f4d3232",
            "1b4e28ba-2fa1-11d2-883f-0016d3cca427",
            // Some makers write only the MAC address of the first NIC into the UUID.
            "00000000-0000-0000-0000-3cecef123450",
            "76006b9c-c49c-0000-0000-000000000000",
            "00000000-0000-0000-0000-000000000001",
        ] {
            assert_eq!(MachineMark::Uuid(uuid).objection(), None, "{uuid}");
        }
    }

    #[test]
    fn the_mac_address_of_a_nic_identifies_a_machine() {
        let objection = |text: &str| {
            let mac = MacAddr::try_from(text.to_owned()).unwrap();
            (MachineMark::Mac(mac).objection(), MachineMark::UsbMac(mac).objection())
        };
        for (mac, expected) in [
            ("00:00:00:00:00:00", Some(NotUnique::NoNic)),
            ("ff:ff:ff:ff:ff:ff", Some(NotUnique::NoNic)),
            ("01:00:5e:00:00:01", Some(NotUnique::NoNic)),
            ("be:3a:f2:b6:05:9f", Some(NotUnique::UsbNic)),
            ("88:88:88:88:87:88", Some(NotUnique::Placeholder)),
            ("3c:ec:ef:12:34:50", None),
            ("52:54:00:00:01:00", None),
        ] {
            assert_eq!(objection(mac), (expected, Some(NotUnique::UsbNic)), "{mac}");
        }
        assert!(is_locally_administered(MacAddr([0x52, 0x54, 0, 0, 1, 0])));
        assert!(!is_locally_administered(MacAddr([0x3c, 0xec, 0xef, 0x12, 0x34, 0x50])));
    }
}
