//! The record of a template.

use serde::{Deserialize, Serialize};
use trilith_types::names::{SshKey, TemplateName};
use trilith_types::vms::Spec;
use utoipa::ToSchema;

/// The options in a template. cloud-init's user data is not among them, because it often has secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TemplateOptions {
    /// The description of the VMs.
    pub spec: Spec,
    /// Public SSH keys for the login.
    #[serde(default)]
    #[schema(value_type = Vec<String>)]
    pub ssh_keys: Vec<SshKey>,
}

/// The record of a template.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Template {
    /// The format of the record.
    pub format: u16,
    /// Its name.
    #[schema(value_type = String)]
    pub name: TemplateName,
    /// The options.
    pub options: TemplateOptions,
    /// When it was saved, in seconds since 1970-01-01 UTC.
    pub created: u64,
    /// The name of the operator or token that saved it.
    pub creator: String,
}
