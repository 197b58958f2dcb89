//! The tree of entries, with versions and access lists. The checks have the order of `PrepRequestProcessor`.

use std::collections::BTreeMap;
use std::sync::Arc;

use trilith_zookeeper::{ANY, Change, Part, acl};
use zookeeper_client::{Acl, AuthId, Error, MultiReadResult, MultiWriteError, Permission, Stat};

/// An entry.
#[derive(Clone)]
pub(super) struct Node {
    pub(super) data: Arc<[u8]>,
    stat: Stat,
    acl: Arc<[Acl]>,
}

/// All entries after one transaction.
#[derive(Clone)]
pub(super) struct Tree {
    pub(super) nodes: BTreeMap<String, Node>,
    pub(super) zxid: i64,
}

/// A session with its accounts and its certificate.
#[derive(Clone, Default)]
pub(super) struct Identity {
    /// 0: the session is not open yet.
    pub(super) session: i64,
    pub(super) ids: Vec<AuthId>,
}

/// A request that changes the tree.
#[derive(Clone)]
pub(super) enum Write {
    Changes(Vec<Change>),
    Acl(String, Vec<Acl>),
}

/// The effect of a request.
pub(super) struct Transaction {
    pub(super) zxid: i64,
    /// The new state of entries; `None`: removed.
    nodes: BTreeMap<String, Option<Node>>,
    /// The entries for which watches get an event, with their access lists.
    pub(super) events: Vec<(String, Arc<[Acl]>)>,
    /// The session that it ends.
    pub(super) closes: Option<i64>,
}

/// A transaction that is being prepared.
struct Draft<'a> {
    tree: &'a Tree,
    who: &'a Identity,
    done: Transaction,
}

impl Node {
    fn new(data: &[u8], acl: Vec<Acl>, zxid: i64, owner: i64) -> Self {
        let stat = Stat {
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ctime: 0,
            mtime: 0,
            version: 0,
            cversion: 0,
            aversion: 0,
            ephemeral_owner: owner,
            data_length: 0,
            num_children: 0,
        };
        Self { data: data.into(), stat, acl: acl.into() }
    }

    fn stat(&self) -> Stat {
        Stat { data_length: i32::try_from(self.data.len()).unwrap_or(i32::MAX), ..self.stat }
    }

    fn require(&self, version: i32) -> Result<(), Error> {
        if [ANY, self.stat.version].contains(&version) { Ok(()) } else { Err(Error::BadVersion) }
    }
}

impl Identity {
    pub(super) fn may(&self, permission: Permission, acl: &[Acl]) -> bool {
        let is_meant = |it: &Acl| it.scheme() == "world" || self.ids.contains(it.auth_id());
        acl.iter().any(|it| it.permission().has(permission) && is_meant(it))
    }

    fn open<'a>(&self, node: Option<&'a Node>, permission: Permission) -> Result<&'a Node, Error> {
        let node = node.ok_or(Error::NoNode)?;
        if self.may(permission, &node.acl) { Ok(node) } else { Err(Error::NoAuth) }
    }
}

impl Default for Tree {
    fn default() -> Self {
        let root = Node::new(b"", vec![Acl::new(Permission::ALL, AuthId::anyone())], 0, 0);
        Self { nodes: [("/".to_owned(), root)].into(), zxid: 0 }
    }
}

impl Tree {
    pub(super) fn read(&self, who: &Identity, part: Part, path: &str) -> MultiReadResult {
        match (who.open(self.nodes.get(path), Permission::READ), part) {
            (Err(err), _) => MultiReadResult::Error { err },
            (Ok(node), Part::Data) => {
                MultiReadResult::Data { data: node.data.to_vec(), stat: node.stat() }
            }
            (Ok(_), Part::Names) => MultiReadResult::Children { children: self.names(path) },
        }
    }

    /// ZooKeeper does not sort the names, so they are in descending order here.
    fn names(&self, folder: &str) -> Vec<String> {
        let prefix = format!("{}/", folder.trim_end_matches('/'));
        let below = self.nodes.range(prefix.clone()..);
        let below = below.map_while(|(path, _)| path.strip_prefix(&prefix));
        let names = below.filter(|name| !name.is_empty() && !name.contains('/'));
        let mut names: Vec<String> = names.map(str::to_owned).collect();
        names.reverse();
        names
    }

    pub(super) fn acl(&self, who: &Identity, path: &str) -> Result<(Vec<Acl>, Stat), Error> {
        let node = who.open(self.nodes.get(path), Permission::READ)?;
        Ok((node.acl.to_vec(), node.stat()))
    }

    /// The next transaction, if all of its changes are possible.
    pub(super) fn prepare(
        &self,
        who: &Identity,
        write: &Write,
    ) -> Result<Transaction, MultiWriteError> {
        let mut draft = Draft { tree: self, who, done: self.next() };
        match write {
            Write::Changes(changes) => changes.iter().enumerate().try_for_each(|(index, it)| {
                draft.add(it).map_err(|source| MultiWriteError::OperationFailed { index, source })
            })?,
            Write::Acl(path, acl) => draft.set_acl(path, acl)?,
        }
        Ok(draft.done)
    }

    /// The next transaction, which ends a session and removes its ephemeral entries.
    pub(super) fn close(&self, session: i64) -> Transaction {
        let who = Identity::default();
        let mut draft = Draft { tree: self, who: &who, done: self.next() };
        let own = self.nodes.iter().filter(|(_, node)| node.stat.ephemeral_owner == session);
        for (path, node) in own {
            draft.remove(path, node);
        }
        Transaction { closes: Some(session), ..draft.done }
    }

    /// The next transaction, without changes.
    pub(super) fn next(&self) -> Transaction {
        let zxid = self.zxid + 1;
        Transaction { zxid, nodes: BTreeMap::new(), events: Vec::new(), closes: None }
    }

    pub(super) fn apply(&mut self, transaction: &Transaction) {
        self.zxid = transaction.zxid;
        for (path, node) in &transaction.nodes {
            match node {
                Some(node) => self.nodes.insert(path.clone(), node.clone()),
                None => self.nodes.remove(path),
            };
        }
    }
}

impl Draft<'_> {
    fn get(&self, path: &str) -> Option<&Node> {
        self.done.nodes.get(path).map_or_else(|| self.tree.nodes.get(path), Option::as_ref)
    }

    fn open(&self, path: &str, permission: Permission) -> Result<Node, Error> {
        self.who.open(self.get(path), permission).cloned()
    }

    fn add(&mut self, change: &Change) -> Result<(), Error> {
        match change {
            Change::Create { path, data, access, ephemeral } => {
                let owner = if *ephemeral { self.who.session } else { 0 };
                self.create(path, Node::new(data, acl(access), self.done.zxid, owner))
            }
            Change::Replace { path, data, version } => self.replace(path, data, *version),
            Change::Delete { path, version } => self.delete(path, *version),
            Change::Check { path, version } => self.open(path, Permission::READ)?.require(*version),
        }
    }

    fn create(&mut self, path: &str, node: Node) -> Result<(), Error> {
        let folder = self.open(folder(path), Permission::CREATE)?;
        if self.get(path).is_some() {
            return Err(Error::NodeExists);
        }
        if folder.stat.ephemeral_owner != 0 {
            return Err(Error::NoChildrenForEphemerals);
        }
        self.put(path, node);
        self.count(path, 1);
        Ok(())
    }

    fn replace(&mut self, path: &str, data: &[u8], version: i32) -> Result<(), Error> {
        let mut node = self.open(path, Permission::WRITE)?;
        node.require(version)?;
        node.data = data.into();
        node.stat.version += 1;
        node.stat.mzxid = self.done.zxid;
        self.put(path, node);
        Ok(())
    }

    fn delete(&mut self, path: &str, version: i32) -> Result<(), Error> {
        self.open(folder(path), Permission::DELETE)?;
        let node = self.get(path).ok_or(Error::NoNode)?.clone();
        node.require(version)?;
        if node.stat.num_children > 0 {
            return Err(Error::NotEmpty);
        }
        self.remove(path, &node);
        Ok(())
    }

    /// A new access list causes no event.
    fn set_acl(&mut self, path: &str, acl: &[Acl]) -> Result<(), Error> {
        let mut node = self.open(path, Permission::ADMIN)?;
        node.acl = acl.into();
        node.stat.aversion += 1;
        self.done.nodes.insert(path.to_owned(), Some(node));
        Ok(())
    }

    fn put(&mut self, path: &str, node: Node) {
        self.done.events.push((path.to_owned(), Arc::clone(&node.acl)));
        self.done.nodes.insert(path.to_owned(), Some(node));
    }

    fn remove(&mut self, path: &str, node: &Node) {
        self.done.events.push((path.to_owned(), Arc::clone(&node.acl)));
        self.done.nodes.insert(path.to_owned(), None);
        self.count(path, -1);
    }

    /// Updates the folder of a new or removed entry. A recursive watch gets no event for the folder.
    fn count(&mut self, path: &str, difference: i32) {
        let Some(mut node) = self.get(folder(path)).cloned() else { return };
        node.stat.num_children += difference;
        node.stat.cversion += 1;
        node.stat.pzxid = self.done.zxid;
        self.done.nodes.insert(folder(path).to_owned(), Some(node));
    }
}

/// The folder of an entry.
pub(super) fn folder(path: &str) -> &str {
    path.rsplit_once('/').map(|(folder, _)| folder).filter(|it| !it.is_empty()).unwrap_or("/")
}

/// Whether a recursive watch of `root` includes an entry.
pub(super) fn is_within(path: &str, root: &str) -> bool {
    let rest = path.strip_prefix(root.trim_end_matches('/'));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
