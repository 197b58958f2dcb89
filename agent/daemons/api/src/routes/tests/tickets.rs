use trilith_cluster::access::tickets::PATHS;
use trilith_cluster::vms::Start;
use trilith_endpoints::least_role;
use trilith_types::names::VmId;
use trilith_types::vms::{Power, RunState, Seen};

use super::access::{bearer, operations};
use super::*;

/// The API of a node in a cluster in which `web01` and `web02` run on node 2.
fn with_running_vms(node: u16) -> Shared {
    let mut records = records();
    let mut vm = records.vm_named("web01").unwrap().clone();
    records.snapshot.vms.remove(&vm.value.id);
    vm.value.power = Power::On;
    (vm.value.place.start, vm.value.place.starts) =
        (Some(Start { boot: "b".into(), number: 1 }), 1);
    for number in [1, 2] {
        let id = VmId::try_from(format!("00000000-0000-4000-8000-{number:012}")).unwrap();
        (vm.value.id, vm.value.name) = (id.clone(), format!("web0{number}").try_into().unwrap());
        report(&mut records, 2).vms.insert(id.clone(), Seen::new(1, RunState::Running));
        records.snapshot.vms.insert(id, vm.clone());
    }
    api(node, records)
}

/// The answer to a request for a ticket for `web01`.
async fn request(api: &Shared, query: &str) -> (StatusCode, HeaderMap, Value) {
    let request = Request::post(format!("/v1/vms/web01/ticket{query}")).body(Body::empty());
    send_to(Arc::clone(api), Some(Right::Upgrade), request.unwrap()).await
}

async fn ticket(api: &Shared) -> String {
    request(api, "").await.2["ticket"].as_str().unwrap().to_owned()
}

/// The status of a request with a ticket. Without the header `Upgrade`, an accepted one gets 426.
async fn status(api: &Shared, ticket: &str, method: &str, path: &str) -> u16 {
    let request = bearer(ticket).method(method).uri(path).body(Body::empty());
    send_to(Arc::clone(api), None, request.unwrap()).await.0.as_u16()
}

#[tokio::test]
async fn only_the_node_of_the_vm_issues_and_accepts_a_ticket() {
    let (other, own) = (with_running_vms(1), with_running_vms(2));
    assert_eq!(request(&other, "").await.1[LOCATION], "https://10.0.0.2/v1/vms/web01/ticket");
    let planned = json!({"lifetime": 60, "url": "https://10.0.0.2/v1/vms/web01"});
    assert_eq!(request(&own, "?plan=true").await.2, planned);
    let ticket = ticket(&own).await;
    for (api, expected) in [(&other, 401), (&own, 426), (&own, 401)] {
        assert_eq!(status(api, &ticket, "GET", "/v1/vms/web01/console").await, expected);
    }
}

#[tokio::test]
async fn a_ticket_opens_no_other_route_and_no_other_vm() {
    let api = with_running_vms(2);
    for (method, path) in operations().into_iter().filter(|it| least_role(&it.0, &it.1).is_some()) {
        let expected = if PATHS.contains(&path.as_str()) { 426 } else { 401 };
        let uri = path.replace("{name}", "web01");
        assert_eq!(
            status(&api, &ticket(&api).await, &method, &uri).await,
            expected,
            "{method} {path}"
        );
    }
    for path in ["/v1/vms/web02/console", "/v1/vms/none/screen"] {
        assert_eq!(status(&api, &ticket(&api).await, "GET", path).await, 403, "{path}");
    }
}
