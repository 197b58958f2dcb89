//! `/v1/templates`: saved options for new VMs.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use trilith_cluster::records::format::FORMAT;
use trilith_cluster::vms::changes::templates;
use trilith_cluster::vms::templates::{Template, TemplateList, TemplateOptions};
use trilith_types::names::TemplateName;

use crate::api::{Shared, now};
use crate::call::Call;
use crate::failure::Failure;
use crate::request::{Path, Strict};

/// List the templates.
#[utoipa::path(
    get, path = "/v1/templates", tag = "templates", operation_id = "list_templates",
    responses((status = 200, description = "All templates, sorted by name.", body = TemplateList))
)]
pub(crate) async fn list(State(api): State<Shared>) -> Result<Json<TemplateList>, Failure> {
    let templates = api.records()?.templates.values().map(|it| it.value.clone()).collect();
    Ok(Json(TemplateList { templates }))
}

/// Show a template.
#[utoipa::path(
    get, path = "/v1/templates/{name}", tag = "templates", operation_id = "get_template",
    params(("name" = String, Path, description = "The name of the template.")),
    responses((status = 200, description = "The template.", body = Template))
)]
pub(crate) async fn get(
    State(api): State<Shared>,
    Path(name): Path<String>,
) -> Result<Json<Template>, Failure> {
    let records = api.records()?;
    Ok(Json(templates::find(&records, &name)?.clone()))
}

/// Create or replace a template.
#[utoipa::path(
    put, path = "/v1/templates/{name}", tag = "templates", operation_id = "save_template",
    params(("name" = String, Path, description = "The name of the template.")),
    request_body = TemplateOptions,
    responses((status = 200, description = "The template.", body = Template))
)]
pub(crate) async fn put(
    call: Call,
    Path(name): Path<String>,
    Strict(options): Strict<TemplateOptions>,
) -> Result<Json<Template>, Failure> {
    let name = TemplateName::try_from(name).map_err(|error| Failure::bad(error.to_string()))?;
    super::vms::edit::check_clock(&options.spec)?;
    let creator = call.client.name().to_owned();
    let template = Template { format: FORMAT, name, options, created: now(), creator };
    call.write(|records| Ok(templates::save(call.api.cluster(records), &template)?)).await?;
    Ok(Json(template))
}

/// Delete a template.
#[utoipa::path(
    delete, path = "/v1/templates/{name}", tag = "templates", operation_id = "delete_template",
    params(("name" = String, Path, description = "The name of the template.")),
    responses((status = 204, description = "The template is deleted."))
)]
pub(crate) async fn delete(call: Call, Path(name): Path<String>) -> Result<StatusCode, Failure> {
    call.write(|records| Ok(templates::delete(records, &name)?)).await?;
    Ok(StatusCode::NO_CONTENT)
}
