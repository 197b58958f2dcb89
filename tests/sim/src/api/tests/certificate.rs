//! The orders of the certificate for `api.name`.

use trilith_cluster::certificate::Failed;
use trilith_types::yaml;

use super::*;
use crate::power::acme::{LIFETIME, with};

const API: &str = "{name: cloud.example.net, acme: {directory: 'https://ca.invalid/dir'}}";

/// Waits for an order, and returns its node and its time.
async fn ordered(index: usize) -> (NodeId, u64) {
    let find = || with(|issuer| issuer.orders.get(index).copied());
    until(async || find().ok_or_else(|| format!("order {index} is missing"))).await
}

#[test]
fn a_new_primary_renews_the_certificate_and_keeps_the_pauses() {
    let mut config = cluster::config(4);
    config.settings.api = Some(yaml::from_str(API).unwrap());
    with_config(config, 12, async || {
        let (_, issued) = ordered(0).await;
        // The primary dies during the renewal.
        let (former, interrupted) = ordered(1).await;
        world().server(former).power_off();
        assert!(interrupted >= issued + LIFETIME / 2);
        with(|it| it.refusal = Some(Failed { reason: "too many".into(), retry_after: 800 }));
        let (next, refused) = ordered(2).await;
        assert!(next != former && refused >= interrupted + 55, "{next} at {refused}");
        world().server(former).power_on();
        until(async || {
            let (_, all) = request(last(), "GET", "/v1/alerts", None, None).await?;
            let text = all.to_string();
            text.contains("the order has failed: too many").then_some(()).ok_or(text)
        })
        .await;

        world().server(next).power_off();
        world().server(next).power_on();
        assert!(ordered(3).await.1 >= refused + 800);
        all_is_well().await;
        assert_eq!(with(|issuer| issuer.orders.len()), 4);
    });
}
