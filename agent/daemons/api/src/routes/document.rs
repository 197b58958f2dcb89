//! Adds to the OpenAPI document what routes have in common: how clients identify themselves, roles, errors, and the
//! parameters of changes.

use trilith_cluster::access::routes;
use trilith_cluster::vms::api::PROBLEM;
use utoipa::openapi::path::{Operation, ParameterBuilder, ParameterIn, PathItem};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{
    Components, Content, ObjectBuilder, OpenApi, Ref, RefOr, Required, Response, ResponseBuilder,
    Schema, SchemaFormat, Type,
};

use trilith_cluster::vms::changes::KEY;

/// The errors that routes can have, unless they describe them more closely.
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

/// Completes the document of all routes.
pub(super) fn complete(mut document: OpenApi) -> OpenApi {
    for (path, item) in &mut document.paths.paths {
        for (method, operation) in operations(item) {
            describe(operation, method, path);
            add_errors(operation, &ERRORS);
            if method != "GET" {
                describe_change(operation, path, routes::least(method, path).is_none());
            }
        }
    }
    let components = document.components.get_or_insert_default();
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

/// Adds the role that an operation needs.
fn describe(operation: &mut Operation, method: &str, path: &str) {
    let role = routes::description(method, path);
    let own = operation.description.take().map_or_default(|own| own + "\n\n");
    operation.description = Some(own + &role);
    if routes::least(method, path).is_none() {
        operation.security = Some(vec![SecurityRequirement::default()]);
    }
}

/// Adds the parameters and the answers of [`crate::call::Call`], which the routes for strangers do not use.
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

/// The documented methods of a path.
fn operations(item: &mut PathItem) -> impl Iterator<Item = (&'static str, &mut Operation)> {
    let PathItem { get, put, post, delete, patch, .. } = item;
    let all = [("GET", get), ("PUT", put), ("POST", post), ("DELETE", delete), ("PATCH", patch)];
    all.into_iter().filter_map(|(method, operation)| Some((method, operation.as_mut()?)))
}
