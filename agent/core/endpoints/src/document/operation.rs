//! Turns the declaration of an endpoint into an operation of the OpenAPI document.

use utoipa::openapi::path::{self, Operation, OperationBuilder, ParameterBuilder, ParameterIn};
use utoipa::openapi::request_body::{RequestBody, RequestBodyBuilder};
use utoipa::openapi::schema::SchemaType;
use utoipa::openapi::security::SecurityRequirement;
use utoipa::openapi::{
    ArrayBuilder, Content, KnownFormat, ObjectBuilder, Ref, RefOr, Required, ResponseBuilder,
    Schema, SchemaFormat, Type,
};

use crate::Endpoint;
use crate::content::{Format, Schemas, of_type};
use crate::declaration::{Body, Kind, Parameter, Value};
use crate::roles;

/// The operation of an endpoint. The schemas that it refers to are added to `schemas`.
pub(super) fn of(endpoint: &Endpoint, schemas: &mut Schemas) -> Operation {
    let lines = endpoint.comment.iter().map(|&line| line.strip_prefix(' ').unwrap_or(line));
    let comment = lines.collect::<Vec<_>>().join("\n") + "\n\n" + &roles::description(endpoint);
    let (summary, description) = comment.split_once("\n\n").unwrap_or_default();
    let mut operation = OperationBuilder::new()
        .tag(endpoint.tag)
        .summary(Some(summary))
        .description(Some(description))
        .operation_id(Some(endpoint.id))
        .request_body(
            endpoint.request.map(|format| request(format, endpoint.request_text, schemas)),
        );
    for parameter in parameters(endpoint) {
        operation = operation.parameter(parameter);
    }
    for status in endpoint.statuses {
        let mut response = ResponseBuilder::new().description(status.description);
        let format = match status.body {
            Body::Answer => endpoint.answer,
            Body::Other(format) => format,
        };
        if let Some(format) = format {
            response = response.content(format.media_type, content(format, schemas));
        }
        operation = operation.response(status.code.to_string(), response);
    }
    if endpoint.role.is_none() {
        operation = operation.security(SecurityRequirement::default());
    }
    operation.build()
}

fn content(format: Format, schemas: &mut Schemas) -> Content {
    Content::new(Some((format.schema)(schemas)))
}

fn request(format: Format, description: &str, schemas: &mut Schemas) -> RequestBody {
    RequestBodyBuilder::new()
        .description((!description.is_empty()).then_some(description))
        .content(format.media_type, content(format, schemas))
        .required(format.is_required.then_some(Required::True))
        .build()
}

fn parameters(endpoint: &Endpoint) -> Vec<path::Parameter> {
    let mut all = Vec::new();
    for (name, value) in endpoint.path_parameters {
        all.push(parameter(name, ParameterIn::Path, value.required()));
    }
    for declared in endpoint.parameters {
        match declared {
            Parameter::Query(name, value) => all.push(parameter(name, ParameterIn::Query, *value)),
            Parameter::Header(name, value) => {
                all.push(parameter(name, ParameterIn::Header, *value));
            }
            Parameter::Fields(fields) => all.extend(fields()),
        }
    }
    all
}

fn parameter(name: &str, place: ParameterIn, value: Value) -> path::Parameter {
    let is_nullable = matches!(place, ParameterIn::Header) && !value.is_required;
    ParameterBuilder::new()
        .name(name)
        .parameter_in(place)
        .description(Some(value.description))
        .required(if value.is_required { Required::True } else { Required::False })
        .schema(Some(schema(value.kind, is_nullable)))
        .build()
}

fn schema(kind: Kind, is_nullable: bool) -> RefOr<Schema> {
    let scalar = |own: Type| {
        let types = if is_nullable {
            SchemaType::Array(vec![own, Type::Null])
        } else {
            SchemaType::Type(own)
        };
        ObjectBuilder::new().schema_type(types)
    };
    match kind {
        Kind::Text => scalar(Type::String).into(),
        Kind::Texts => ArrayBuilder::new().items(of_type(Type::String)).into(),
        Kind::Boolean => scalar(Type::Boolean).into(),
        Kind::Integer => {
            scalar(Type::Integer).format(Some(SchemaFormat::KnownFormat(KnownFormat::Int64))).into()
        }
        Kind::Positive => scalar(Type::Integer).minimum(Some(1_usize)).into(),
        Kind::Named(name) => RefOr::Ref(Ref::from_schema_name(name())),
    }
}
