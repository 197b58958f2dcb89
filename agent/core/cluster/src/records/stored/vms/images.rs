//! The record of an image.

use serde::{Deserialize, Serialize};
use trilith_types::names::{ImageName, Sha256};
use utoipa::ToSchema;

/// The record of an image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Image {
    /// The format of the record.
    pub format: u16,
    /// Its name.
    #[schema(value_type = String)]
    pub name: ImageName,
    /// The size of a disk with this image in bytes.
    pub size: u64,
    /// SHA-256 of the file that was added, or of the raw disk of a VM.
    #[schema(value_type = String)]
    pub sha256: Sha256,
    /// When it was added, in seconds since 1970-01-01 UTC.
    pub created: u64,
    /// The name of the operator or token that added it.
    pub creator: String,
    /// A digest of the entry with which `trilith vm apply` has added it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub source: Option<Sha256>,
}
