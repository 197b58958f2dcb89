//! The bodies of requests and answers. Each type with a schema stands for its JSON; the types here stand for the rest.

use std::marker::PhantomData;

use trilith_cluster::vms::api::{PROBLEM, Problem};
use utoipa::ToSchema;
use utoipa::openapi::{
    ArrayBuilder, KnownFormat, ObjectBuilder, OneOfBuilder, Ref, RefOr, Schema, SchemaFormat, Type,
};

const JSON: &str = "application/json";

/// The body of an error.
pub(crate) const PROBLEM_FORMAT: Format = Format::new(PROBLEM, reference::<Problem>);

/// The schemas that the OpenAPI document refers to by their names.
pub(crate) type Schemas = Vec<(String, RefOr<Schema>)>;

/// What an endpoint can declare as its request or its answer.
pub trait Content {
    /// The type that a client sends or gets.
    type Value;
    /// Its description. `None`: there is no body.
    const FORMAT: Option<Format>;
}

/// The description of a body in the OpenAPI document.
#[derive(Clone, Copy)]
pub struct Format {
    pub(crate) media_type: &'static str,
    /// Returns the schema, and adds those that it refers to.
    pub(crate) schema: fn(&mut Schemas) -> RefOr<Schema>,
    pub(crate) is_required: bool,
}

impl Format {
    const fn new(media_type: &'static str, schema: fn(&mut Schemas) -> RefOr<Schema>) -> Self {
        Self { media_type, schema, is_required: true }
    }
}

impl<T: ToSchema> Content for T {
    type Value = T;
    const FORMAT: Option<Format> = Some(Format::new(JSON, reference::<T>));
}

/// No body.
pub enum Nothing {}

impl Content for Nothing {
    type Value = ();
    const FORMAT: Option<Format> = None;
}

/// JSON that may be empty or `null`, which means the default.
pub struct Optional<T>(PhantomData<T>);

impl<T: ToSchema> Content for Optional<T> {
    type Value = T;
    const FORMAT: Option<Format> =
        Some(Format { media_type: JSON, schema: nullable::<T>, is_required: false });
}

/// One value of JSON in each line, as the work goes on.
pub struct Lines<T>(PhantomData<T>);

impl<T: ToSchema> Content for Lines<T> {
    type Value = Self;
    const FORMAT: Option<Format> = Some(Format::new("application/x-ndjson", reference::<T>));
}

/// An object of JSON whose fields the OpenAPI document does not describe.
pub enum AnyObject {}

impl Content for AnyObject {
    type Value = serde_json::Value;
    const FORMAT: Option<Format> = Some(Format::new(JSON, |_| of_type(Type::Object)));
}

/// The bytes of a disk or an image.
pub enum File {}

impl Content for File {
    type Value = Self;
    const FORMAT: Option<Format> = Some(Format::new("application/octet-stream", |_| bytes()));
}

/// Plain text.
pub enum Text {}

impl Content for Text {
    type Value = Self;
    const FORMAT: Option<Format> = Some(Format::new("text/plain", |_| of_type(Type::String)));
}

/// Server-sent events.
pub enum Events {}

impl Content for Events {
    type Value = Self;
    const FORMAT: Option<Format> =
        Some(Format::new("text/event-stream", |_| of_type(Type::String)));
}

fn reference<T: ToSchema>(schemas: &mut Schemas) -> RefOr<Schema> {
    schemas.push((T::name().into_owned(), T::schema()));
    T::schemas(schemas);
    RefOr::Ref(Ref::from_schema_name(T::name()))
}

fn nullable<T: ToSchema>(schemas: &mut Schemas) -> RefOr<Schema> {
    OneOfBuilder::new().item(reference::<T>(schemas)).item(of_type(Type::Null)).into()
}

fn bytes() -> RefOr<Schema> {
    let format = SchemaFormat::KnownFormat(KnownFormat::Int32);
    let byte = ObjectBuilder::new().schema_type(Type::Integer).format(Some(format));
    ArrayBuilder::new().items(byte.minimum(Some(0_usize))).into()
}

pub(crate) fn of_type(kind: Type) -> RefOr<Schema> {
    ObjectBuilder::new().schema_type(kind).into()
}
