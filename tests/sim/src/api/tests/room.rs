//! VMs that release their memory.

use super::*;

#[test]
fn released_memory_goes_to_one_vm_at_a_time() {
    on_cluster(7, async || {
        let (_, list) = request(id(1), "GET", "/v1/nodes", None, None).await.unwrap();
        let room = list["nodes"][3]["room"].as_u64().unwrap();
        for name in ["one", "two"] {
            let mut body = small_vm(name, (room * 3 / 5) >> 20 << 20);
            body["power"] = json!("off");
            body["spec"]["release_memory"] = json!(true);
            body["spec"]["placement"] = json!({"nodes": ["n4"]});
            change("POST", "/v1/vms", Some(body)).await;
        }
        let (on, off) = (json!({"power": "on"}), json!({"power": "cut"}));
        let start = async |path: &str| request(id(1), "PATCH", path, Some(on.clone()), None).await;
        change("PATCH", "/v1/vms/one", Some(on.clone())).await;
        let (status, problem) = start("/v1/vms/two").await.unwrap();
        assert!(status == 409 && problem.to_string().contains("released"), "{problem}");
        change("PATCH", "/v1/vms/one", Some(off)).await;
        let two = until(async || match start("/v1/vms/two").await? {
            (202, vm) => Ok(vm),
            other => Err(format!("{other:?}")),
        })
        .await;
        assert_eq!(host(&serde_json::from_value(two["id"].clone()).unwrap()).await, id(4));
        assert_eq!(start("/v1/vms/one").await.unwrap().0, 409);
    });
}
