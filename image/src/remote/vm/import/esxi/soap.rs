//! Writes requests of the vSphere API, and reads its answers.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};

use crate::remote::vm::import::xml::{self, Node};

/// The host does not know the session, or no longer.
#[derive(Debug, thiserror::Error)]
#[error("the host does not accept the login: check the rights of the user")]
pub(super) struct LoggedOut;

/// A managed object with some of its properties.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Object {
    pub(super) id: String,
    /// The IDs in those properties that are lists of objects.
    pub(super) links: Vec<String>,
    values: BTreeMap<String, String>,
}

impl Object {
    fn read(node: Node<'_>) -> Option<Self> {
        let links = xml::all(node, "ManagedObjectReference").filter_map(xml::content);
        let values = xml::all(node, "propSet").filter_map(|it| {
            Some((xml::value(it, "name")?.to_owned(), xml::value(it, "val")?.to_owned()))
        });
        Some(Self {
            id: xml::value(node, "obj")?.to_owned(),
            links: links.map(str::to_owned).collect(),
            values: values.collect(),
        })
    }

    /// Returns a property, which is empty if it is not set.
    pub(super) fn get(&self, name: &str) -> &str {
        self.values.get(name).map_or("", String::as_str)
    }
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

fn request(method: &str, kind: &str, id: &str, arguments: &str) -> String {
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\
         <Envelope xmlns=\"http://schemas.xmlsoap.org/soap/envelope/\"><Body>\
         <{method} xmlns=\"urn:vim25\"><_this type=\"{kind}\">{id}</_this>{arguments}</{method}>\
         </Body></Envelope>"
    )
}

/// The request for the kind of the server, which needs no login.
pub(super) fn about() -> String {
    request("RetrieveServiceContent", "ServiceInstance", "ServiceInstance", "")
}

pub(super) fn login(user: &str, password: &str) -> String {
    let (user, password) = (escape(user), escape(password));
    let arguments = format!("<userName>{user}</userName><password>{password}</password>");
    request("Login", "SessionManager", "ha-sessionmgr", &arguments)
}

pub(super) fn logout() -> String {
    request("Logout", "SessionManager", "ha-sessionmgr", "")
}

/// The request for properties of objects of one kind.
pub(super) fn properties(kind: &str, ids: &[String], names: &[&str]) -> String {
    let object =
        |id: &String| format!("<objectSet><obj type=\"{kind}\">{}</obj></objectSet>", escape(id));
    let arguments = format!(
        "<specSet><propSet><type>{kind}</type><pathSet>{}</pathSet></propSet>{}</specSet>",
        names.join("</pathSet><pathSet>"),
        ids.iter().map(object).collect::<Vec<_>>().concat()
    );
    request("RetrieveProperties", "PropertyCollector", "ha-property-collector", &arguments)
}

/// Passes the body of an answer to `read`, unless it is a fault.
pub(super) fn answer<T>(bytes: &[u8], read: impl FnOnce(Node<'_>) -> T) -> Result<T> {
    let foreign = "the answer is not from the API of ESXi: check the address";
    let text = String::from_utf8_lossy(bytes);
    let document = xml::parse(&text).ok().context(foreign)?;
    let body = xml::find(document.root_element(), "Body").context(foreign)?;
    // This fault can also replace single properties.
    if xml::descendants(body).any(|it| xml::attribute(it, "type") == Some("NotAuthenticated")) {
        return Err(LoggedOut.into());
    }
    if let Some(fault) = xml::find(body, "Fault") {
        bail!("the host answered {:?}", xml::value(fault, "faultstring").unwrap_or("fault"));
    }
    Ok(read(body))
}

/// Whether the answer to [`about`] is from a host, and not from vCenter.
pub(super) fn is_host(body: Node<'_>) -> bool {
    xml::all(body, "apiType").find_map(xml::content) == Some("HostAgent")
}

/// Reads the answer to [`properties`].
pub(super) fn objects(body: Node<'_>) -> Vec<Object> {
    xml::all(body, "returnval").filter_map(Object::read).collect()
}
