use axum::Router;

use super::access::with_tokens;
use super::*;

fn adapter(node: u16, clients: &[&str]) -> Option<Router> {
    let mut settings = api(node, records()).settings.clone();
    settings.pvc.clients = clients.iter().map(|it| it.parse().unwrap()).collect();
    let api = Api::new(settings, None, Handle::fixed(with_tokens().0));
    crate::pvc::routes(Arc::clone(&api), all(api))
}

/// The status and the text of the answer to `METHOD PATH`.
async fn answer(key: &str, line: &str) -> (u16, String) {
    let (method, path) = line.split_once(' ').unwrap();
    let client =
        Client { from: Ipv4Addr::LOCALHOST.into(), identity: None, identified: Arc::default() };
    let request =
        Request::builder().method(method).uri(format!("/api/v1{path}")).header("X-Api-Key", key);
    let routes = TowerToHyperService::new(adapter(1, &["10.0.0.0/8"]).unwrap());
    let (parts, body) = routes
        .call(request.extension(client).body(Body::empty()).unwrap())
        .await
        .unwrap()
        .into_parts();
    (
        parts.status.as_u16(),
        String::from_utf8_lossy(&to_bytes(body, usize::MAX).await.unwrap()).into(),
    )
}

#[test]
fn the_adapter_is_off_without_clients_and_on_other_nodes_than_coordinators() {
    assert!(adapter(1, &[]).is_none() && adapter(2, &["10.0.0.0/8"]).is_none());
}

#[tokio::test]
async fn the_adapter_applies_the_roles_of_the_api() {
    let (_, [viewer, user, ..]) = with_tokens();
    for line in ["GET /", "GET /vm", "GET /metrics"] {
        assert_eq!(answer("", line).await.0, 401, "{line}");
        assert_eq!(answer(&format!("{viewer}0"), line).await.0, 401, "{line}");
    }
    assert_eq!(answer(&viewer, "POST /vm/web01/state?state=start").await.0, 403);
    for line in [
        "DELETE /vm/web01",
        "POST /provisioner/template/storage?name=a",
        "POST /status?state=true",
        "POST /vm/web01/state?state=disable",
        "POST /vm/web01/tags?action=add&tag=a",
        "POST /vm/web01/node?action=move",
        "POST /node/hv2/domain-state?state=flush",
        "POST /network?vni=5&description=a&nettype=managed",
        "POST /storage/ceph/volume/vms/a?size=1G&force=1",
    ] {
        assert_eq!(answer(&user, line).await.0, 403, "{line}");
    }
}

#[tokio::test]
async fn the_adapter_reads_arguments_strictly_and_names_better_ways() {
    let (_, [.., owner]) = with_tokens();
    for (line, status, text) in [
        ("GET /vm?tag=batch:web&negate=False", 200, "<memory unit='MiB'>1024<"),
        ("GET /vm?limit=%5Eweb.%2B1$", 200, "web01"),
        ("GET /vm/web01/state", 200, r#""state":"stop""#),
        ("GET /node/hv2", 200, r#""provisioned":1024"#),
        ("GET /vm/web", 404, "no VM"),
        ("GET /tasks/0000001f", 404, "no task"),
        ("GET /vm?negate=maybe", 400, "true or false"),
        ("GET /vm?nod=hv1", 400, "only limit, node"),
        ("GET /vm?node=a&node=b", 400, "twice"),
        ("GET /vm?limit=(", 400, "regular expression"),
        ("POST /vm/web01/state?state=on", 400, "one of start"),
        ("DELETE /vm/web01/snapshot?snapshot_name=../..", 400, "name of a snapshot"),
        ("POST /vm/web01/meta?selector=load", 501, "by their memory"),
        ("POST /vm/autobackup", 501, "trilith backup"),
        ("PUT /network/5?mtu=9000", 501, "not mtu"),
        ("POST /provisioner/script?name=debootstrap", 501, "image add debootstrap"),
        ("POST /provisioner/profile?name=a&system_template=b", 404, "no system template"),
        ("DELETE /storage/ceph/pool/vms?yes-i-really-mean-it=yes", 501, "cluster file"),
    ] {
        let found = answer(&owner, line).await;
        assert!(found.0 == status && found.1.contains(text), "{line}: {found:?}");
    }
    for line in ["GET /vm?tag=batch:web&negate=True", "GET /vm?limit=0d", "GET /network"] {
        assert_eq!(answer(&owner, line).await, (200, "[]".into()), "{line}");
    }
}
