//! Automatic balancing. Each node has 32 CPUs, of which its services keep a few.

use std::collections::BTreeMap;

use trilith_core::cluster::records::Key;
use trilith_core::cluster::vms::NodeVms;
use trilith_core::config::cluster_file::Balance;
use trilith_core::node::render::monitor::METRICS;
use trilith_core::types::status::hosting::Hosting;
use trilith_host::fs::Durability;

use super::*;

fn in_mode(mode: Balance, seed: u64, test: impl AsyncFnOnce() + Send) {
    let mut config = cluster::config(4);
    (config.settings.balance, config.settings.survive) = (mode, 1);
    with_config(config, seed, test);
}

async fn get(path: &str) -> Value {
    let (status, answer) = request(id(1), "GET", path, None, None).await.unwrap();
    assert_eq!(status, 200, "{path}: {answer}");
    answer
}

fn hosting(node: u16) -> Hosting {
    let report = zookeeper::entry(&Key::report(id(node)).path()).unwrap();
    serde_json::from_slice::<NodeVms>(&report).unwrap().hosting.unwrap()
}

/// Starts a VM on a node, and then permits these nodes. Unlike a move, this gives it no rest.
async fn put(name: &str, memory: u64, node: &str, permitted: &[&str]) {
    let mut body = small_vm(name, memory);
    body["spec"]["cpus"] = json!(16);
    body["spec"]["placement"] = json!({"nodes": [node]});
    change("POST", "/v1/vms", Some(body)).await;
    let path = format!("/v1/vms/{name}");
    let mut spec = get(&path).await["spec"].clone();
    spec["placement"] = json!({"nodes": permitted});
    change("PATCH", &path, Some(json!({"spec": spec}))).await;
}

/// The actions of all automatic moves, which must be done.
async fn moves() -> Vec<String> {
    let list = get("/v1/tasks").await;
    let own = list["tasks"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|it| it["creator"] == "automatic balancing");
    let mut all = Vec::new();
    for task in own {
        let task = ended(&format!("/v1/tasks/{}", task["id"].as_str().unwrap())).await;
        assert_eq!(task["state"], "done", "{task}");
        all.push(task["action"].as_str().unwrap().to_owned());
    }
    all
}

/// The seconds that each VM got and waited on each node.
#[derive(Default)]
struct Monitors(BTreeMap<(u16, String), [usize; 2]>);

impl Monitors {
    /// Lets time pass in which each VM wants so many CPUs.
    async fn run(&mut self, minutes: usize, cpus: usize) {
        for _ in 0..minutes * 6 {
            // The period of the real monitor.
            sleep(10 * SECOND).await;
            for node in 1..=4 {
                self.measure(node, 10 * cpus);
            }
        }
    }

    fn measure(&mut self, node: u16, demand: usize) {
        let (own, time, mut lines) = (hosting(node), world().elapsed().as_millis(), Vec::new());
        for vm in own.vms.values() {
            let share = demand.min(10 * own.cpus / own.vms.len());
            let [used, waited] = self.0.entry((node, vm.name.clone())).or_default();
            *used += share;
            *waited += demand - share;
            let labels = format!("{{node=\"n{node}\",vm=\"{}\"}}", vm.name);
            lines.push(format!("trilith_vm_cpu_seconds_total{labels} {used} {time}"));
            lines.push(format!("trilith_vm_cpu_waiting_seconds_total{labels} {waited} {time}"));
        }
        world().server(id(node)).write(METRICS, lines.join("\n"), Durability::Cached);
    }
}

#[test]
fn noise_moves_nothing_and_a_steady_load_moves_one_vm() {
    in_mode(Balance::Auto, 21, async || {
        // The hypervisor has the most free memory, so memory is no reason to leave it.
        for name in ["a", "b", "c"] {
            put(name, MEMORY, "n4", &[]).await;
        }
        let mut monitors = Monitors::default();
        for (minutes, cpus) in [(6, 16), (3, 2), (7, 13)] {
            monitors.run(minutes, cpus).await;
            assert_eq!(get("/v1/balance").await["suggestions"], json!([]));
        }
        assert_eq!(moves().await, [""; 0]);
        monitors.run(18, 13).await;
        let (all, state) = (moves().await, get("/v1/balance").await);
        assert!(all.len() == 1 && all[0].contains("waited for CPUs"), "{all:?}, {state}");
        assert_eq!((hosting(4).vms.len(), &state["suggestions"]), (2, &json!([])));
    });
}

#[test]
fn an_empty_node_is_refilled_unless_that_takes_the_reserve() {
    in_mode(Balance::Auto, 22, async || {
        let tenth = (hosting(1).room / 10) >> 20 << 20;
        // Only n2 can take over the large VM, and not beside a small one.
        put("large", 9 * tenth, "n3", &["n2", "n3"]).await;
        put("fixed", 4 * tenth, "n1", &["n1"]).await;
        put("small", 2 * tenth, "n1", &["n1", "n2"]).await;
        let mut monitors = Monitors::default();
        monitors.run(8, 0).await;
        assert_eq!(moves().await, [""; 0]);
        change("DELETE", "/v1/vms/large", None).await;
        monitors.run(6, 0).await;
        let all = moves().await;
        assert!(all.len() == 1 && all[0].contains("from n1 to n2: VMs take"), "{all:?}");
    });
}

#[test]
fn a_broken_rule_is_repaired_after_a_hold() {
    in_mode(Balance::Auto, 23, async || {
        let hold = Some(json!({"seconds": 240}));
        assert!(request(id(1), "PUT", "/v1/hold", hold, None).await.unwrap().0 < 300);
        put("web", MEMORY, "n4", &["n2"]).await;
        let mut monitors = Monitors::default();
        monitors.run(3, 0).await;
        assert_eq!(moves().await, [""; 0]);
        monitors.run(4, 0).await;
        assert_eq!(moves().await, ["balance from n4 to n2: n4 is not one of the requested nodes"]);
    });
}

#[test]
fn a_suggestion_causes_no_move_no_write_and_no_alert() {
    in_mode(Balance::default(), 24, async || {
        put("web", MEMORY, "n4", &["n2"]).await;
        let mut monitors = Monitors::default();
        monitors.run(4, 1).await;
        let entries =
            || [Key::report(id(4)).path(), Key::places().path()].map(|it| zookeeper::entry(&it));
        let before = entries();
        monitors.run(2, 1).await;
        assert_eq!(get("/v1/balance").await["suggestions"][0]["to"], "n2");
        assert!(before == entries() && moves().await.is_empty());
        all_is_well().await;
    });
}
