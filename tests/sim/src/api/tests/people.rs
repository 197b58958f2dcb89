//! Invitations and codes that reach all coordinators at once.

use trilith_cluster::access::people::codes;
use trilith_types::yaml;

use super::*;

/// Returns the answer of the only coordinator that accepts a request.
async fn race(path: &str, body: Value) -> Value {
    // The copies of the records follow the previous change.
    sleep(SECOND).await;
    let ask = |node| Box::pin(request(id(node), "POST", path, Some(body.clone()), None));
    let (first, second, third) = tokio::join!(ask(1), ask(2), ask(3));
    let mut all = [first.unwrap(), second.unwrap(), third.unwrap()];
    all.sort_by_key(|it| it.0);
    assert_eq!(all.each_ref().map(|it| it.0), [200, 401, 401], "{all:?}");
    all[0].1.take()
}

#[test]
fn invitations_and_codes_count_once_in_the_cluster() {
    let mut config = cluster::config(4);
    // Only simulated clusters with this section have the key for the credentials.
    config.settings.api = Some(yaml::from_str("name: cloud.test").unwrap());
    with_config(config, 7, async || {
        let body = json!({"name": "alice", "role": "user"});
        let (status, user) = request(last(), "POST", "/v1/users", Some(body), None).await.unwrap();
        assert_eq!(status, 201, "{user}");
        let secret = user["link"].as_str().unwrap().rsplit('=').next();
        let (key, password) = (codes::key(&[7; 32]), "correct horse battery");
        let step = user["created"].as_u64().unwrap() / codes::PERIOD;
        let [first, next] = [step, step + 1].map(|it| json!(codes::code(key.reveal(), it)));
        let form = json!({"invitation": secret, "password": password, "totp": key, "code": first});
        let signed = race("/v1/invitation/accept", form).await;
        for code in [&next, &signed["recovery_codes"][0]] {
            race("/v1/sign-in", json!({"name": "alice", "password": password, "code": code})).await;
        }
    });
}
