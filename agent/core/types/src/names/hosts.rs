//! Names and addresses of hosts, and URLs.

use std::fmt;
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{BadValue, nearest, require, text_value};

text_value! {
    /// A node's short host name: one DNS label in lower case (RFC 1123, 2.1).
    NodeName: ["string", "integer"] like "^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$",
    str::to_owned,
    |name| check_label(name, "a node name")
}

text_value! {
    /// The cluster's name, which is also the Patroni scope: one DNS label in lower case.
    ClusterName: ["string", "integer"] like "^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$",
    str::to_owned,
    |name| check_label(name, "a cluster name")
}

text_value! {
    /// A DNS domain, such as `lab.example.net` (RFC 1035, 2.3.4: at most 253 bytes). Upper case and
    /// a final dot make no difference.
    DomainName: "string" like
    r"^[A-Za-z0-9]([A-Za-z0-9-]*[A-Za-z0-9])?(\.[A-Za-z0-9]([A-Za-z0-9-]*[A-Za-z0-9])?)*\.?$",
    |name| name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase(),
    |name| require(
        is_domain(name),
        "a domain consists of labels of a-z, 0-9 and '-', joined by dots, such as lab.example.net",
    )
    .map_err(|bad| bad.instead(nearest::domain(name).filter(|name| is_domain(name))))
}

text_value! {
    /// An HTTP or HTTPS address without user, password or fragment.
    HttpUrl: "string" like r"^[Hh][Tt][Tt][Pp][Ss]?://[^\s/?#@]+([/?][^\s#]*)?$",
    url,
    check_url
}

impl HttpUrl {
    /// The host of the URL.
    pub fn host(&self) -> Option<Host> {
        host_within(self.as_str())
    }
}

/// Checks a DNS label. `what` is the kind of name.
fn check_label(name: &str, what: &str) -> Result<(), BadValue> {
    let rule = "has 1 to 63 characters of a-z, 0-9 and '-', and neither begins nor ends with '-'";
    require(is_label(name), &format!("{what} {rule}"))
        .map_err(|bad| bad.instead(nearest::label(name)))
}

pub(super) fn is_label(name: &str) -> bool {
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    (1..=63).contains(&name.len())
        && name.chars().all(allowed)
        && !name.starts_with('-')
        && !name.ends_with('-')
}

fn is_domain(name: &str) -> bool {
    name.len() <= 253 && name.split('.').all(is_label)
}

/// Brings scheme and host of a URL into lower case, and removes the final dot of the host.
fn url(text: &str) -> String {
    let Some((scheme, rest)) = text.split_once("://") else { return text.to_owned() };
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let authority = authority.to_ascii_lowercase().replace(".:", ":");
    let authority = authority.strip_suffix('.').unwrap_or(&authority);
    format!("{}://{authority}{path}", scheme.to_ascii_lowercase())
}

fn check_url(url: &str) -> Result<(), BadValue> {
    let rest = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"));
    let rest = rest.ok_or_else(|| BadValue("a URL begins with https:// or http://".to_owned()))?;
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    require(
        !authority.contains('@'),
        "a URL in the cluster file must not have a user or a password",
    )?;
    require(!url.contains('#'), "a URL must not have a fragment ('#…')")?;
    require(url.chars().all(|c| c.is_ascii_graphic()), "a URL must not have blanks; write %20")?;
    let known = split_port(authority).is_some_and(|(host, _)| known_host(host).is_some());
    require(
        known,
        "a URL needs a host, and may have a port, such as https://os.example.net:8443/path",
    )
}

/// A host: an IPv4 or IPv6 address, or a DNS name. Of the URL of a web page, such as that of a
/// management controller, it is the host.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(try_from = "String", into = "String")]
#[schemars(extend("pattern" = r"^([A-Za-z]+://[^\s@]+|\[?[0-9A-Za-z.:-]+\]?)$"))]
pub enum Host {
    /// An IPv4 or IPv6 address.
    Address(IpAddr),
    /// A DNS name.
    Name(DomainName),
}

fn parse_host(text: &str) -> Result<Host, BadValue> {
    let rule = "a host is an IPv4 or IPv6 address or a DNS name";
    known_host(text).ok_or_else(|| BadValue(rule.to_owned()).instead(host_within(text)))
}

/// Reads an address, also one in brackets, or a name. `None`: the text is neither.
fn known_host(text: &str) -> Option<Host> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    if let Ok(address) = bare.parse() {
        return Some(Host::Address(address));
    }
    // 10.0.0.300 is a valid DNS name, but certainly a mistyped address.
    let numeric = text.chars().all(|c| c.is_ascii_digit() || c == '.');
    DomainName::try_from(text.to_owned()).ok().filter(|_| !numeric).map(Host::Name)
}

/// The host in a text that has more than a host, such as a port or a prefix length.
fn host_within(text: &str) -> Option<Host> {
    let (_, rest) = text.split_once("://").unwrap_or(("", text));
    let authority = rest.split(['/', '?', '#']).next()?;
    known_host(authority).or_else(|| known_host(split_port(authority)?.0))
}

/// The host of a web page. `None`: the text is no URL, or one with a port of its own, which a host
/// alone would lose.
fn host_of_page(text: &str) -> Option<Host> {
    let (scheme, rest) = text.split_once("://")?;
    let usual_port = match scheme.to_ascii_lowercase().as_str() {
        "https" => 443,
        "http" => 80,
        _ => return None,
    };
    let (host, port) = split_port(rest.split(['/', '?', '#']).next()?)?;
    known_host(host).filter(|_| port.is_none_or(|port| port == usual_port))
}

impl TryFrom<String> for Host {
    type Error = BadValue;

    fn try_from(text: String) -> Result<Self, BadValue> {
        host_of_page(&text).map_or_else(|| parse_host(&text), Ok)
    }
}

impl From<Host> for String {
    fn from(host: Host) -> Self {
        host.to_string()
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Name(name) => name.fmt(f),
        }
    }
}

/// A host and a port, written `host:port` or `[v6 address]:port`.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(try_from = "String", into = "String")]
#[schemars(extend("pattern" = r"^(\[[0-9A-Fa-f.:]+\]|[A-Za-z0-9][A-Za-z0-9.-]*):[0-9]{1,5}$"))]
pub struct Endpoint {
    /// The host.
    pub host: Host,
    /// The TCP or UDP port, never 0.
    pub port: u16,
}

/// Splits `host`, `host:port`, `[v6]` and `[v6]:port`; `None` if the port is not 1 to 65535.
fn split_port(text: &str) -> Option<(&str, Option<u16>)> {
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => {
            let (host, after) = rest.split_once(']')?;
            (host, if after.is_empty() { None } else { Some(after.strip_prefix(':')?) })
        }
        None => match text.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (text, None),
        },
    };
    match port.map(str::parse::<u16>) {
        None => Some((host, None)),
        Some(Ok(port)) if port > 0 => Some((host, Some(port))),
        Some(_) => None,
    }
}

impl TryFrom<String> for Endpoint {
    type Error = BadValue;

    fn try_from(text: String) -> Result<Self, BadValue> {
        let rule = "an endpoint is host:port, such as logs.example.net:514 or [fd00::1]:514";
        match split_port(&text) {
            Some((host, Some(port))) => Ok(Self { host: parse_host(host)?, port }),
            _ => Err(BadValue(rule.to_owned())),
        }
    }
}

impl From<Endpoint> for String {
    fn from(endpoint: Endpoint) -> Self {
        endpoint.to_string()
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.host {
            Host::Address(IpAddr::V6(address)) => write!(f, "[{address}]:{}", self.port),
            host => write!(f, "{host}:{}", self.port),
        }
    }
}

/// The place of the published releases: the cluster itself, a web server or a folder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
#[schemars(with = "String", extend("pattern" = r"^(cluster$|/|[Hh][Tt][Tt][Pp][Ss]?://[^\s/?#@])"))]
pub enum Source {
    /// The coordinators, to which `trilith upgrade` sends each release.
    Cluster,
    /// On a web server.
    Url(HttpUrl),
    /// A folder, such as one on a boot medium.
    Folder(String),
}

impl TryFrom<String> for Source {
    type Error = BadValue;

    fn try_from(text: String) -> Result<Self, BadValue> {
        if text == "cluster" {
            return Ok(Self::Cluster);
        }
        if text.starts_with('/') {
            return Ok(Self::Folder(text));
        }
        HttpUrl::try_from(text).map(Self::Url)
    }
}

impl From<Source> for String {
    fn from(source: Source) -> Self {
        source.to_string()
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("cluster"),
            Self::Url(url) => write!(f, "{url}"),
            Self::Folder(path) => f.write_str(path),
        }
    }
}
