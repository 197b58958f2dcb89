//! Runs `trilith upgrade --build` for a cluster in a network namespace. The build needs Debian's archive, so the command runs
//! in the host's network, and reaches the cluster through a forwarded port on the loopback interface.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::net::{IpAddr, Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::os::fd::AsRawFd as _;
use std::process::{self, Command};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use trilith_config::operators::{PORT, addresses};

use crate::artifact;
use crate::cluster::Cluster;

/// A port in the host's network that leads to the first node.
#[derive(Debug)]
pub struct Forward {
    listener: TcpListener,
    /// The host's network namespace.
    host: File,
}

impl Forward {
    /// Opens the port, on an address that no other process uses. The calling thread must be in the host's network.
    pub fn open() -> Result<Self> {
        let [_, high, middle, low] = process::id().to_be_bytes();
        let address = IpAddr::V4(Ipv4Addr::new(127, high | 0x80, middle, low));
        let host = File::open("/proc/thread-self/ns/net")?;
        Ok(Self { listener: TcpListener::bind((address, PORT))?, host })
    }

    /// Begins to forward connections. The calling thread must be in the cluster's network.
    pub fn start(&self, cluster: &Cluster) -> Result<()> {
        let node = *addresses(cluster.node(1)?).first().context("no upstream address")?;
        let pass = |mut from: TcpStream, mut to: TcpStream| {
            thread::spawn(move || {
                let _broken = io::copy(&mut from, &mut to);
                to.shutdown(Shutdown::Both)
            });
        };
        let connect = move |near: TcpStream| -> io::Result<()> {
            // Shorter than the timeout of the command, so that its attempts do not queue up while the node is off.
            let far = TcpStream::connect_timeout(&(node, PORT).into(), Duration::from_secs(3))?;
            pass(near.try_clone()?, far.try_clone()?);
            pass(far, near);
            Ok(())
        };
        let listener = self.listener.try_clone()?;
        // A new thread has the network of the one that starts it.
        thread::spawn(move || listener.incoming().for_each(|near| drop(near.and_then(connect))));
        Ok(())
    }

    /// `trilith upgrade --build WORDS…` with the programs of this checkout and the fastest compression.
    pub fn upgrade(&self, cluster: &Cluster, words: &[&str]) -> Result<Command> {
        let upgrade = cluster.upgrade(words)?;
        // The command has no limit of its own while a rollout waits.
        let mut command = Command::new("timeout");
        command.args(["--foreground", "1h"]);
        // A build beside an emulated server would otherwise starve it.
        command.args(["nice", "--adjustment=19", "nsenter"]);
        command.arg(format!("--net=/proc/{}/fd/{}", process::id(), self.host.as_raw_fd()));
        command.arg(upgrade.get_program()).args(upgrade.get_args());
        command.args(["--build", "--level=1", "--address"]);
        command.arg(self.listener.local_addr()?.ip().to_string());
        command.arg("--identity").arg(cluster.identity());
        command.arg("--programs").arg(artifact::program("trilithd")?.with_file_name(""));
        command.current_dir(artifact::repository()).env_remove("RUSTC_WORKSPACE_WRAPPER");
        Ok(command)
    }
}

/// Runs a command, which must end as expected and print this text. Shows its output at once, and returns it.
pub fn ends(mut command: Command, succeeds: bool, expected: &str) -> Result<String> {
    let ((reader, writer), begin) = (io::pipe()?, Instant::now());
    let mut child = command.stdout(writer.try_clone()?).stderr(writer).spawn()?;
    // The command holds the pipe open.
    drop(command);
    let mut text = String::new();
    for line in BufReader::new(reader).lines() {
        let line = line?;
        eprintln!("{:>5} s  {line}", begin.elapsed().as_secs());
        text.extend([&line, "\n"]);
    }
    let status = child.wait()?;
    ensure!(
        status.success() == succeeds && text.contains(expected),
        "expected {expected:?}; the command has ended with {status}"
    );
    Ok(text)
}
