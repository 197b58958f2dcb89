//! Creates and revokes tokens, and revokes and restores the certificates of people.

use super::operators::RevokedOperator;
use super::tokens::Token;
use crate::cluster::records::{Key, Refusal, Snapshot, Transaction};

/// Creates a token, or replaces an expired one. `now` is in seconds since 1970-01-01 UTC.
pub fn create_token(records: &Snapshot, token: &Token, now: u64) -> Result<Transaction, Refusal> {
    if records.tokens.get(&token.name).is_some_and(|present| present.value.expires > now) {
        let reason = format!("there is a token {} already: revoke it first", token.name);
        return Err(Refusal::Conflict(reason));
    }
    Ok(records.put(token))
}

/// Revokes a token.
pub fn revoke_token(records: &Snapshot, name: &str) -> Result<Transaction, Refusal> {
    let token = records.tokens.values().find(|token| token.value.name.as_str() == name);
    let token = token.ok_or_else(|| Refusal::missing("token", name))?;
    Ok(Key::of(&token.value).delete(token.version))
}

/// Revokes the certificates of a person. An earlier record stays.
pub fn revoke_operator(records: &Snapshot, record: &RevokedOperator) -> Transaction {
    if records.revoked.contains_key(record.name.as_str()) {
        return Transaction::default();
    }
    Transaction::create(record)
}

/// Accepts the certificates of a person again.
pub fn restore_operator(records: &Snapshot, name: &str) -> Result<Transaction, Refusal> {
    let revoked = records.revoked.get(name);
    let revoked = revoked.ok_or_else(|| Refusal::missing("revoked operator", name))?;
    Ok(Key::<RevokedOperator>::named(name).delete(revoked.version))
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn name_of_a_token_is_free_when_it_has_expired_or_is_revoked() {
        let request = from_value(json!({"name": "ci", "role": "user", "lifetime": 60})).unwrap();
        let (token, _) = Token::new(&request, &[7; 32], "alice", 100);
        let records = Snapshot::default().after(&Transaction::create(&token)).unwrap();
        let revoked = records.after(&revoke_token(&records, "ci").unwrap()).unwrap();
        for (records, now, is_free) in
            [(&records, 159, false), (&records, 160, true), (&revoked, 159, true)]
        {
            let after = create_token(records, &token, now).ok().and_then(|it| records.after(&it));
            assert_eq!(after.is_some(), is_free, "{now}");
        }
        assert_eq!(revoke_token(&revoked, "ci"), Err(Refusal::missing("token", "ci")));
    }

    #[test]
    fn operator_is_revoked_and_restored_once() {
        let bob = json!({"format": 1, "name": "bob", "created": 7, "creator": "alice"});
        let (bob, empty): (RevokedOperator, _) = (from_value(bob).unwrap(), Snapshot::default());
        let revoked = empty.after(&revoke_operator(&empty, &bob)).unwrap();
        assert!(revoke_operator(&revoked, &bob).is_empty());
        let restored = revoked.after(&restore_operator(&revoked, "bob").unwrap()).unwrap();
        assert!(restore_operator(&restored, "bob").is_err());
    }
}
