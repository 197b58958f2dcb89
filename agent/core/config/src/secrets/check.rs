//! Checks that the secrets of a bundle are complete and consistent. Problems name the entry and never contain its
//! value.

use std::collections::BTreeSet;

use trilith_types::names::is_uuid;
use trilith_types::problem::Problem;

use super::ceph_key::KeyType;
use super::certificate::{Certificate, CertificateError};
use super::needs::{CertificateNames, Needs};
use super::services::Entry;
use super::{Ceph, Identity, NodeSecrets, Postgres, Secret, ZooKeeper};

/// The longest password, in bytes. A longer text is certainly a wrong file.
const LONGEST: usize = 1024;

/// Returns all problems with the secrets of a node that needs `needs`.
pub fn check(secrets: &NodeSecrets, needs: &Needs) -> Vec<Problem> {
    let NodeSecrets { identity, ceph, zookeeper, postgres, bgp, ssh_host_key, named, recovery: _ } =
        secrets;
    let mut checker = Checker { problems: Vec::new() };
    checker.identity(identity, needs);
    // A problem with the authority would appear again in each certificate.
    if checker.problems.is_empty() {
        checker.service(Entry::Libvirt, secrets, Some(&needs.names.libvirt()));
        checker.service(Entry::Patroni, secrets, None);
        checker.service(Entry::Api, secrets, Some(&needs.names.api()));
    }
    for entry in [Entry::RecordsWriter, Entry::RecordsReader] {
        if let Some(password) = secrets.further(entry) {
            checker.password(&format!("named.{}", entry.name()), password);
        }
    }
    checker.ceph(ceph, &needs.ceph);
    checker.zookeeper(zookeeper, needs.coordinator);
    checker.postgres(postgres.as_ref(), needs.coordinator);
    checker.password("bgp", bgp);
    checker.host_key(ssh_host_key);
    for name in &needs.named {
        let entry = format!("named.{name}");
        match named.get(name) {
            Some(secret) => checker.password(&entry, secret),
            None => checker.missing(&entry, "the cluster file refers to it"),
        }
    }
    checker.problems
}

struct Checker {
    problems: Vec<Problem>,
}

impl Checker {
    fn wrong(&mut self, entry: &str, reason: impl Into<String>) {
        self.problems.push(Problem { object: format!("secret {entry}"), reason: reason.into() });
    }

    fn missing(&mut self, entry: &str, why: &str) {
        let help = "make a new bundle with `trilith cluster bundle`";
        self.wrong(entry, format!("is missing, and {why}: {help}"));
    }

    /// Checks that a password is a single line, so that it fits into a configuration file.
    fn password(&mut self, entry: &str, secret: &Secret) {
        let text = secret.reveal();
        if text.is_empty() {
            self.wrong(entry, "is empty");
        } else if text.len() > LONGEST || text.contains(char::is_control) {
            self.wrong(entry, format!("is not one line of at most {LONGEST} bytes"));
        }
    }

    fn identity(&mut self, identity: &Identity, needs: &Needs) {
        let Identity { authority, certificate, key } = identity;
        let authorities = self.readable("identity.authority", Certificate::read_all(authority));
        let own = self.readable("identity.certificate", Certificate::read(certificate));
        let (Some(authorities), Some(own)) = (authorities, own) else { return };
        if !authorities.iter().all(|authority| authority.authority) {
            self.wrong("identity.authority", "has a certificate that is not an authority's");
        }
        if !authorities.iter().any(|authority| own.is_signed_by(authority)) {
            self.wrong("identity.certificate", "is not signed by the cluster's authority");
        }
        if !(own.server && own.client) {
            self.wrong("identity.certificate", "is not valid for both clients and servers");
        }
        if own.names.common != needs.names.common {
            let reason =
                format!("is not this node's: its subject is not CN={}", needs.names.common);
            self.wrong("identity.certificate", reason);
        }
        let missing = needs.names.missing_from(&own.names);
        if !missing.is_empty() {
            let missing: Vec<String> = missing.into_iter().collect();
            let reason = format!("is not this node's: it lacks {}", missing.join(", "));
            self.wrong("identity.certificate", reason);
        }
        match own.belongs_to(key) {
            Ok(true) => {}
            Ok(false) => self.wrong("identity.key", "does not match the certificate"),
            Err(error) => self.wrong("identity.key", error.to_string()),
        }
    }

    /// Checks a service's own certificate, if the bundle has one. `names` are the names that it needs; `None`: it needs
    /// none.
    fn service(&mut self, entry: Entry, secrets: &NodeSecrets, names: Option<&CertificateNames>) {
        if secrets.further(entry).is_none() {
            return;
        }
        let name = format!("named.{}", entry.name());
        let Some(identity) = secrets.identity_of(entry) else {
            return self.wrong(&name, "is not a key followed by its certificate");
        };
        let Some(own) = self.readable(&name, Certificate::read(&identity.certificate)) else {
            return;
        };
        let authorities = Certificate::read_all(&identity.authority).unwrap_or_default();
        if !authorities.iter().any(|authority| own.is_signed_by(authority)) {
            self.wrong(&name, "is not signed by the cluster's authority");
        }
        if own.belongs_to(&identity.key) != Ok(true) {
            self.wrong(&name, "has a key that does not match its certificate");
        }
        let differs = |names: &CertificateNames| {
            own.names.common != names.common || !names.missing_from(&own.names).is_empty()
        };
        if names.is_some_and(differs) {
            self.wrong(&name, "is not this node's");
        }
    }

    fn readable<T>(&mut self, entry: &str, read: Result<T, CertificateError>) -> Option<T> {
        read.map_err(|error| self.wrong(entry, error.to_string())).ok()
    }

    fn ceph(&mut self, ceph: &Ceph, needed: &BTreeSet<String>) {
        let Ceph { fsid, keys, libvirt_uuid } = ceph;
        for (entry, uuid) in [("ceph.fsid", fsid), ("ceph.libvirt_uuid", libvirt_uuid)] {
            if !is_uuid(uuid) {
                self.wrong(entry, "is not a UUID in lower case");
            }
        }
        for entity in needed {
            let entry = format!("ceph.keys.{entity}");
            match keys.get(entity) {
                None => self.missing(&entry, "this node uses it"),
                Some(key) if KeyType::of(key).is_some() => {}
                Some(_) => self.wrong(&entry, "is not a Ceph key"),
            }
        }
    }

    fn zookeeper(&mut self, zookeeper: &ZooKeeper, coordinator: bool) {
        self.password("zookeeper.agent", &zookeeper.agent);
        match &zookeeper.patroni {
            Some(patroni) => self.password("zookeeper.patroni", patroni),
            None if coordinator => self.missing("zookeeper.patroni", "this node is a coordinator"),
            None => {}
        }
    }

    fn postgres(&mut self, postgres: Option<&Postgres>, coordinator: bool) {
        match postgres {
            Some(Postgres { superuser, replication, rewind }) => {
                self.password("postgres.superuser", superuser);
                self.password("postgres.replication", replication);
                self.password("postgres.rewind", rewind);
            }
            None if coordinator => self.missing("postgres", "this node is a coordinator"),
            None => {}
        }
    }

    fn host_key(&mut self, key: &Secret) {
        let read = ssh_key::PrivateKey::from_openssh(key.reveal());
        let good = |key: ssh_key::PrivateKey| {
            key.algorithm() == ssh_key::Algorithm::Ed25519 && !key.is_encrypted()
        };
        if !read.is_ok_and(good) {
            self.wrong("ssh_host_key", "is not an unencrypted OpenSSH ed25519 key");
        }
    }
}
