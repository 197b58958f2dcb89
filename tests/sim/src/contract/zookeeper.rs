//! The behaviour of ZooKeeper on which [`Store`] and [`Cache`] rely.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures_util::FutureExt as _;
use tokio::time::timeout;
use trilith_cluster::records::{ANY, Action, Key, LARGEST, Operation, Snapshot};
use trilith_zookeeper::{Access, Cache, Change, Event, Options, Store, StoreError, data};
use zookeeper_client::Error;

use super::all;

/// The tree of this test.
const ROOT: &str = "/contract";
/// The time limit for a change to reach a copy. It is shorter than the timeout of a session.
const LIMIT: Duration = Duration::from_secs(15);

/// Checks an ensemble in which this test has not run before. One account in `options` may create entries in `/`;
/// `subject` is that of the node's certificate.
pub async fn check(options: &Options, subject: &str) -> Result<()> {
    let creator =
        Store::connect(&Options { session: Duration::from_secs(30), ..options.clone() }).await?;
    creator.session().create_folder(ROOT, &access()).await.context("the tree")?;
    let store = connect(options, "writer").await.context("the first session")?;
    store.sync(ROOT).await?;
    store.folder(&path("above/folder"), &access()).await.context("the first folder")?;
    all([
        part("versions", versions(&store)).await,
        part("transactions", transactions(&store)).await,
        part("store in memory", store_in_memory(&store)).await,
        part("ephemeral entries", ephemeral_entries(&store, options)).await,
        part("order of events", order_of_events(&store, options)).await,
        part("size", size(&store, options)).await,
        part("access lists", access_lists(&store, options, subject)).await,
    ])
}

/// Runs a part of the contract, with a time limit.
async fn part(name: &'static str, work: impl Future<Output = Result<()>>) -> Result<()> {
    let ended = timeout(8 * LIMIT, Box::pin(work)).await;
    ended.with_context(|| format!("{name}: it does not end"))?.context(name)
}

/// A session with the account `writer` or `reader`, or with one that no access list names.
async fn connect(options: &Options, account: &str) -> Result<Store, StoreError> {
    let accounts = vec![(account.to_owned(), "secret".to_owned())];
    let options = Options { accounts, session: Duration::from_secs(30), ..options.clone() };
    Store::connect(&options).await
}

fn access() -> Vec<Access> {
    let account =
        |name: &str, write| Access::Account { name: name.into(), password: "secret".into(), write };
    vec![account("writer", true), account("reader", false)]
}

fn path(name: &str) -> String {
    format!("{ROOT}/{name}")
}

fn create(name: &str, value: u32) -> Change {
    Change::Create { path: path(name), data: data(&value), access: access(), ephemeral: false }
}

fn replace(name: &str, value: u32, version: i32) -> Change {
    Change::Replace { path: path(name), data: data(&value), version }
}

fn delete(name: &str, version: i32) -> Change {
    Change::Delete { path: path(name), version }
}

/// The value and the version of an entry.
async fn get(store: &Store, name: &str) -> Result<Option<(u32, i32)>, StoreError> {
    Ok(store.get(&path(name)).await?.map(|it| (it.value, it.version)))
}

async fn is_outdated(store: &Store, changes: Vec<Change>) -> bool {
    matches!(store.change(changes).await, Err(StoreError::Changed))
}

fn fails_with<T>(result: &Result<T, StoreError>, expected: &Error) -> bool {
    matches!(result, Err(StoreError::Client(error)) if error == expected)
}

/// Follows the changes until an entry exists, or until it does not.
async fn follow(cache: &mut Cache, name: &str, exists: bool) -> Result<()> {
    while cache.contains(&path(name)) != exists {
        timeout(LIMIT, cache.changed()).await.context("no event")??;
    }
    Ok(())
}

/// [`Snapshot::after`] replaces ZooKeeper in unit tests, so both must give each transaction the same result.
async fn store_in_memory(store: &Store) -> Result<()> {
    let change = |operation: &Operation| {
        let path = path("number");
        match operation.action.clone() {
            Action::Create { data, ephemeral } => {
                Change::Create { path, data, access: access(), ephemeral }
            }
            Action::Replace { data, version } => Change::Replace { path, data, version },
            Action::Delete(version) => Change::Delete { path, version },
            Action::Check(version) => Change::Check { path, version },
        }
    };
    let (key, mut memory) = (Key::places(), Snapshot::default());
    for transaction in [
        key.put(&1, Some(0)),
        key.check(ANY),
        key.delete(ANY),
        key.put(&1, None),
        key.put(&2, None),
        key.put(&2, Some(1)),
        key.put(&2, Some(0)),
        key.check(0),
        key.check(1).and(key.put(&3, Some(ANY))),
        key.put(&4, Some(2)).and(key.check(2)),
        key.delete(1),
        key.delete(2).and(key.put(&5, None)),
        key.delete(ANY),
    ] {
        let changes: Vec<Change> = transaction.operations().iter().map(change).collect();
        let after = memory.after(&transaction);
        ensure!(is_outdated(store, changes).await == after.is_none(), "{transaction:?}");
        memory = after.unwrap_or(memory);
        let stored = store.get::<u64>(&path("number")).await?.map(|it| (it.value, it.version));
        let expected = memory.places.as_ref().map(|it| (it.value, it.version));
        ensure!(stored == expected, "{stored:?} after {transaction:?}");
    }
    Ok(())
}

async fn versions(store: &Store) -> Result<()> {
    store.change(vec![create("a", 1)]).await?;
    let first = store.get::<u32>(&path("a")).await?.context("not created")?;
    ensure!((first.value, first.version) == (1, 0), "{first:?}");
    store.change(vec![replace("a", 2, 0)]).await?;
    let check = Change::Check { path: path("a"), version: 0 };
    for old in [create("a", 3), replace("a", 3, 0), delete("a", 0), check, delete("absent", 0)] {
        ensure!(is_outdated(store, vec![old]).await);
    }
    ensure!(get(store, "a").await? == Some((2, 1)));
    let mut cache = store.cache(ROOT).await?;
    let before = cache.transaction();
    store.change(vec![delete("a", 1)]).await?;
    follow(&mut cache, "a", false).await?;
    ensure!(cache.transaction() > before, "the folder does not show the removal");
    store.change(vec![create("a", 1)]).await?;
    let second = store.get::<u32>(&path("a")).await?.context("not created again")?;
    ensure!(second.version == 0 && second.created > first.created, "{second:?}");
    Ok(())
}

async fn transactions(store: &Store) -> Result<()> {
    ensure!(is_outdated(store, vec![create("b", 1), replace("a", 2, 7)]).await);
    let refused = store.change(vec![create("b", 1), create("absent/b", 1)]).await;
    ensure!(
        matches!(&refused, Err(StoreError::Folder(it)) if *it == path("absent/b")),
        "{refused:?}"
    );
    ensure!(get(store, "b").await?.is_none(), "a part of a refused transaction is stored");
    // Each change sees the earlier ones.
    store.change(vec![create("b", 1), create("b/c", 1), replace("b/c", 2, 0)]).await?;
    ensure!(store.session().names(&path("b")).await? == ["c"]);
    ensure!(get(store, "b/c").await? == Some((2, 1)));
    ensure!(fails_with(&store.change(vec![delete("b", 0)]).await, &Error::NotEmpty));
    store.change(vec![delete("b/c", 1), delete("b", 0)]).await?;
    ensure!(matches!(store.session().names(&path("b")).await, Err(Error::NoNode)));
    Ok(())
}

async fn ephemeral_entries(store: &Store, options: &Options) -> Result<()> {
    let (mut cache, owner) = (store.cache(ROOT).await?, connect(options, "writer").await?);
    let lock =
        Change::Create { path: path("lock"), data: data(&1), access: access(), ephemeral: true };
    owner.change(vec![lock]).await?;
    follow(&mut cache, "lock", true).await?;
    ensure!(owner.cache(ROOT).await?.is_own(&path("lock")) && !cache.is_own(&path("lock")));
    let below = owner.change(vec![create("lock/below", 1)]).await;
    ensure!(fails_with(&below, &Error::NoChildrenForEphemerals), "{below:?}");
    drop(owner);
    follow(&mut cache, "lock", false).await
}

async fn order_of_events(store: &Store, options: &Options) -> Result<()> {
    let reader = connect(options, "reader").await?;
    store.change(vec![create("x", 0), create("y", 0)]).await?;
    reader.sync(ROOT).await?;
    let mut cache = reader.cache(ROOT).await?;
    let mut events = reader.session().watch(ROOT).await?;
    for (version, value) in (0..20).zip(1..) {
        store.change(vec![replace("x", value, version), replace("y", value, version)]).await?;
        reader.sync(ROOT).await?;
        ensure!(get(&reader, "y").await? == Some((value, version + 1)), "a read is outdated");
        for name in ["x", "y"] {
            let event = tokio::task::unconstrained(events.next()).now_or_never();
            ensure!(event == Some(Event::Entry(path(name))), "before the answer: {event:?}");
        }
        timeout(LIMIT, cache.changed()).await.context("no event")??;
        for name in ["x", "y"] {
            ensure!(cache.get::<u32>(&path(name))?.is_some_and(|it| it.value == value));
        }
    }
    Ok(())
}

/// A transaction above the limit ends the connection and its watches, but not the session.
async fn size(store: &Store, options: &Options) -> Result<()> {
    let large = |name: &str, size| Change::Create {
        path: path(name),
        data: vec![b' '; size],
        access: access(),
        ephemeral: true,
    };
    let sender = connect(options, "writer").await?;
    let mut cache = sender.cache(ROOT).await?;
    sender.change(vec![large("largest", LARGEST)]).await?;
    follow(&mut cache, "largest", true).await?;
    ensure!(!cache.has_gap()?);
    let refused = sender.change(vec![large("half", 1 << 19), large("rest", 1 << 19)]).await;
    ensure!(matches!(refused, Err(StoreError::Client(_))), "{refused:?}");
    ensure!(cache.has_gap()?, "the connection has not ended");
    timeout(LIMIT, cache.sync()).await.context("no new connection")??;
    ensure!(cache.is_own(&path("largest")) && !cache.contains(&path("half")));
    store.change(vec![create("later", 1)]).await?;
    follow(&mut cache, "later", true).await
}

async fn access_lists(store: &Store, options: &Options, subject: &str) -> Result<()> {
    let certificate = |subject: &str| Access::Certificate { subject: subject.into(), write: true };
    for (name, subject) in [("own", subject), ("foreign", "CN=other.example.net")] {
        store.change(vec![create(name, 1)]).await?;
        store.folder(&path(name), &[access(), vec![certificate(subject)]].concat()).await?;
    }
    let reader = connect(options, "reader").await?;
    reader.change(vec![replace("own", 2, 0), create("own/alive", 1)]).await?;
    let foreign = [replace("foreign", 2, 0), create("foreign/alive", 1), replace("a", 2, 0)];
    for change in foreign.into_iter().chain([create("new", 1), delete("own", 1)]) {
        let refused = reader.change(vec![change]).await;
        ensure!(fails_with(&refused, &Error::NoAuth), "a change by the reader: {refused:?}");
    }
    let (own, open) = (path("own"), trilith_zookeeper::acl(&[certificate(subject)]));
    ensure!(reader.session().set_acl(&own, &open).await == Err(Error::NoAuth));
    ensure!(get(&reader, "foreign").await? == Some((1, 0)));
    let stranger = connect(options, "stranger").await?;
    ensure!(fails_with(&get(&stranger, "a").await, &Error::NoAuth));
    ensure!(fails_with(&stranger.cache(ROOT).await, &Error::NoAuth));
    let (name, password) = ("stranger".to_owned(), "secret".to_owned());
    let new = [Access::Account { name, password, write: false }];
    store.replace_access(ROOT, &access()[1..], &new).await?;
    stranger.sync(ROOT).await?;
    reader.sync(ROOT).await?;
    ensure!(get(&stranger, "own/alive").await? == Some((1, 0)));
    ensure!(fails_with(&get(&reader, "a").await, &Error::NoAuth));
    Ok(())
}
