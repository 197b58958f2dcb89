//! A boot entry (`EFI_LOAD_OPTION`, UEFI specification 2.10, 3.1.3).

use serde::{Deserialize, Serialize};

use super::bytes::{self, Reader};
use super::path::{self, Node};

/// The attribute of an enabled entry (`LOAD_OPTION_ACTIVE`). The firmware skips entries without it.
const ACTIVE: u32 = 1;

/// A boot entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LoadOption {
    /// Whether the entry is enabled.
    #[serde(default = "active")]
    pub active: bool,
    /// The name in the firmware's boot menu.
    pub description: String,
    /// The device path of the program to start.
    pub path: Vec<Node>,
}

fn active() -> bool {
    true
}

impl LoadOption {
    /// Parses the value of a `Boot0000` variable, without the attributes of the variable. Optional data for the started
    /// program and further device paths are dropped. Returns `None` if the value is malformed.
    pub fn read(value: &[u8]) -> Option<Self> {
        let mut reader = Reader(value);
        let (attributes, length) = (reader.u32()?, reader.u16()?);
        let description = reader.text()?;
        let path = path::read(reader.take(usize::from(length))?)?;
        Some(Self { active: attributes & ACTIVE != 0, description, path })
    }

    /// Encodes the value of the variable.
    pub fn write(&self) -> Vec<u8> {
        let path = path::write(&self.path);
        let mut value = u32::from(self.active).to_le_bytes().to_vec();
        value.extend(u16::try_from(path.len()).unwrap_or(u16::MAX).to_le_bytes());
        value.extend(bytes::text(&self.description));
        value.extend(path);
        value
    }
}
