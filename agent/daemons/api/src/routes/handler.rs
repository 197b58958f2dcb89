//! Ties handlers to the endpoints that they serve. The method and the path come from the declaration, and the compiler
//! compares its types with those of the handler.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::handler::Handler;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use axum::routing::{MethodFilter, on};
use axum::{Extension, Json, Router};
use serde::de::DeserializeOwned;
use trilith_endpoints::content::{self, File, Nothing, Text};
use trilith_endpoints::{Declaration, Method};

use crate::api::Shared;
use crate::call::Call;
use crate::failure::Failure;
use crate::request::{Optional, Params, Patch, Path, Strict};

/// Makes a router from rows of the form `id_of_the_endpoint => handler`.
macro_rules! router {
    ($($endpoint:ident => $handler:expr,)+) => {{
        let router = axum::Router::new();
        $(let router = $crate::routes::handler::add::<trilith_endpoints::$endpoint, _, _>(router, $handler);)+
        router
    }};
}
pub(super) use router;

/// Adds the handler of an endpoint.
pub(super) fn add<E: Declaration, Extractors: 'static, Arguments>(
    router: Router<Shared>,
    handler: impl Handler<Extractors, Shared> + Serves<E, Arguments>,
) -> Router<Shared> {
    router.route(E::ENDPOINT.path, on(filter(E::ENDPOINT.method), handler))
}

fn filter(method: Method) -> MethodFilter {
    match method {
        Method::Get => MethodFilter::GET,
        Method::Put => MethodFilter::PUT,
        Method::Post => MethodFilter::POST,
        Method::Patch => MethodFilter::PATCH,
        Method::Delete => MethodFilter::DELETE,
    }
}

/// A function whose last argument reads the request of an endpoint, and whose result is its answer.
#[diagnostic::on_unimplemented(
    message = "this handler does not have the types that `{E}` declares"
)]
pub(super) trait Serves<E, Arguments> {}

impl<E, F, Work> Serves<E, ()> for F
where
    E: Declaration<Request = Nothing>,
    F: FnOnce() -> Work,
    Work: Future<Output: Answers<E::Answer>>,
{
}

macro_rules! serves {
    ($($argument:ident)*) => {
        impl<E, F, Work, $($argument,)* Last> Serves<E, ($($argument,)* Last,)> for F
        where
            E: Declaration,
            F: FnOnce($($argument,)* Last) -> Work,
            Last: Reads<E::Request>,
            Work: Future<Output: Answers<E::Answer>>,
        {
        }
    };
}

serves!();
serves!(A1);
serves!(A1 A2);
serves!(A1 A2 A3);
serves!(A1 A2 A3 A4);
serves!(A1 A2 A3 A4 A5);

/// The last argument of a handler for this request.
pub(super) trait Reads<Declared> {}

impl<T> Reads<T> for Strict<T> {}
impl<T> Reads<content::Optional<T>> for Optional<T> {}
/// A patch gets its type only when it is merged into the present values.
impl<T: DeserializeOwned> Reads<T> for Patch {}
impl Reads<File> for Body {}
impl Reads<Nothing> for Call {}
impl Reads<Nothing> for HeaderMap {}
impl Reads<Nothing> for Parts {}
impl Reads<Nothing> for Request {}
impl Reads<Nothing> for Uri {}
impl<T> Reads<Nothing> for Extension<T> {}
impl<T> Reads<Nothing> for Params<T> {}
impl<T> Reads<Nothing> for Path<T> {}
impl<T> Reads<Nothing> for State<T> {}

/// The result of a handler for this answer.
pub(super) trait Answers<Declared> {}

impl<T, R: Answers<T>> Answers<T> for Result<R, Failure> {}
impl<T> Answers<T> for Json<T> {}
impl<T> Answers<T> for (StatusCode, Json<T>) {}
impl Answers<Nothing> for StatusCode {}
impl Answers<Text> for String {}
/// An answer with headers of its own, or one of several, has no type to compare.
impl<T> Answers<T> for Response {}
