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

/// Serves `list_templates`.
pub(crate) async fn list(State(api): State<Shared>) -> Result<Json<TemplateList>, Failure> {
    let templates = api.records()?.templates.values().map(|it| it.value.clone()).collect();
    Ok(Json(TemplateList { templates }))
}

/// Serves `get_template`.
pub(crate) async fn get(
    State(api): State<Shared>,
    Path(name): Path<String>,
) -> Result<Json<Template>, Failure> {
    let records = api.records()?;
    Ok(Json(templates::find(&records, &name)?.clone()))
}

/// Serves `save_template`.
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

/// Serves `delete_template`.
pub(crate) async fn delete(call: Call, Path(name): Path<String>) -> Result<StatusCode, Failure> {
    call.write(|records| Ok(templates::delete(records, &name)?)).await?;
    Ok(StatusCode::NO_CONTENT)
}
