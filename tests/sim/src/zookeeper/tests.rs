use std::assert_matches;
use std::path::PathBuf;

use tokio::time::{Instant, sleep, timeout};
use trilith_node::render::records::WRITER;
use trilith_node::render::rollout::settings::ACCOUNT;
use trilith_zookeeper::{ANY, Access, Change, Options, RootAccounts, Store, StoreError};
use zookeeper_client::Error;

use super::*;
use crate::cluster::config;
use crate::contract;
use crate::world::network::Disturbance;
use crate::world::process::Process;
use crate::world::simulate;

const SECOND: Duration = Duration::from_secs(1);

fn node(id: u16) -> NodeId {
    id.try_into().unwrap()
}

/// Runs a test in a process on the last node, once the servers have their quorum.
fn run(nodes: u16, test: impl AsyncFnOnce() + Send + 'static) {
    let main = async move || {
        for server in world().servers.values() {
            server.power_on();
        }
        sleep(25 * SECOND).await;
        assert!(has_quorum());
        let process = Process::new(&world().server(node(nodes)), "test");
        let test = process.spawn_local(async move { timeout(300 * SECOND, test()).await });
        test.await.unwrap().unwrap();
    };
    simulate(config(nodes), 1, main).unwrap();
}

fn options(servers: &[NodeId]) -> Options {
    let servers = servers.iter().map(|id| format!("10.30.1.{id}:2281")).collect();
    // The agents' account may create entries in `/`.
    let agents = (ACCOUNT.to_owned(), trilith_controller::settings().unwrap().password);
    let accounts = vec![("test".to_owned(), "secret".to_owned()), agents];
    Options { servers, certificates: PathBuf::new(), accounts, session: 10 * SECOND }
}

fn all() -> [NodeId; 3] {
    [1, 2, 3].map(node)
}

fn with_role(wanted: Role) -> NodeId {
    all().into_iter().find(|id| role(*id) == Some(wanted)).unwrap()
}

async fn connect(servers: &[NodeId]) -> Store {
    Store::connect(&options(servers)).await.unwrap()
}

async fn create(store: &Store, path: &str, ephemeral: bool) -> Result<(), StoreError> {
    let access =
        vec![Access::Account { name: "test".into(), password: "secret".into(), write: true }];
    store
        .change(vec![Change::Create { path: path.into(), data: b"1".into(), access, ephemeral }])
        .await
}

/// The loss of all packets that a node sends.
fn silence(node: NodeId) -> Disturbance {
    Disturbance { from: Some(node), to: None, network: None, delay: None }
}

#[test]
fn model_passes_the_contract_with_one_server_and_with_three() {
    for (nodes, servers) in [(1, vec![node(1)]), (4, all().to_vec())] {
        run(nodes, async move || {
            lag(node(2), Duration::from_millis(50));
            let subject = format!("CN=n{nodes}.sim.example.net");
            contract::zookeeper::check(&options(&servers), &subject).await.unwrap();
        });
    }
}

#[test]
fn new_password_reaches_a_large_folder_with_few_open_requests() {
    run(4, async || {
        let store = connect(&all()).await;
        create(&store, "/many", false).await.unwrap();
        let paths: Vec<_> =
            (0..150).flat_map(|it| [format!("/many/{it}"), format!("/many/{it}/child")]).collect();
        for path in &paths {
            create(&store, path, false).await.unwrap();
        }
        let [old, new] = ["secret", "new"]
            .map(|it| [Access::Account { name: "test".into(), password: it.into(), write: true }]);
        store.replace_access("/many", &old, &new).await.unwrap();
        let accounts = vec![("test".to_owned(), "new".to_owned())];
        let store = Store::connect(&Options { accounts, ..options(&all()) }).await.unwrap();
        assert_eq!(store.access_lists(&paths).await.unwrap().iter().flatten().count(), 300);
        // One of them can be a ping.
        assert!((64..=65).contains(&with(|it| it.most_open)));
    });
}

#[test]
fn the_controller_closes_the_root_and_a_new_password_replaces_the_old_one() {
    run(1, async || {
        let login = async |passwords: &[&str]| {
            let accounts = passwords.iter().map(|it| (WRITER.into(), (*it).into())).collect();
            Store::connect(&Options { accounts, ..options(&[node(1)]) }).await.unwrap()
        };
        let owned_by =
            |password| RootAccounts { admin: (WRITER, password), creator: ("other", "x") };
        let password = trilith_controller::settings().unwrap().records.unwrap().writer.unwrap();
        let (stranger, old) = (login(&[]).await, login(&[password.as_str()]).await);
        assert!(!stranger.is_root_open().await.unwrap());
        stranger.close_root(owned_by("own")).await.unwrap();
        assert!(create(&stranger, "/a", false).await.is_err());
        create(&old, "/a", false).await.unwrap();
        old.close_root(owned_by("new")).await.unwrap();
        assert!(create(&old, "/b", false).await.is_err());
        create(&login(&["new"]).await, "/b", false).await.unwrap();
    });
}

#[test]
fn session_and_copy_outlast_a_leader_without_power() {
    run(4, async || {
        let store = connect(&all()).await;
        create(&store, "/lock", true).await.unwrap();
        let (mut cache, first) = (store.cache("/later").await.unwrap(), with_role(Role::Leader));
        world().server(first).power_off();
        sleep(2 * SECOND).await;
        assert!(!has_quorum(), "the followers cannot have noticed it yet");
        sleep(18 * SECOND).await;
        assert_ne!(with_role(Role::Leader), first);
        create(&store, "/later", false).await.unwrap();
        assert!(cache.has_gap().unwrap());
        cache.changed().await.unwrap();
        assert!(cache.contains("/later") && entries().contains_key("/lock"));
    });
}

#[test]
fn leader_without_a_majority_commits_nothing() {
    run(4, async || {
        let first = with_role(Role::Leader);
        let store = connect(&[first]).await;
        for other in all() {
            world().network.disturb(Disturbance { to: Some(other), ..silence(first) });
        }
        assert!(create(&store, "/lost", false).await.is_err());
        sleep(10 * SECOND).await;
        assert!(has_quorum() && role(first).is_none() && entry("/lost").is_none());
    });
}

#[test]
fn session_of_a_stopped_process_expires_after_its_timeout() {
    run(4, async || {
        let process = Process::new(&world().server(node(4)), "stopped");
        let store = process.spawn_local(async { connect(&all()).await }).await.unwrap();
        create(&store, "/lock", true).await.unwrap();
        sleep(30 * SECOND).await;
        process.stop();
        sleep(8 * SECOND).await;
        assert!(entry("/lock").is_some());
        sleep(4 * SECOND).await;
        assert!(entry("/lock").is_none());
        process.resume();
        sleep(SECOND).await;
        assert_matches!(store.sync("/").await, Err(StoreError::Client(Error::SessionExpired)));
    });
}

#[test]
fn lagging_follower_answers_with_old_data_until_a_sync() {
    run(4, async || {
        let follower = with_role(Role::Follower);
        let (writer, reader) =
            (connect(&[with_role(Role::Leader)]).await, connect(&[follower]).await);
        lag(follower, 2 * SECOND);
        create(&writer, "/new", false).await.unwrap();
        assert!(reader.get::<u8>("/new").await.unwrap().is_none());
        reader.sync("/").await.unwrap();
        assert!(reader.get::<u8>("/new").await.unwrap().is_some());
    });
}

#[test]
fn change_is_made_although_its_answer_is_lost() {
    run(4, async || {
        let store = connect(&all()).await;
        create(&store, "/tree", false).await.unwrap();
        lose_answers(1.0);
        let lost = create(&store, "/tree/made", false).await;
        assert_matches!(lost, Err(StoreError::Client(Error::ConnectionLoss)));
        lose_answers(0.0);
        let delete = Change::Delete { path: "/tree/made".into(), version: ANY };
        store.change(vec![delete]).await.unwrap();
    });
}

#[test]
fn knobs_slow_down_reads_end_connections_and_end_sessions() {
    run(4, async || {
        let store = connect(&all()).await;
        create(&store, "/lock", true).await.unwrap();
        slow(SECOND);
        let (begin, before) = (Instant::now(), requests());
        let mut cache = store.cache("/lock").await.unwrap();
        assert!(begin.elapsed() >= 2 * SECOND && requests() >= before + 2);
        slow(Duration::ZERO);
        elect();
        assert!(!has_quorum());
        cache.changed().await.unwrap();
        assert!(has_quorum() && cache.is_own("/lock"));
        expire_sessions(node(4));
        assert!(entry("/lock").is_none() && cache.changed().await.is_err());
    });
}

#[test]
fn cache_outlasts_a_server_that_falls_silent_during_a_read() {
    run(4, async || {
        let store = connect(&all()).await;
        create(&store, "/tree", false).await.unwrap();
        let mut cache = store.cache("/tree").await.unwrap();
        create(&store, "/tree/lock", true).await.unwrap();
        let cut = Disturbance { from: Some(node(4)), to: None, network: None, delay: None };
        world().network.disturb(cut);
        let heal = async {
            let lost = store.session().get("/tree").await;
            assert_matches!(lost, Err(Error::Custom(_)));
            world().network.heal(cut);
        };
        let (changed, ()) = tokio::join!(cache.changed(), heal);
        changed.unwrap();
        assert!(cache.is_own("/tree/lock"));
    });
}
