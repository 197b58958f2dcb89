//! Two clusters whose gateways are connected. `attic` is behind NAT, so only `cellar` can be reached.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use trilith_cluster::replicas::api::{ReplicaState, ReplicaView};
use trilith_tests::command::{output, run};
use trilith_tests::pair::connected;
use trilith_tests::quorums::PATIENCE;

use crate::site::Site;

/// `attic` and `cellar`.
pub(super) type Pair = [Site; 2];

/// Starts the clusters of [`connected`].
pub(super) fn unpaired(nodes: usize) -> Result<Pair> {
    Ok(connected(nodes)?.map(|lab| Site { lab }))
}

/// The same with clusters that are peers, and permit moves.
pub(super) fn paired(nodes: usize) -> Result<Pair> {
    let [attic, cellar] = unpaired(nodes)?;
    attic.join(&cellar.run("peer invite attic")?, "")?;
    attic.run("peer set cellar --moves allow")?;
    cellar.run("peer set attic --moves allow")?;
    Ok([attic, cellar])
}

/// Repeats a check until it passes.
pub(super) fn until<T>(mut check: impl FnMut() -> Result<T>) -> Result<T> {
    let begin = Instant::now();
    loop {
        match check() {
            // Each check starts programs.
            Err(_) if begin.elapsed() < PATIENCE => sleep(Duration::from_millis(500)),
            done => return done,
        }
    }
}

impl Site {
    pub(super) fn join(&self, invitation: &str, options: &str) -> Result<String> {
        let folder = self.lab.scratch()?;
        fs::write(folder.path().join("invitation"), invitation)?;
        self.run(&format!("peer join {}/invitation{options}", folder.path().display()))
    }

    /// Cuts or mends the line between the clusters.
    pub(super) fn line(&self, is_up: bool) -> Result<()> {
        self.lab.inside(|| {
            Ok(fs::write("/proc/sys/net/ipv4/ip_forward", if is_up { "1" } else { "0" })?)
        })
    }

    /// Runs `trilith replica`, and returns its replica.
    pub(super) fn replica(&self, line: &str) -> Result<ReplicaView> {
        Ok(serde_json::from_str(&self.run(&format!("replica {line} --json"))?)?)
    }

    pub(super) fn reaches(&self, name: &str, state: ReplicaState) -> Result<ReplicaView> {
        until(|| {
            self.replica(&format!("show {name}"))
                .and_then(|it| (it.state == state).then(|| it.clone()).context(format!("{it:?}")))
        })
    }

    /// Waits until the output of a command contains a text.
    pub(super) fn shows(&self, line: &str, text: &str) -> Result<()> {
        until(|| {
            let words: Vec<&str> = line.split(' ').collect();
            let found = String::from_utf8(
                self.lab.inside(|| output(&mut self.lab.cluster().operate(&words)?))?.stdout,
            )?;
            ensure!(found.contains(text), "`{line}` lacks {text:?}: {found}");
            Ok(())
        })
    }

    /// The SHA-256 of each disk and volume of a VM.
    pub(super) fn content(&self, name: &str) -> Result<Vec<String>> {
        self.digests(&self.disks(name)?)
    }

    /// Runs Python with `stores`, the volumes of all replicas, and `io`, their pool.
    pub(super) fn in_stores(&self, code: &str) -> Result<String> {
        let stores = "io = ceph.open_ioctx('machines'); stores = [it for it in rbd.RBD().list(io) if it.startswith('replica-')]";
        run(&mut self.python(&[], &format!("{stores}\n{code}"))?)
    }

    /// Prints the last messages about replication.
    pub(super) fn report(&self) {
        let journal = "journalctl --no-pager -n 40 -o short-precise -u trilith-api -u 'trilith-replica@*' _UID=$(id -u trilith-api)";
        for text in self
            .lab
            .nodes()
            .map(|it| it.shell(journal))
            .chain(["peer list", "replica list", "vm list"].map(|it| self.run(it)))
        {
            println!("{}", text.unwrap_or_default());
        }
    }
}
