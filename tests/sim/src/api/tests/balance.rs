//! Automatic balancing. Simulated minutes are slow without optimisation, so the clusters are small.

use std::collections::BTreeMap;

use trilith_cluster::records::Key;
use trilith_cluster::rollout::command::Command;
use trilith_cluster::vms::NodeVms;
use trilith_config::cluster_file::Balance;
use trilith_host::fs::Durability;
use trilith_node::render::monitor::METRICS;
use trilith_types::status::hosting::Hosting;
use trilith_types::version::Version;

use super::*;

fn in_mode(mode: Balance, nodes: u16, seed: u64, test: impl AsyncFnOnce() + Send) {
    let mut config = cluster::config(nodes);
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
    body["spec"]["placement"] = json!({"nodes": [node]});
    change("POST", "/v1/vms", Some(body)).await;
    // The schedule of backups runs at once for the first VM of a cluster.
    until(async || numbers(STATE).pop().ok_or_else(|| "no schedule has run".to_owned())).await;
    if permitted == [node] {
        return;
    }
    let path = format!("/v1/vms/{name}");
    let spec = json!({"placement": {"nodes": permitted}});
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

/// So many tenths of the free memory of a node, in whole MiB.
fn tenths(node: u16, count: u64) -> u64 {
    (hosting(node).room / 10 * count) >> 20 << 20
}

/// Waits until a field of the state of balancing has a text.
async fn shows(field: &str, text: &str) {
    until(async || {
        let state = get("/v1/balance").await;
        state[field]
            .to_string()
            .contains(text)
            .then_some(())
            .ok_or_else(|| format!("no {text} in {state}"))
    })
    .await;
}

/// Lets more time pass than a broken rule needs for its move.
async fn nothing_moves() {
    shows("suggestions", "web").await;
    sleep(105 * SECOND).await;
    assert_eq!(moves().await, [""; 0]);
}

/// The seconds that each VM got and waited on each node.
#[derive(Default)]
struct Monitors(BTreeMap<(u16, String), [usize; 2]>);

impl Monitors {
    /// Lets time pass in which each VM but `idle` wants so many tenths of the CPUs. Returns the state of balancing.
    async fn minute(&mut self, load: usize) -> Value {
        for _ in 0..6 {
            // The period of the real monitor.
            sleep(10 * SECOND).await;
            self.measure(1, load);
            self.measure(2, load);
        }
        get("/v1/balance").await
    }

    fn measure(&mut self, node: u16, load: usize) {
        let (own, time, mut lines) = (hosting(node), world().elapsed().as_millis(), Vec::new());
        let rivals = own.vms.values().filter(|vm| vm.name != "idle").count();
        for vm in own.vms.values() {
            let demand = if vm.name == "idle" { 0 } else { load * own.cpus };
            let share = demand.min(10 * own.cpus / rivals.max(1));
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
    in_mode(Balance::Auto, 2, 21, async || {
        // With this VM, free memory is no reason for a move.
        put("idle", tenths(2, 5), "n2", &["n2"]).await;
        put("one", MEMORY, "n1", &["n1", "n2"]).await;
        put("two", MEMORY, "n1", &["n1", "n2"]).await;
        assert!(hosting(2).room < hosting(1).room && hosting(2).cpus >= hosting(1).cpus);
        let mut monitors = Monitors::default();
        for load in [6, 6, 0, 6, 6, 6, 6, 6, 6, 6, 6] {
            assert_eq!(monitors.minute(load).await["suggestions"], json!([]));
        }
        let calm = json!({"mode": "auto", "suggestions": [], "unmeasured": []});
        let end = world().elapsed() + Duration::from_mins(12);
        loop {
            let state = monitors.minute(6).await;
            if hosting(1).vms.len() == 1 && state == calm {
                break;
            }
            assert!(world().elapsed() < end, "{state}");
        }
        let all = moves().await;
        assert!(all.len() == 1 && all[0].contains("on n1 have waited for CPUs"), "{all:?}");
    });
}

#[test]
fn a_move_waits_for_a_rollout_and_for_ceph_and_keeps_the_reserve() {
    in_mode(Balance::Auto, 4, 22, async || {
        // Only n2 can take over the large VM, and not beside the small one.
        put("large", tenths(2, 9), "n3", &["n2", "n3"]).await;
        put("idle", tenths(4, 5), "n4", &["n4"]).await;
        let upgrade = Command::Upgrade {
            version: Version::number(2),
            again: false,
            without: BTreeSet::new(),
        };
        node::command(id(1), upgrade).await.unwrap();
        node::command(id(1), Command::Pause).await.unwrap();
        put("web", tenths(2, 2), "n1", &["n2", "n4"]).await;
        nothing_moves().await;
        assert!(hosting(2).room > hosting(4).room, "n2 must be the first choice");
        shows("paused", "rollout").await;
        ceph::stall("other", true);
        node::command(id(1), Command::Abort).await.unwrap();
        shows("paused", "Ceph").await;
        assert_eq!(moves().await, [""; 0]);
        ceph::stall("other", false);
        shows("suggestions", "[]").await;
        assert_eq!(moves().await, ["balance from n1 to n4: n1 is not one of the requested nodes"]);
    });
}

#[test]
fn by_default_a_suggestion_causes_no_move() {
    in_mode(Balance::default(), 2, 24, async || {
        put("web", MEMORY, "n1", &["n2"]).await;
        nothing_moves().await;
        all_is_well().await;
    });
}
