//! A client's request to an endpoint. Only here are parameters encoded into a URL.

use std::fmt::Display;
use std::marker::PhantomData;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::content::Content;
use crate::{Declaration, Endpoint, Method};

/// The characters that are escaped in a parameter. The others mean nothing in a segment of a path
/// or in a query (RFC 3986).
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b':')
    .remove(b'@')
    .remove(b'*');

/// The call of a declared endpoint.
pub type CallOf<E> = Call<
    <<E as Declaration>::Request as Content>::Value,
    <<E as Declaration>::Answer as Content>::Value,
>;

/// An endpoint with the values of its parameters, and with the types of the two bodies.
#[must_use]
pub struct Call<Request, Answer> {
    target: Target,
    types: PhantomData<fn(Request) -> Answer>,
}

/// The part of a call that does not depend on its types.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The method.
    pub method: Method,
    /// The path and the query.
    pub url: String,
}

impl Target {
    fn new(endpoint: &Endpoint, values: &[&dyn Display]) -> Self {
        let mut url = endpoint.path.to_owned();
        for ((name, _), value) in endpoint.path_parameters.iter().zip(values) {
            url = url.replace(&format!("{{{name}}}"), &encoded(*value));
        }
        Self { method: endpoint.method, url }
    }

    fn add_query(&mut self, name: &str, value: &dyn Display) {
        let separator = if self.url.contains('?') { "&" } else { "?" };
        self.url.extend([separator, name, "=", &encoded(value)]);
    }
}

fn encoded(value: &dyn Display) -> String {
    utf8_percent_encode(&value.to_string(), ESCAPED).to_string()
}

impl<Request, Answer> Call<Request, Answer> {
    /// `values` has those of the parameters of the path, in the order of their declaration.
    pub(crate) fn new(endpoint: &Endpoint, values: &[&dyn Display]) -> Self {
        Self { target: Target::new(endpoint, values), types: PhantomData }
    }

    /// Its method and its URL.
    pub fn target(&self) -> &Target {
        &self.target
    }

    /// Adds a parameter to the query.
    pub fn query(mut self, name: &str, value: &(impl Display + ?Sized)) -> Self {
        self.target.add_query(name, &value);
        self
    }

    /// Adds a parameter to the query if it has a value.
    pub fn optional_query(mut self, name: &str, value: Option<impl Display>) -> Self {
        if let Some(value) = value {
            self.target.add_query(name, &value);
        }
        self
    }

    /// Lets the API only check the change.
    pub fn plan(self) -> Self {
        self.plan_if(true)
    }

    /// Lets the API only check the change, or make it.
    pub fn plan_if(self, is_plan: bool) -> Self {
        self.optional_query("plan", is_plan.then_some(true))
    }

    /// The call with any JSON as its request, such as a merge patch that resets fields.
    pub fn with_json(self) -> Call<serde_json::Value, Answer> {
        Call { target: self.target, types: PhantomData }
    }

    /// The call with another type for its answer: one for several statuses, or for the fields of later releases.
    pub fn answered_by<Other>(self) -> Call<Request, Other> {
        Call { target: self.target, types: PhantomData }
    }
}

impl<Request, Answer> Clone for Call<Request, Answer> {
    fn clone(&self) -> Self {
        Self { target: self.target.clone(), types: PhantomData }
    }
}

#[cfg(test)]
mod tests {
    use crate::{Method, delete_snapshot, list_tasks};

    #[test]
    fn a_value_cannot_leave_its_place_in_the_url() {
        let call = delete_snapshot("{snapshot}", "a b/ä?").plan();
        assert_eq!(call.target().method, Method::Delete);
        assert_eq!(
            call.target().url,
            "/v1/vms/%7Bsnapshot%7D/snapshots/a%20b%2F%C3%A4%3F?plan=true"
        );

        let call = list_tasks().query("vm", "a&b=c+").optional_query("state", None::<&str>);
        assert_eq!(call.query("limit", &3).target().url, "/v1/tasks?vm=a%26b%3Dc%2B&limit=3");
    }
}
