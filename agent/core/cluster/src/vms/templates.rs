//! Templates: saved options for new VMs. A VM does not depend on the template that it was created with.

pub use crate::records::stored::vms::{Template, TemplateOptions};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A list of templates, sorted by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TemplateList {
    /// The templates.
    pub templates: Vec<Template>,
}
