//! The form in which endpoints are declared.

use std::borrow::Cow;

use trilith_cluster::access::Role;
use utoipa::openapi::path::{self, ParameterIn};
use utoipa::{IntoParams, ToSchema};

use crate::content::{Content, Format, Nothing, PROBLEM_FORMAT};

/// Declares the endpoints of one tag of the OpenAPI document.
///
/// ```text
/// /// The summary.
/// ///
/// /// The description.
/// the_operation_id {
///     PATCH "/v1/vms/{name}",
///     role: User,                      // the least role, or `Anyone`
///     field_roles: { spec: Admin },    // optional: fields of the request that need more
///     path: { name: text("…") },       // optional: the parameters of the path
///     parameters: [query_of::<Wait>()],    // optional: those of the query, and headers
///     request: ChangeVm,               // optional: a type of JSON, or one from `content`
///     answer: VmView,                  // optional: likewise
///     statuses: [answer(202, "…"), problem(409, "…")],
/// }
/// ```
///
/// The ID becomes the name of a function that makes a [`crate::Call`] from the parameters of the path, and of a type
/// that implements [`Declaration`].
macro_rules! endpoints {
    (@method GET) => { $crate::Method::Get };
    (@method PUT) => { $crate::Method::Put };
    (@method POST) => { $crate::Method::Post };
    (@method PATCH) => { $crate::Method::Patch };
    (@method DELETE) => { $crate::Method::Delete };
    (@role Anyone) => { None };
    (@role $role:ident) => { Some(trilith_cluster::access::Role::$role) };
    (
        tag: $tag:literal;
        $(
            $(#[doc = $doc:literal])+
            $id:ident {
                $method:ident $path:literal,
                role: $role:ident,
                $(field_roles: { $($field:ident: $field_role:ident),+ },)?
                $(path: { $($name:ident: $value:expr),+ $(,)? },)?
                $(parameters: [$($parameter:expr),+ $(,)?],)?
                $(request: $request:ty $(= $request_text:literal)?,)?
                $(answer: $answer:ty,)?
                statuses: [$($status:expr),+ $(,)?],
            }
        )+
    ) => {
        pub(crate) const ENDPOINTS: &[$crate::Endpoint] = &[$(<$id as $crate::Declaration>::ENDPOINT),+];

        $(
            $(#[doc = $doc])+
            pub fn $id($($($name: &(impl std::fmt::Display + ?Sized)),+)?) -> $crate::CallOf<$id> {
                $crate::Call::new(&<$id as $crate::Declaration>::ENDPOINT, &[$($(&$name),+)?])
            }

            /// The declaration of the endpoint with this ID.
            #[expect(non_camel_case_types, reason = "an endpoint has one name")]
            pub enum $id {}

            impl $crate::Declaration for $id {
                type Request = $crate::declaration::OrNothing<$($request)?>;
                type Answer = $crate::declaration::OrNothing<$($answer)?>;

                const ENDPOINT: $crate::Endpoint = $crate::Endpoint {
                    id: stringify!($id),
                    method: endpoints!(@method $method),
                    path: $path,
                    role: endpoints!(@role $role),
                    field_roles: &[$($((stringify!($field), trilith_cluster::access::Role::$field_role)),+)?],
                    tag: $tag,
                    comment: &[$($doc),+],
                    path_parameters: &[$($((stringify!($name), $value)),+)?],
                    parameters: &[$($($parameter),+)?],
                    request: <Self::Request as $crate::content::Content>::FORMAT,
                    request_text: concat!("" $($(, $request_text)?)?),
                    answer: <Self::Answer as $crate::content::Content>::FORMAT,
                    statuses: &[$($status),+],
                };
            }
        )+
    };
}
pub(crate) use endpoints;

pub(crate) mod call; // a client's request to an endpoint

/// The type that a declaration names, if it names one.
pub(crate) type OrNothing<T = Nothing> = T;

/// An endpoint with its types.
pub trait Declaration {
    /// The body of its requests.
    type Request: Content;
    /// The body of its answers.
    type Answer: Content;
    /// All else that is declared.
    const ENDPOINT: Endpoint;
}

/// One method on one path.
pub struct Endpoint {
    /// Its `operationId` in the OpenAPI document.
    pub id: &'static str,
    /// Its method.
    pub method: Method,
    /// Its path, with the names of parameters in braces.
    pub path: &'static str,
    /// The least role that may use it. `None`: clients without a role may.
    pub role: Option<Role>,
    /// The fields of its request that need a higher role.
    pub field_roles: &'static [(&'static str, Role)],
    pub(crate) tag: &'static str,
    /// The lines of its summary, an empty line, and those of its description.
    pub(crate) comment: &'static [&'static str],
    pub(crate) path_parameters: &'static [(&'static str, Value)],
    pub(crate) parameters: &'static [Parameter],
    pub(crate) request: Option<Format>,
    pub(crate) request_text: &'static str,
    pub(crate) answer: Option<Format>,
    pub(crate) statuses: &'static [Status],
}

/// A method of HTTP.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Method {
    /// `GET`, which includes `HEAD`.
    Get,
    /// `PUT`.
    Put,
    /// `POST`.
    Post,
    /// `PATCH`, with a JSON merge patch (RFC 7396).
    Patch,
    /// `DELETE`.
    Delete,
}

impl Method {
    /// Its name in HTTP.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Get => "GET",
            Self::Put => "PUT",
            Self::Post => "POST",
            Self::Patch => "PATCH",
            Self::Delete => "DELETE",
        }
    }
}

/// A parameter outside of the path.
pub(crate) enum Parameter {
    Query(&'static str, Value),
    Header(&'static str, Value),
    /// The fields of a type, each as a parameter of the query.
    Fields(fn() -> Vec<path::Parameter>),
}

pub(crate) const fn query(name: &'static str, value: Value) -> Parameter {
    Parameter::Query(name, value)
}

pub(crate) const fn header(name: &'static str, value: Value) -> Parameter {
    Parameter::Header(name, value)
}

pub(crate) const fn query_of<T: IntoParams>() -> Parameter {
    Parameter::Fields(|| T::into_params(|| Some(ParameterIn::Query)))
}

/// The value of a parameter. Outside of the path, it is optional by default.
#[derive(Clone, Copy)]
pub(crate) struct Value {
    pub(crate) kind: Kind,
    pub(crate) description: &'static str,
    pub(crate) is_required: bool,
}

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Text,
    /// The parameter can be repeated.
    Texts,
    Boolean,
    Integer,
    /// An integer from 1.
    Positive,
    /// The schema with this name.
    Named(fn() -> Cow<'static, str>),
}

impl Value {
    const fn new(kind: Kind, description: &'static str) -> Self {
        Self { kind, description, is_required: false }
    }

    pub(crate) const fn required(self) -> Self {
        Self { is_required: true, ..self }
    }
}

pub(crate) const fn text(description: &'static str) -> Value {
    Value::new(Kind::Text, description)
}

pub(crate) const fn texts(description: &'static str) -> Value {
    Value::new(Kind::Texts, description)
}

pub(crate) const fn boolean(description: &'static str) -> Value {
    Value::new(Kind::Boolean, description)
}

pub(crate) const fn integer(description: &'static str) -> Value {
    Value::new(Kind::Integer, description)
}

pub(crate) const fn positive(description: &'static str) -> Value {
    Value::new(Kind::Positive, description)
}

/// A variant of an enum that also occurs in a request or an answer.
pub(crate) const fn one_of<T: ToSchema>(description: &'static str) -> Value {
    Value::new(Kind::Named(T::name), description)
}

/// A status with which an endpoint answers.
pub(crate) struct Status {
    pub(crate) code: u16,
    pub(crate) description: &'static str,
    pub(crate) body: Body,
}

pub(crate) enum Body {
    /// The type that the endpoint declares as its answer.
    Answer,
    Other(Option<Format>),
}

/// A status with the declared answer.
pub(crate) const fn answer(code: u16, description: &'static str) -> Status {
    Status { code, description, body: Body::Answer }
}

/// A status with another type than the declared answer.
pub(crate) const fn other<T: Content>(code: u16, description: &'static str) -> Status {
    Status { code, description, body: Body::Other(T::FORMAT) }
}

/// A status without a body.
pub(crate) const fn empty(code: u16, description: &'static str) -> Status {
    other::<Nothing>(code, description)
}

/// An error that needs a closer description than those that all endpoints have.
pub(crate) const fn problem(code: u16, description: &'static str) -> Status {
    Status { code, description, body: Body::Other(Some(PROBLEM_FORMAT)) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::all;

    #[test]
    fn each_endpoint_has_an_id_of_its_own() {
        let ids: BTreeSet<_> = all().map(|endpoint| endpoint.id).collect();
        assert_eq!(ids.len(), all().count());
    }

    #[test]
    fn each_endpoint_declares_the_parameters_of_its_path_in_their_order() {
        for endpoint in all() {
            let in_braces = endpoint.path.split(['{', '}']).skip(1).step_by(2);
            let declared = endpoint.path_parameters.iter().map(|(name, _)| *name);
            assert!(in_braces.eq(declared), "{}", endpoint.id);
        }
    }
}
