//! Checks the section `api`. The operator's tool checks the files of the site's certificate.

use std::collections::BTreeSet;

use trilith_types::names::{DomainName, Host, HttpUrl};

use super::{Check, given_or};
use crate::cluster_file::api::{
    Acme, AcmeDns, Api, Files, GROUPS_CLAIM, Oidc, Roles, SCOPES, challenge_record,
};
use crate::cluster_file::dns::{PORT, Server, TsigAlgorithm};
use crate::cluster_file::given::Given;
use crate::cluster_file::problem::{error, warning};
use crate::cluster_file::raw::{List, RawAcme, RawApi, RawFile, RawOidc};
use crate::cluster_file::spots::Spot;
use crate::cluster_file::{Config, Network, NetworkName};

/// The path of a provider's settings below its issuer.
const DISCOVERY: &str = "/.well-known/openid-configuration";

/// The standard claims that are neither unique nor verified (OIDC Core 1.0, 5.1 and 5.7).
const EDITABLE: [&str; 5] = ["preferred_username", "name", "nickname", "given_name", "family_name"];

/// Returns `None` without the section, or after reporting an error.
pub(super) fn values(check: Check<'_>, file: &RawFile) -> Option<Api> {
    let (raw, spot) = file.api.at()?;
    let name = check.need(&raw.name, spot, "name", "write `name: cloud.example.net`");
    if let Some((name, spot)) = raw.name.at()
        && name.as_str().chars().all(|c| c.is_ascii_digit() || c == '.')
    {
        let help = "write a DNS name that points to it, such as cloud.example.net";
        check.tell(error(spot, "this is an address, and no name").help(help));
    }
    if raw.certificate.is_absent() && raw.acme.is_absent() {
        let help = "add `certificate: {file: cloud.crt, key_file: cloud.key}`, or `acme: {directory: URL}`";
        check.tell(error(spot, "the name has no certificate").help(help));
    } else if let Some((_, spot)) = raw.acme.at().filter(|_| !raw.certificate.is_absent()) {
        let reason = "both `certificate` and `acme` give the certificate";
        check.tell(error(spot, reason).on_key().help("keep one of the two"));
    }
    let (certificate, acme, oidc) = (files(check, raw), acme(check, raw), oidc(check, raw));
    Some(Api { name: name?, certificate, acme, oidc })
}

/// Compares the section with the nodes and their networks.
pub(super) fn compare(check: Check<'_>, file: &RawFile, config: &Config) {
    let Some(raw) = file.api.get() else { return };
    let Some((name, spot)) = raw.name.at() else { return };
    let domain = format!(".{}", config.domain);
    let short = name.as_str().strip_suffix(&domain).unwrap_or(name.as_str());
    if config.nodes.values().any(|node| node.name.as_str() == short) {
        let reason =
            "this is the name of a node, which keeps the certificate of the cluster's authority";
        check.tell(error(spot, reason).help("choose a name for the whole cluster"));
    }
    let upstream = config.networks.get(NetworkName::Upstream);
    let floats = upstream.is_some_and(|it| it.subnets.iter().any(|net| net.floating.is_some()));
    let is_routed = upstream.is_some_and(Network::is_routed);
    if !floats && !is_routed && config.coordinators.len() > 1 {
        let reason =
            "`upstream` has no floating address, so the name depends on single coordinators";
        check
            .tell(warning(spot, reason).help("add `floating`, and point the name to that address"));
    }
    let urls = [raw.acme.get().map(|it| &it.directory), raw.oidc.get().map(|it| &it.issuer)];
    let urls = urls.into_iter().flatten().filter_map(Given::at);
    let mut hosts: Vec<(Host, Spot)> =
        urls.filter_map(|(url, spot)| Some((url.host()?, spot))).collect();
    let server = raw.acme.get().and_then(|it| it.dns.get()?.server.at());
    hosts.extend(server.map(|(host, spot)| (host.clone(), spot)));
    super::warn_of_names(check, &hosts, &config.dns_servers);
}

fn files(check: Check<'_>, api: &RawApi) -> Option<Files> {
    let (raw, spot) = api.certificate.at()?;
    one_line(check, &raw.file, "write the path of the file, such as cloud.crt");
    one_line(check, &raw.key_file, "write the path of the file, such as cloud.key");
    let file = check.need(&raw.file, spot, "file", "write `file: cloud.crt`")?;
    Some(Files { key_file: given_or(&raw.key_file, file.clone()), file })
}

fn acme(check: Check<'_>, api: &RawApi) -> Option<Acme> {
    let (raw, spot) = api.acme.at()?;
    require_https(check, &raw.directory);
    let dns = dns(check, raw, api.name.get());
    let help =
        "for Let's Encrypt, write `directory: https://acme-v02.api.letsencrypt.org/directory`";
    Some(Acme {
        directory: check.need(&raw.directory, spot, "directory", help)?,
        authority: raw.authority.get().cloned(),
        contact: raw.contact.get().cloned(),
        dns,
    })
}

fn dns(check: Check<'_>, acme: &RawAcme, name: Option<&DomainName>) -> Option<AcmeDns> {
    let (raw, spot) = acme.dns.at()?;
    let address = check.need(&raw.server, spot, "server", "write `server: 192.0.2.53`");
    let zone = check.need(&raw.zone, spot, "zone", "write `zone: example.net`");
    let key = check.need(&raw.key, spot, "key", "write `key: acme`: its name on the server");
    let help = "write `secret: acme`: the key's name in the secrets file";
    let secret = check.need(&raw.secret, spot, "secret", help);
    let cname = raw.cname.get().cloned();
    let record = name.map(|name| challenge_record(name.as_str(), cname.as_ref()));
    if let (Some(record), Some((zone, spot))) = (record, raw.zone.at())
        && !format!(".{record}").ends_with(&format!(".{zone}"))
    {
        let help = "write the zone of this record; for a CNAME there, add `cname` with its target";
        check.tell(error(spot, format!("{record} is not in this zone")).help(help));
    }
    let server = Server {
        address: address?,
        port: raw.port.get().map_or(PORT, |it| it.get()),
        key: key?,
        algorithm: given_or(&raw.algorithm, TsigAlgorithm::default()),
        secret: secret?,
    };
    Some(AcmeDns { server, zone: zone?, cname })
}

fn oidc(check: Check<'_>, api: &RawApi) -> Option<Oidc> {
    let (raw, spot) = api.oidc.at()?;
    let issuer = check.need(&raw.issuer, spot, "issuer", "write `issuer: https://id.example.net`");
    require_https(check, &raw.issuer);
    if let Some((url, spot)) = raw.issuer.at()
        && (url.as_str().contains(DISCOVERY) || url.as_str().contains('?'))
    {
        let help = format!("write the value of `issuer` in the provider's {DISCOVERY}");
        check.tell(error(spot, "this is a page of the provider, and not its issuer").help(help));
    }
    let help = "write `client_id: trilith`: the cluster's ID at the provider";
    let client_id = check.need(&raw.client_id, spot, "client_id", help);
    one_line(check, &raw.client_id, help);
    one_line(check, &raw.groups_claim, "write `groups_claim: groups`");
    let (scopes, roles) = (scopes(check, raw), roles(check, raw, spot));
    Some(Oidc {
        issuer: issuer?,
        client_id: client_id?,
        secret: raw.secret.get().cloned(),
        authority: raw.authority.get().cloned(),
        scopes,
        groups_claim: given_or(&raw.groups_claim, GROUPS_CLAIM.to_owned()),
        roles: roles?,
    })
}

fn scopes(check: Check<'_>, raw: &RawOidc) -> Vec<String> {
    if raw.scopes.is_absent() {
        return SCOPES.map(str::to_owned).into();
    }
    let all = check.distinct(&raw.scopes, "the scope");
    for (scope, spot) in &all {
        // RFC 6749, 3.3.
        if scope.is_empty() || !scope.chars().all(|c| c.is_ascii_graphic() && c != '"' && c != '\\')
        {
            let help = "write `scopes: [profile, groups]`";
            check.tell(error(*spot, "a scope is one word in ASCII").help(help));
        }
    }
    all.into_iter().map(|(scope, _)| scope).filter(|scope| scope != "openid").collect()
}

fn roles(check: Check<'_>, oidc: &RawOidc, parent: Spot) -> Option<Roles> {
    let help = "write `roles: {owner: [GROUP], user: [GROUP]}`";
    check.need(&oidc.roles, parent, "roles", help);
    let (raw, spot) = oidc.roles.at()?;
    let lists = [&raw.viewer, &raw.user, &raw.admin, &raw.owner];
    if lists.iter().all(|it| it.is_absent() || it.get().is_some_and(Vec::is_empty)) {
        check.tell(error(spot, "no group has a role, so nobody can sign in").help(help));
    }
    warn_of_shared_names(check, oidc, lists);
    let [viewer, user, admin, owner] = lists.map(|list| groups(check, list));
    Some(Roles { viewer, user, admin, owner })
}

/// Reports names that give a role to more people than it seems.
fn warn_of_shared_names(check: Check<'_>, oidc: &RawOidc, lists: [&List<String>; 4]) {
    if let Some((claim, spot)) = oidc.groups_claim.at()
        && EDITABLE.contains(&claim.as_str())
    {
        let reason = "at many providers people edit this claim, and so choose their role";
        check.tell(warning(spot, reason).help("write a claim with groups, or `email` or `sub`"));
    }
    let is_keycloak = oidc.issuer.get().is_some_and(|it| it.as_str().contains("/realms/"));
    if !is_keycloak || oidc.groups_claim.get().is_some_and(|it| it != GROUPS_CLAIM) {
        return;
    }
    let all = lists.into_iter().filter_map(List::get).flatten().filter_map(Given::at);
    for (group, spot) in all.filter(|(group, _)| !group.starts_with('/')) {
        let reason =
            format!("in Keycloak, each group {group} gets this role, also /customers/{group}");
        let help = format!(
            "write its path, such as /{group}, and switch \"Full group path\" on in the mapper"
        );
        check.tell_new(error(spot, reason).help(help));
    }
}

fn groups(check: Check<'_>, list: &List<String>) -> BTreeSet<String> {
    for group in list.get().into_iter().flatten() {
        one_line(check, group, "write the name of a group, as the provider sends it");
    }
    check.distinct(list, "the group").into_iter().map(|(group, _)| group).collect()
}

fn one_line(check: Check<'_>, given: &Given<String>, help: &str) {
    if let Some((text, spot)) = given.at()
        && (text.trim().is_empty() || text.contains(char::is_control))
    {
        check.tell(error(spot, "this value is empty or has several lines").help(help));
    }
}

fn require_https(check: Check<'_>, given: &Given<HttpUrl>) {
    if let Some((_, spot)) = given.at().filter(|(url, _)| !url.as_str().starts_with("https://")) {
        let help = "write https://…; for a private authority, add `authority`";
        check.tell(error(spot, "without TLS, anyone on the way can forge the answers").help(help));
    }
}
