//! Explains the section `api`.

use trilith_config::cluster_file::api::{Acme, AcmeDns, Api, Files, GROUPS_CLAIM, Oidc, SCOPES};
use trilith_types::names::Certificates;

use super::{Fact, Section, fact, list, section, setting};

pub(super) fn api(api: &Api) -> Section {
    let Api { name, certificate, acme, oidc } = api;
    let mut facts = vec![fact("address", format!("https://{name}"), "name given")];
    if let Some(Files { file, key_file }) = certificate {
        let value = format!("{file}, key in {key_file}");
        facts.push(fact("certificate", value, "given: only coordinators get them"));
    }
    facts.extend(acme.iter().flat_map(acme_facts));
    facts.extend(oidc.iter().flat_map(oidc_facts));
    section("api", facts)
}

fn acme_facts(acme: &Acme) -> Vec<Fact> {
    let Acme { directory, authority, contact, dns } = acme;
    let mut facts =
        vec![fact("acme directory", directory, "given"), trust("acme trusts", authority.as_ref())];
    facts.extend(contact.iter().map(|it| fact("acme contact", it, "given")));
    if let Some(AcmeDns { server, zone, cname }) = dns {
        let place = format!("DNS-01 in {zone} at {} port {}", server.address, server.port);
        let key =
            format!("{}, {}, in secret {}", server.key, server.algorithm.name(), server.secret);
        facts.extend([fact("acme challenge", place, "given"), fact("acme key", key, "given")]);
        facts
            .extend(cname.iter().map(|it| fact("acme record", it, "given: the target of a CNAME")));
    } else {
        let because = "no DNS server is given: the authority must reach port 443";
        facts.push(fact("acme challenge", "TLS-ALPN-01", because));
    }
    facts
}

fn oidc_facts(oidc: &Oidc) -> Vec<Fact> {
    let Oidc { issuer, client_id, secret, authority, scopes, groups_claim, roles } = oidc;
    let kind =
        secret.as_ref().map_or_else(|| "public".to_owned(), |it| format!("with secret {it}"));
    let mut facts = vec![
        fact("oidc issuer", issuer, "given"),
        trust("oidc trusts", authority.as_ref()),
        fact("oidc client", format!("{client_id}, {kind}"), "given"),
        setting("oidc scopes", &list(scopes, "only openid"), &list(SCOPES, "")),
        setting("oidc groups claim", &groups_claim.as_str(), &GROUPS_CLAIM),
    ];
    for (role, groups) in ["viewer", "user", "admin", "owner"].into_iter().zip(roles.groups()) {
        facts.push(fact(format!("role {role}"), list(groups, "no group"), "given"));
    }
    facts
}

fn trust(name: &str, authority: Option<&Certificates>) -> Fact {
    let usual = "the authorities of the image";
    setting(name, &authority.map_or(usual, |_| "a private authority"), &usual)
}
