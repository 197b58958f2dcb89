//! Shares, and their gateways after a rollout.

use trilith_cluster::rollout::command::Command;
use trilith_types::version::Version;

use super::*;

async fn read(path: &str) -> Value {
    until(async || match request(id(4), "GET", path, None, None).await? {
        (200, answer) => Ok(answer),
        other => Err(format!("{path}: {other:?}")),
    })
    .await
}

/// Waits until all shares serve with a release. Returns the highest number that were down for it at the same time.
async fn all_serve(release: &str) -> usize {
    let (end, mut most) = (world().elapsed() + Duration::from_mins(150), 0);
    loop {
        let list = read("/v1/shares").await;
        let all = list["shares"].as_array().unwrap();
        let new = || all.iter().filter(|it| it["spec"]["release"] == release);
        let down = new().filter(|it| it["state"] != "serving").count();
        most = most.max(down);
        if down == 0 && new().count() == all.len() {
            return most;
        }
        assert!(world().elapsed() < end, "{list}");
        // A restart takes longer than this.
        sleep(SECOND).await;
    }
}

#[test]
fn gateways_keep_their_secrets_and_follow_a_release_one_at_a_time() {
    on_cluster(7, async || {
        for number in 1..=3 {
            let body = json!({
                "name": format!("s{number}"), "kind": "iscsi", "size": 1 << 30, "memory": 2 * MEMORY,
                "clients": ["iqn.one"], "address": format!("198.51.100.10{number}/24"),
            });
            change("POST", "/v1/shares", Some(body)).await;
        }
        all_serve("1").await;
        let secret = read("/v1/shares/s1/secret").await;
        change("PATCH", "/v1/shares/s1", Some(json!({"clients": ["iqn.two"]}))).await;
        let version = Version::number(2);
        let upgrade = Command::Upgrade { version, again: false, without: [].into() };
        node::command(id(1), upgrade).await.unwrap();
        assert_eq!(all_serve("2").await, 1);
        assert_eq!(read("/v1/shares/s1/secret").await, secret);
        change("PATCH", "/v1/shares/s1", Some(json!({"new_secret": true}))).await;
        assert_ne!(read("/v1/shares/s1/secret").await, secret);
        change("DELETE", "/v1/shares/s1", None).await;
        all_is_well().await;
    });
}
