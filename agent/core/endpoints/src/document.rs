//! The OpenAPI document. To the declarations it adds what endpoints have in common: how clients identify themselves,
//! errors, and the parameters of changes.

use trilith_cluster::vms::api::events::Event;
use trilith_cluster::vms::api::{PROBLEM, Problem};
use trilith_cluster::vms::changes::KEY;
use utoipa::OpenApi as _;
use utoipa::openapi::path::{Operation, ParameterBuilder, ParameterIn};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{
    Components, Content, HttpMethod, ObjectBuilder, OpenApi, Ref, RefOr, Required, Response,
    ResponseBuilder, Schema, SchemaFormat, Type,
};

use crate::content::Schemas;
use crate::{Method, listed};

mod operation; // what one declaration says

/// The description of the API in the OpenAPI document.
const DESCRIPTION: &str = "\
VMs, images, networks and nodes of a Trilith cluster. Every node answers, on port 443, clients with a token or with the \
certificate of an operator. The roles are `viewer`, `user`, `admin` and `owner`; each includes those before it.

Errors have the media type `application/problem+json` (RFC 9457). A node that cannot carry out a request answers with \
status 307 and the URL of another node.";

/// The general part of the OpenAPI document.
#[derive(utoipa::OpenApi)]
#[openapi(info(title = "Trilith", version = "1", description = DESCRIPTION), components(schemas(Event, Problem)))]
struct Document;

/// The errors that endpoints can have, unless they describe them more closely.
const ERRORS: [(&str, &str); 6] = [
    ("400", "The request has wrong values."),
    ("401", "There is no valid token or certificate."),
    ("403", "The role does not allow this."),
    ("404", "There is no such object."),
    ("500", "The request has failed."),
    ("503", "This node cannot answer now."),
];
/// The further errors of changes.
const REFUSALS: [(&str, &str); 2] =
    [("409", "The present state does not allow this."), ("413", "The request is too large.")];

/// The names of the ways in which clients identify themselves.
const CERTIFICATE: &str = "certificate";
const TOKEN: &str = "token";

/// Makes the OpenAPI document of the API.
pub fn document() -> OpenApi {
    let mut document = Document::openapi();
    let mut schemas = Schemas::new();
    for endpoint in listed() {
        let mut operation = operation::of(endpoint, &mut schemas);
        add_errors(&mut operation, &ERRORS);
        if endpoint.method != Method::Get {
            describe_change(&mut operation, endpoint.path, endpoint.role.is_none());
        }
        let method = match endpoint.method {
            Method::Get => HttpMethod::Get,
            Method::Put => HttpMethod::Put,
            Method::Post => HttpMethod::Post,
            Method::Patch => HttpMethod::Patch,
            Method::Delete => HttpMethod::Delete,
        };
        document.paths.add_path_operation(endpoint.path, vec![method], operation);
    }
    let components = document.components.get_or_insert_default();
    components.schemas.extend(schemas);
    name_variants(components);
    let certificate = SecurityScheme::MutualTls {
        description: Some("The certificate of an operator.".to_owned()),
        deprecated: None,
        extensions: None,
    };
    components.add_security_scheme(CERTIFICATE, certificate);
    let token = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
    components.add_security_scheme(TOKEN, token);
    let none: [&str; 0] = [];
    document.security =
        Some([CERTIFICATE, TOKEN].map(|name| SecurityRequirement::new(name, none)).into());
    document
}

/// Turns the objects inside the variants of enums into schemas with names. `openapi-python-client` leaves out a variant
/// that contains an object without a name.
fn name_variants(components: &mut Components) {
    let mut added = Vec::new();
    for (name, schema) in &mut components.schemas {
        let RefOr::T(Schema::OneOf(variants)) = schema else { continue };
        let fields = variants.items.iter_mut().filter_map(|variant| match variant {
            RefOr::T(Schema::Object(object)) => Some(&mut object.properties),
            _ => None,
        });
        for (key, field) in fields.flatten() {
            if matches!(field, RefOr::T(Schema::Object(it)) if !it.properties.is_empty()) {
                let own = format!("{name}_{key}");
                let reference = RefOr::Ref(Ref::from_schema_name(&own));
                added.push((own, std::mem::replace(field, reference)));
            }
        }
    }
    components.schemas.extend(added);
}

/// Adds the parameters and the answers of changes. The endpoints for strangers have only the errors.
fn describe_change(operation: &mut Operation, path: &str, is_open: bool) {
    let of = |kind| ObjectBuilder::new().schema_type(kind);
    add_errors(operation, &REFUSALS);
    if is_open {
        return;
    }
    let mut parameters = vec![(
        "plan",
        ParameterIn::Query,
        of(Type::Boolean),
        "Only check the request, and change nothing.",
    )];
    let responses = &mut operation.responses.responses;
    let elsewhere = Response::new("A coordinator carries this out: `Location` has its URL.");
    responses.entry("307".into()).or_insert(elsewhere.into());
    if let Some(accepted) = responses.get("202").cloned() {
        responses.entry("200".into()).or_insert(accepted);
        let uuid = of(Type::String).format(Some(SchemaFormat::Custom("uuid".into())));
        let text = "The ID of the task, whose path is in `Location`. A repeated request with it changes nothing.";
        parameters.push((KEY, ParameterIn::Header, uuid, text));
    }
    if path.starts_with("/v1/vms/") {
        parameters.push((
            "If-Match",
            ParameterIn::Header,
            of(Type::String),
            "The `ETag` that the VM had.",
        ));
        add_errors(operation, &[("412", "The VM has changed.")]);
    }
    for (name, place, schema, text) in parameters {
        let parameter =
            ParameterBuilder::new().name(name).parameter_in(place).required(Required::False);
        let parameter = parameter.schema(Some(schema)).description(Some(text)).build();
        operation.parameters.get_or_insert_default().push(parameter.into());
    }
}

fn add_errors(operation: &mut Operation, errors: &[(&str, &str)]) {
    for (code, text) in errors {
        let problem = Content::new(Some(Ref::from_schema_name("Problem")));
        let response = ResponseBuilder::new().description(*text).content(PROBLEM, problem);
        operation.responses.responses.entry((*code).to_owned()).or_insert(response.into());
    }
}
