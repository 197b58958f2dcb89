//! A sealed bundle: a node bundle that only the TPM of one machine can decrypt. Anyone who has a boot medium can read
//! it, so if the cluster file has the endorsement key of a node's TPM, the medium contains the node's bundle only in
//! this form.
//!
//! The key of the bundle is stored as a *duplicate* of the TPM: an object that was created outside and encrypted so
//! that only the TPM with this endorsement key can import it (TPM 2.0 Library, part 1, 23.3 "Duplication"). So a sealed
//! bundle can be made from the cluster file alone, without access to the TPM.

use serde::{Deserialize, Serialize};
use trilith_types::names::{EndorsementKey, NodeId, NodeName};
use trilith_types::yaml;

/// The file name extension of a sealed bundle. A plain bundle has `.yaml`.
pub const ENDING: &str = ".sealed";

/// The name of a file in [`trilith_lifecycle::boot::FOLDER`]: the endorsement key of this machine's TPM, in the form of
/// `nodes[].match.tpm`.
pub const ENDORSEMENT: &str = "tpm";

/// The content of the file. All values but the first three are in base64.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sealed {
    /// The ID of the bundle's node.
    pub node: NodeId,
    /// The name of the node, for display.
    pub name: NodeName,
    /// The endorsement key that the bundle is encrypted for.
    pub tpm: EndorsementKey,
    /// The public area of the TPM object (`TPM2B_PUBLIC`).
    pub public: String,
    /// The encrypted private area of the TPM object (`TPM2B_PRIVATE`). It contains an age identity.
    pub duplicate: String,
    /// The seed of the key that encrypts the private area, itself encrypted for the endorsement key
    /// (`TPM2B_ENCRYPTED_SECRET`).
    pub seed: String,
    /// The bundle, encrypted with age for that identity.
    pub bundle: String,
}

impl Sealed {
    /// Reads a sealed bundle; `None` if the text is none.
    pub fn parse(text: &str) -> Option<Self> {
        yaml::from_str(text).ok()
    }
}
