//! The interface of the client library: opens sessions, checks requests, and hands them to the task of their session.

use std::future::pending;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, TryFutureExt as _};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;
use trilith_host::task::spawn;
use trilith_zookeeper::{
    Access, Change, Ensemble, Event, Events, Options, Part, Reply, Session, acl,
};
use zookeeper_client::{Acl, Error, MultiReadResult, MultiWriteError, Stat};

use super::library::{Caller, Library, Watcher};
use super::tree::{Identity, Write, folder};
use super::wire::{Answer, Hello, Request};
use crate::world::process::Process;
use crate::world::world;

/// Opens the sessions of a process.
pub(super) struct Connector;

impl Ensemble for Connector {
    fn connect<'a>(&'a self, options: &'a Options, name: &'a str) -> Reply<'a, Arc<dyn Session>> {
        Box::pin(async move {
            let node = |server: &String| {
                let address: SocketAddr = server.parse().ok()?;
                Some(world().owner(address.ip())?.0)
            };
            let servers = options.servers.iter().filter_map(node).collect();
            let mut library = Library::new(hello(options, name), servers);
            let wire = library.connect().await?;
            let (id, (requests, queue)) = (library.hello.who.session, unbounded_channel());
            spawn(library.run(wire, queue));
            let session: Arc<dyn Session> = Arc::new(Handle { id, requests });
            Ok(session)
        })
    }
}

/// The first message of a new session. A certificate other than the node's has the name of its files as its subject.
fn hello(options: &Options, name: &str) -> Hello {
    let server = Arc::clone(&Process::current().server);
    let subject = match name {
        "node" => format!("CN={}.{}", server.name, world().config.domain),
        other => format!("CN={other}"),
    };
    let accounts = options.accounts.iter().cloned();
    let accounts = accounts.map(|(name, password)| Access::Account { name, password, write: true });
    let all: Vec<_> = accounts.chain([Access::Certificate { subject, write: true }]).collect();
    let ids = acl(&all).iter().map(|it| it.auth_id().clone()).collect();
    // These are `minSessionTimeout` and `maxSessionTimeout`.
    let timeout = options.session.clamp(Duration::from_secs(4), Duration::from_secs(40));
    Hello { node: server.id, who: Identity { session: 0, ids }, timeout, seen: 0 }
}

#[derive(Debug)]
struct Handle {
    id: i64,
    requests: UnboundedSender<(Request, Caller)>,
}

impl Handle {
    /// Queues a request at once. It is sent also if the caller stops waiting.
    fn ask(
        &self,
        request: Request,
        watcher: Option<Watcher>,
    ) -> Reply<'static, Answer, MultiWriteError> {
        let (answer, answered) = oneshot::channel();
        match check(&request) {
            Ok(()) => _ = self.requests.send((request, Caller { answer, watcher })),
            Err(error) => _ = answer.send(Err(error.into())),
        }
        answered.map(|it| it.unwrap_or_else(|_| Err(Error::SessionExpired.into()))).boxed()
    }

    fn order(&self, request: Request) -> Reply<'static, ()> {
        self.ask(request, None).map_ok(drop).map_err(Error::from).boxed()
    }

    async fn read_all(
        &self,
        part: Part,
        paths: Vec<String>,
    ) -> Result<Vec<MultiReadResult>, Error> {
        match self.ask(Request::Read(part, paths), None).await? {
            Answer::Read(found) => Ok(found),
            Answer::Done | Answer::Acl(..) => Err(Error::MarshallingError),
        }
    }

    /// Creates the missing folders of a path. As in the library, the first attempt is for the last one.
    async fn create_all(&self, path: &str, access: &[Access]) -> Result<(), Error> {
        let mut missing = vec![path];
        while let Some(&next) = missing.last() {
            let (path, data, access) = (next.to_owned(), Vec::new(), access.to_vec());
            match self.write(Change::Create { path, data, access, ephemeral: false }).await {
                Ok(()) | Err(Error::NodeExists) => _ = missing.pop(),
                Err(Error::NoNode) => missing.push(folder(next)),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

impl Session for Handle {
    fn id(&self) -> i64 {
        self.id
    }

    fn get<'a>(&'a self, path: &'a str) -> Reply<'a, (Vec<u8>, Stat)> {
        Box::pin(async move {
            match self.read_all(Part::Data, vec![path.to_owned()]).await?.pop() {
                Some(MultiReadResult::Data { data, stat }) => Ok((data, stat)),
                Some(MultiReadResult::Error { err }) => Err(err),
                _ => Err(Error::MarshallingError),
            }
        })
    }

    fn names<'a>(&'a self, path: &'a str) -> Reply<'a, Vec<String>> {
        Box::pin(async move {
            match self.read_all(Part::Names, vec![path.to_owned()]).await?.pop() {
                Some(MultiReadResult::Children { children }) => Ok(children),
                Some(MultiReadResult::Error { err }) => Err(err),
                _ => Err(Error::MarshallingError),
            }
        })
    }

    fn read<'a>(&'a self, part: Part, paths: &'a [String]) -> Reply<'a, Vec<MultiReadResult>> {
        self.read_all(part, paths.to_vec()).boxed()
    }

    fn write(&self, change: Change) -> Reply<'_, ()> {
        self.order(Request::Write(Write::Changes(vec![change])))
    }

    fn commit<'a>(&'a self, changes: &'a [Change]) -> Reply<'a, (), MultiWriteError> {
        Box::pin(async move {
            // The library does not send an empty transaction.
            if !changes.is_empty() {
                self.ask(Request::Write(Write::Changes(changes.to_vec())), None).await?;
            }
            Ok(())
        })
    }

    fn create_folder<'a>(&'a self, path: &'a str, access: &'a [Access]) -> Reply<'a, ()> {
        self.create_all(path, access).boxed()
    }

    fn sync<'a>(&'a self, path: &'a str) -> Reply<'a, ()> {
        self.order(Request::Sync(path.to_owned()))
    }

    fn get_acl<'a>(&'a self, path: &'a str) -> Reply<'a, (Vec<Acl>, Stat)> {
        let answer = self.ask(Request::Acl(path.to_owned()), None);
        Box::pin(async move {
            match answer.await? {
                Answer::Acl(acl, stat) => Ok((acl, stat)),
                Answer::Done | Answer::Read(_) => Err(Error::MarshallingError),
            }
        })
    }

    fn set_acl<'a>(&'a self, path: &'a str, acl: &'a [Acl]) -> Reply<'a, ()> {
        self.order(Request::Write(Write::Acl(path.to_owned(), acl.to_vec())))
    }

    fn watch<'a>(&'a self, path: &'a str) -> Reply<'a, Box<dyn Events>> {
        let (sender, receiver) = unbounded_channel();
        let answer = self.ask(Request::Watch(path.to_owned()), Some((path.to_owned(), sender)));
        let events: Box<dyn Events> = Box::new(Watch(receiver));
        answer.map_ok(|_| events).map_err(Error::from).boxed()
    }
}

#[derive(Debug)]
struct Watch(UnboundedReceiver<Event>);

impl Events for Watch {
    fn next(&mut self) -> BoxFuture<'_, Event> {
        Box::pin(async move {
            let Some(event) = self.0.recv().await else {
                world().violate("panic: a watch in ZooKeeper is read after the end of its session");
                return pending().await;
            };
            event
        })
    }
}

/// Refuses a request with a malformed path or an empty access list.
fn check(request: &Request) -> Result<(), Error> {
    let is_name = |name: &str| !matches!(name, "" | "." | "..") && !name.contains(char::is_control);
    let is_path = |path: &str| path.strip_prefix('/').is_some_and(|it| it.split('/').all(is_name));
    if !request.paths().into_iter().all(|path| path == "/" || is_path(path)) {
        return Err(Error::BadArguments(&"malformed path"));
    }
    let is_closed = |it: &Change| matches!(it, Change::Create { access, .. } if access.is_empty());
    match request {
        Request::Write(Write::Changes(all)) if all.iter().any(is_closed) => Err(Error::InvalidAcl),
        Request::Write(Write::Acl(_, acl)) if acl.is_empty() => Err(Error::InvalidAcl),
        _ => Ok(()),
    }
}
