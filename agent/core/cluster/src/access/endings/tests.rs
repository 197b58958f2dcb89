use serde_json::{from_value, json};

use super::*;
use crate::access::origins::{LEASE, renew};
use crate::access::sign_ins::{Holder, SignIn};
use crate::access::tokens::Token;

const NOW: u64 = 1000;

/// The records of a cluster.
#[derive(Default)]
struct Site(Snapshot);

fn at_provider(name: &str, subject: &str, role: Role) -> Holder {
    Holder::Provider {
        issuer: "https://id".into(),
        subject: subject.into(),
        name: name.into(),
        role,
    }
}

impl Site {
    fn apply(&mut self, changes: &Transaction) {
        self.0 = self.0.after(changes).unwrap();
    }

    /// The origin of all that a client creates.
    fn origin(&self, client: &str) -> Origin {
        let holder = match Grant::named(&self.0, client) {
            Some(Grant::User(user)) => user.holder(),
            Some(Grant::Token(it)) => {
                Holder::Token { name: it.name.clone(), sha256: it.sha256.clone() }
            }
            None => return Origin::of_operator(client),
        };
        Origin::of_holder(&self.0, &holder, NOW)
    }

    /// Adds `token:NAME`, `user:NAME` or `invited:NAME` as an owner. Without an origin, it is as release 0.3 has stored it.
    fn store(&mut self, name: &str, creator: &str, origin: Option<Origin>) {
        let (kind, name) = name.split_once(':').unwrap();
        let mut record = json!({
            "format": 1, "name": name, "role": "owner", "created": NOW, "creator": creator,
            "sha256": format!("{:064x}", self.0.transaction).chars().rev().collect::<String>(), "expires": 2 * LEASE,
            "generation": name, "recovery_codes": 0, "credentials": "c2VhbGVk", "signed_in": NOW,
        });
        record["origin"] = serde_json::to_value(origin).unwrap();
        if kind == "invited" {
            record["invitation"] = json!({"sha256": "ab", "expires": 2 * NOW});
            record["credentials"].take();
            record["signed_in"].take();
        }
        let changes = if kind == "token" {
            changes::create_token(&self.0, &from_value::<Token>(record).unwrap(), 3 * LEASE)
                .unwrap()
        } else {
            Transaction::create(&from_value::<User>(record).unwrap())
        };
        self.apply(&changes);
    }

    /// Each line has a creator and a new record.
    fn with(lines: &[(&str, &str)], has_origins: bool) -> Self {
        let mut site = Self::default();
        for (creator, name) in lines {
            site.store(name, creator, has_origins.then(|| site.origin(creator)));
        }
        site
    }

    /// Carries out a request, and returns the fates of the dependents.
    fn end(
        &mut self,
        (client, keep): (&str, bool),
        request: impl Fn(Ending<'_>) -> Result<Ended, Refusal>,
    ) -> Result<String, Refusal> {
        let ended = request(Ending { records: &self.0, by: &self.origin(client), keep, now: NOW })?;
        self.apply(&ended.transaction);
        let fates = ended.dependents.iter().map(|it| format!("{} {:?}", it.name, it.fate));
        Ok(fates.collect::<Vec<_>>().join(", "))
    }

    fn left(&self) -> String {
        let all = Grant::all(&self.0).into_iter().map(|it| split_tag(&it.sponsor()).0.to_owned());
        all.collect::<Vec<_>>().join(" ")
    }

    fn sign_in(&mut self, holder: &Holder) {
        let random = [u8::try_from(self.0.transaction).unwrap(); 32];
        self.apply(&Transaction::create(&SignIn::new(holder.clone(), &random, NOW).0));
    }
}

const ADMIN: (&str, bool) = ("admin", false);
const FAMILY: [(&str, &str); 7] = [
    ("admin:olga", "user:alice"),
    ("admin", "token:other"),
    ("user:alice", "token:a"),
    ("token:a", "token:b"),
    ("token:b", "user:spare"),
    ("user:spare", "token:c"),
    ("user:spare", "invited:next"),
];

fn olga() -> RevokedOperator {
    from_value(json!({"format": 1, "name": "olga", "created": 7, "creator": "admin"})).unwrap()
}

fn link() -> Invitation {
    Invitation::new(&[7; 32], 60, NOW).unwrap().0
}

#[test]
fn each_loss_of_rights_ends_all_that_has_come_from_them() {
    type Request = fn(Ending<'_>) -> Result<Ended, Refusal>;
    let requests: [(Request, &str); 6] = [
        (|it| it.delete_user("alice"), "token:other"),
        (|it| it.revoke_operator(&olga()), "token:other"),
        (|it| it.reset("alice", &link()), "token:other user:alice"),
        (|it| it.change_role("alice", Role::Admin), "token:other user:alice"),
        (|it| it.sign_out("user:alice"), "token:other user:alice"),
        (|it| it.revoke_token("a"), "token:other user:alice"),
    ];
    for has_origins in [true, false] {
        for (request, left) in requests {
            let mut site = Site::with(&FAMILY, has_origins);
            let fates = site.end(ADMIN, request).unwrap();
            assert!(
                fates.contains("token:b Revoked") && fates.contains("user:next Cancelled"),
                "{fates}"
            );
            assert_eq!(site.left(), left, "{has_origins}: {fates}");
        }
    }
}

#[test]
fn kept_records_still_end_with_their_person_and_invitations_are_never_kept() {
    for has_origins in [true, false] {
        let mut site = Site::with(&FAMILY, has_origins);
        let fates = site.end(("admin", true), |it| it.revoke_token("a")).unwrap();
        assert_eq!(fates, "token:b Kept, token:c Kept, user:next Cancelled, user:spare Kept");
        site.end(ADMIN, |it| it.delete_user("alice")).unwrap();
        assert_eq!(site.left(), "token:other");
    }
}

#[test]
fn open_invitation_of_a_peer_is_cancelled() {
    let mut site = Site::with(&FAMILY, true);
    for (name, client) in [("cellar", "token:c"), ("attic", "token:other")] {
        let mut peer = Peer::new(name.to_owned().try_into().unwrap());
        peer.invite(&"secret".to_owned().into(), NOW);
        site.apply(&Transaction::create(&Peer { inviters: site.origin(client).sponsors, ..peer }));
    }
    site.end(("admin", true), |it| it.delete_user("alice")).unwrap();
    let open = site.0.peers.values().filter(|it| it.value.invitation.is_some());
    assert!(open.map(|it| it.value.name.as_str()).eq(["attic"]));
}

#[test]
fn later_token_with_the_same_name_inherits_nothing() {
    for has_origins in [true, false] {
        let mut site = Site::with(&FAMILY, has_origins);
        site.store("token:a", "admin", Some(site.origin("admin")));
        assert_eq!(site.end(ADMIN, |it| it.revoke_token("a")).unwrap(), "");
        site.end(ADMIN, |it| it.delete_user("alice")).unwrap();
        assert_eq!(site.left(), "token:other");
    }
}

#[test]
fn client_keeps_its_own_access_and_all_that_it_has_created() {
    for client in ["user:spare", "token:c"] {
        let mut site = Site::with(&FAMILY, true);
        site.end((client, false), |it| it.delete_user("alice")).unwrap();
        assert_eq!(site.left(), "token:c token:other user:next user:spare");
    }
}

#[test]
fn client_cannot_remove_itself_and_the_last_owner() {
    let mut site = Site::with(&FAMILY, true);
    let alice = ("user:alice", false);
    assert!(site.end(alice, |it| it.delete_user("alice")).is_err());
    assert!(site.end(alice, |it| it.change_role("alice", Role::Viewer)).is_err());
    assert!(site.end(("admin:olga", false), |it| it.revoke_operator(&olga())).is_err());
    site.end(("user:alice", true), |it| it.delete_user("alice")).unwrap();
    assert!(site.end(("user:spare", true), |it| it.delete_user("spare")).is_err());
    site.end(ADMIN, |it| it.delete_user("spare")).unwrap();
}

#[test]
fn reset_and_promotion_make_the_client_a_sponsor() {
    let people = ["user:alice", "user:bob", "user:carol", "user:dan"].map(|it| ("admin", it));
    let (mut site, alice) = (Site::with(&people, true), ("user:alice", false));
    site.end(alice, |it| it.reset("bob", &link())).unwrap();
    site.end(alice, |it| it.change_role("carol", Role::Viewer)).unwrap();
    site.end(alice, |it| it.change_role("carol", Role::Owner)).unwrap();
    site.end(alice, |it| it.change_role("dan", Role::Viewer)).unwrap();
    let fates = site.end(ADMIN, |it| it.delete_user("alice")).unwrap();
    assert_eq!(fates, "user:bob Cancelled, user:carol Revoked");
    assert_eq!(site.left(), "user:bob user:dan");
    assert_eq!(site.0.users.get("bob").unwrap().value.invitation.as_ref().unwrap().sha256, "");
}

#[test]
fn sign_out_follows_the_subject_and_not_the_name() {
    let mut site = Site::default();
    let [bob, renamed, namesake] = [("bob", "1"), ("robert", "1"), ("bob", "2")]
        .map(|it| at_provider(it.0, it.1, Role::Owner));
    for holder in [&bob, &renamed, &namesake] {
        site.sign_in(holder);
    }
    site.store("token:new", &bob.name(), Some(Origin::of_holder(&site.0, &bob, NOW)));
    site.store("token:old", "oidc:bob", None);
    let refusal = site.end(ADMIN, |it| it.sign_out("oidc:bob")).unwrap_err().to_string();
    assert!(refusal.contains(&bob.name()) && refusal.contains(&namesake.name()), "{refusal}");
    let fates = site.end(ADMIN, |it| it.sign_out("oidc:robert")).unwrap();
    assert_eq!(fates, "token:new Revoked, token:old Revoked");
    assert!(site.0.sign_ins.values().map(|it| &it.value.holder).eq([&namesake]));
    assert!(site.end(ADMIN, |it| it.sign_out(&bob.name())).is_err());
    site.end(ADMIN, |it| it.sign_out(&namesake.name())).unwrap();
}

#[test]
fn rights_from_the_provider_last_while_their_person_signs_in_as_an_owner() {
    let (mut site, bob) = (Site::default(), at_provider("bob", "1", Role::Owner));
    site.store("token:a", &bob.name(), Some(Origin::of_holder(&site.0, &bob, NOW)));
    site.store("user:spare", "token:a", Some(site.origin("token:a")));
    let spare = site.0.users.get("spare").unwrap().value.holder();
    let ends = |site: &Site| {
        let is_valid =
            |now| SignIn::new(spare.clone(), &[1; 32], now).0.view(&site.0, now).is_some();
        let end = site.0.tokens.values().next().unwrap().value.end();
        assert!(is_valid(end - 1) && !is_valid(end));
        end
    };
    assert_eq!(ends(&site), NOW + LEASE);
    for (holder, now, end) in [
        (at_provider("bob", "2", Role::Owner), 2000, NOW + LEASE),
        (at_provider("robert", "1", Role::Owner), 3000, 3000 + LEASE),
        (at_provider("bob", "1", Role::Admin), 4000, 4000),
    ] {
        site.apply(&renew(&site.0, &holder, now));
        assert_eq!(ends(&site), end);
    }
}

#[test]
fn sign_in_of_one_sponsor_does_not_renew_the_lease_of_another() {
    let mut site = Site::default();
    let [alice, bob] =
        [("alice", "1"), ("bob", "2")].map(|it| at_provider(it.0, it.1, Role::Owner));
    let both = Origin::of_holder(&site.0, &bob, NOW).and(Origin::of_holder(&site.0, &alice, NOW));
    site.store("token:a", &alice.name(), Some(both));
    for (holder, now, end) in [(&bob, 2000, NOW + LEASE), (&alice, 3000, 2000 + LEASE)] {
        site.apply(&renew(&site.0, holder, now));
        assert_eq!(site.0.tokens.values().next().unwrap().value.end(), end);
    }
}

#[test]
fn sign_out_of_certificates_ends_all_that_has_come_from_them() {
    for has_origins in [true, false] {
        for (name, left) in [(ALL_OPERATORS, "token:own"), ("admin:olga", "token:other token:own")]
        {
            let mut site = Site::with(&FAMILY, has_origins);
            let bob = at_provider("bob", "1", Role::Owner);
            site.store("token:own", &bob.name(), Some(Origin::of_holder(&site.0, &bob, NOW)));
            site.end(("admin:olga", false), |it| it.sign_out(name)).unwrap();
            assert_eq!(site.left(), left);
            assert!(site.end(ADMIN, |it| it.sign_out(name)).is_err());
        }
    }
}
