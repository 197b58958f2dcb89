use std::time::Duration;

use trilith_cluster::records::format::FOURTEENTH;
use trilith_config::secrets::sealing::Sealer;

use super::*;

/// A digest without a key.
const PLAIN: &str = "0123456789ab";

/// A coordinator with this key, and a VM with the label of release 0.3. The other node knows this format.
fn coordinator(key: &str, format: u16) -> Shared {
    let mut settings = api(1, records()).settings.clone();
    settings.sealer = Some(Sealer::new(key.to_owned().into()));
    let mut records = records();
    let mut vm = records.vm_named("web01").unwrap().value.clone();
    vm.spec.labels = serde_json::from_value(json!({"trilith.seed": PLAIN})).unwrap();
    records.snapshot.set(&Key::of(&vm), &vm, 3, 16);
    for (id, format) in [(1_u16, FOURTEENTH), (2, format)] {
        let node = NodeVms { format, ..report(&mut records, id).clone() };
        records.snapshot.set(&Key::report(NodeId::try_from(id).unwrap()), &node, 0, 1);
    }
    Api::new(settings, None, Handle::in_memory(records))
}

async fn keyed(api: Shared, right: Right) -> (StatusCode, Value) {
    let body = Body::from(json!({"digests": [PLAIN]}).to_string());
    let request = Request::post("/v1/seed-digests").body(body).unwrap();
    let (status, _, answer) = send_to(api, Some(right), request).await;
    (status, answer["digests"][0].clone())
}

#[tokio::test]
async fn digest_depends_on_the_key_and_viewers_get_none() {
    let (status, own) = keyed(coordinator("key", FOURTEENTH), Right::Upgrade).await;
    assert_eq!((status, own.as_str().map(str::len)), (StatusCode::OK, Some(32)));
    assert_ne!(keyed(coordinator("other", FOURTEENTH), Right::Upgrade).await.1, own);
    assert_eq!(keyed(coordinator("key", FOURTEENTH), Right::Look).await.0, StatusCode::FORBIDDEN);
}

#[tokio::test(start_paused = true)]
async fn old_label_gets_the_key_once_all_nodes_are_upgraded() {
    for format in [FORMAT_OF_0_3, FOURTEENTH] {
        let api = coordinator("key", format);
        let work = crate::seed::digests::convert(Arc::clone(&api));
        tokio::time::timeout(Duration::from_secs(5), work).await.unwrap_err();
        let vm = json!(api.records.state().unwrap().vm_named("web01").unwrap().value);
        let (_, new) = keyed(api, Right::Upgrade).await;
        let expected = if format == FOURTEENTH { new } else { json!(PLAIN) };
        assert_eq!(vm["spec"]["labels"]["trilith.seed"], expected);
    }
}
