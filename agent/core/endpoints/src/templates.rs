//! Saved options for new VMs.

use trilith_cluster::vms::templates::{Template, TemplateList, TemplateOptions};

use crate::declaration::{Value, answer, empty, endpoints, text};

const NAME: Value = text("The name of the template.");

endpoints! {
    tag: "templates";

    /// List the templates.
    list_templates {
        GET "/v1/templates",
        role: Viewer,
        answer: TemplateList,
        statuses: [answer(200, "All templates, sorted by name.")],
    }

    /// Show a template.
    get_template {
        GET "/v1/templates/{name}",
        role: Viewer,
        path: { name: NAME },
        answer: Template,
        statuses: [answer(200, "The template.")],
    }

    /// Create or replace a template.
    save_template {
        PUT "/v1/templates/{name}",
        role: Admin,
        path: { name: NAME },
        request: TemplateOptions,
        answer: Template,
        statuses: [answer(200, "The template.")],
    }

    /// Delete a template.
    delete_template {
        DELETE "/v1/templates/{name}",
        role: Admin,
        path: { name: NAME },
        statuses: [empty(204, "The template is deleted.")],
    }
}
