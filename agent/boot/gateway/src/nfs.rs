//! The kernel's NFS server with the daemons of nfs-utils: version 3 over TCP.

use std::net::{Ipv4Addr, TcpStream};
use std::process::Child;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use nix::mount::MsFlags;

use crate::Server;
use crate::disks::{Disk, STATE};
use crate::settings::{Settings, Share};
use crate::system::{self, command, create, mount, run, write};

/// The root of all paths that clients see. With it, a share can have a name such as `etc`.
const ROOT: &str = "/shares";

/// The time from the start to the first trim, and between two of them.
const TRIMS: (Duration, Duration) = (Duration::from_mins(10), Duration::from_hours(24));

/// An exported file system.
pub(crate) struct Export {
    disk: Disk,
    folder: String,
    /// The size of the disk at the last growth of the file system.
    sectors: u64,
    daemons: Vec<(&'static str, Child)>,
}

impl Export {
    /// Mounts the disk, and starts the server without clients.
    pub(crate) fn start(share: &Share, disk: Disk) -> Result<Self> {
        let folder = format!("{ROOT}/{}", share.name);
        disk.mount_data(&folder)?;
        run("modprobe lockd nlm_tcpport=20050 nlm_udpport=20050")?;
        run("modprobe nfsd")?;
        mount("nfsd", "nfsd", "/proc/fs/nfsd", MsFlags::empty())?;
        create("/var/lib/nfs")?;
        write("/var/lib/nfs/etab", "")?;
        write("/var/lib/nfs/rmtab", "")?;
        let locks = format!("[statd]\nstate-directory-path={STATE}/locks");
        write("/etc/nfs.conf", &format!("[exports]\nrootdir={ROOT}\n[nfsd]\nvers4=n\n{locks}\n"))?;
        // After a restart, statd sends this name to the clients, which then take their locks again.
        write("/proc/sys/kernel/hostname", &share.address.addr().to_string())?;
        let daemons = vec![
            daemon("rpcbind -f", 111)?,
            daemon("rpc.mountd --foreground --port 20048", 20048)?,
            daemon("rpc.statd --foreground --port 20049", 20049)?,
        ];
        // Each thread waits for one write to Ceph at a time.
        run("rpc.nfsd 64")?;
        let line = format!("fstrim {folder}");
        thread::spawn(move || trim(&line));
        Ok(Self { disk, folder, sectors: 0, daemons })
    }
}

/// Returns the blocks of deleted files to Ceph regularly. Clients of NFS 3 cannot ask for that.
fn trim(line: &str) -> ! {
    thread::sleep(TRIMS.0);
    loop {
        if let Err(error) = run(line) {
            eprintln!("gateway: deleted files keep their space in Ceph: {error:#}");
        }
        thread::sleep(TRIMS.1);
    }
}

/// Starts a daemon, and waits until it listens.
fn daemon(line: &str, port: u16) -> Result<(&str, Child)> {
    let child = command(line).spawn().with_context(|| format!("cannot start `{line}`"))?;
    system::wait(|| {
        TcpStream::connect((Ipv4Addr::LOCALHOST, port))
            .with_context(|| format!("`{line}` does not listen"))
    })?;
    Ok((line, child))
}

impl Server for Export {
    fn admit(&self, Settings { share, clients, .. }: &Settings) -> Result<()> {
        let Share { name, id, .. } = share;
        // One line for each client, because a line without any would admit everybody.
        let line = |client| {
            format!(
                "/{name} {client}(rw,sync,no_wdelay,no_root_squash,no_subtree_check,fsid={id})\n"
            )
        };
        write("/etc/exports", &clients.iter().map(line).collect::<Vec<_>>().concat())?;
        run("exportfs -r")
    }

    fn tend(&mut self) -> Result<()> {
        for (line, child) in &mut self.daemons {
            if let Some(status) = child.try_wait()? {
                bail!("`{line}` has ended with {status}");
            }
        }
        std::fs::metadata(&self.folder).context("the file system has failed")?;
        let sectors = self.disk.sectors()?;
        if sectors != self.sectors {
            self.sectors = sectors;
            // The share is still of use with its old size.
            match run(&format!("xfs_growfs -d {}", self.folder)) {
                Ok(()) => eprintln!("gateway: the file system has {} MiB", sectors >> 11),
                Err(error) => eprintln!("gateway: the file system keeps its size: {error:#}"),
            }
        }
        Ok(())
    }
}
