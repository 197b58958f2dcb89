//! Mounts and opens a target. Only this process sees the mount, which ends with it.

use std::net::ToSocketAddrs as _;
use std::path::Path;
use std::{fs, io};

use anyhow::{Context as _, Result};
use nix::errno::Errno;
use nix::mount::{MsFlags, mount};
use nix::unistd::{User, setgid, setgroups, setuid};
use trilith_node::render::backups::{Access, Settings};
use trilith_node::services::owned::backups::SETTINGS;
use trilith_repository::{Bucket, Folder, Meter, Repository, S3, Store};
use trilith_types::backups::Location;
use trilith_types::names::{BackupName, Certificates, NfsShare, UtcTime};

/// The mount point.
const MOUNT: &str = "/mnt";
/// The user of this process after the mount. It has the key for Ceph, and cannot read the settings or this process' memory.
const USER: &str = "trilith-api";
/// The options for NFS. A silent server gives an error after about a minute, and each file is written anew after an error.
const NFS: &str = "soft,timeo=200,retrans=2,lookupcache=positive";
/// `MS_NOSYMFOLLOW`: a link on the target must not lead to a file of the node.
const NO_LINKS: MsFlags = MsFlags::from_bits_retain(256);
/// The advice for a missing target or key.
const APPLY: &str = "this node lacks the target or its keys: run `trilith apply`";

/// Reads the settings of a target.
pub(crate) fn settings(name: &BackupName) -> Result<Access> {
    // An error of the parser could contain a key.
    let all: Option<Settings> = serde_json::from_slice(&fs::read(SETTINGS).context(APPLY)?).ok();
    all.and_then(|mut all| all.remove(name)).context(APPLY)
}

/// Mounts a target, gives up the rights of root, and opens the backups.
pub(crate) fn open(access: &Access, meter: Meter) -> Result<Repository> {
    let Access { target, cluster, key, account, postgres: _, declared: _ } = access;
    let (user, folder) = (user(USER)?, Path::new(MOUNT).join(cluster.as_str()));
    let attach = |source: &str, kind: &str, options: &str| {
        let flags = MsFlags::MS_NOSUID
            | MsFlags::MS_NODEV
            | MsFlags::MS_NOEXEC
            | MsFlags::MS_NOATIME
            | NO_LINKS;
        mount(Some(source), MOUNT, Some(kind), flags, Some(options)).map_err(io::Error::from)
    };
    let store: Box<dyn Store> = match &target.location {
        Location::Nfs(share) => {
            mount_share(share, |options| attach(share.as_str(), "nfs4", options))?;
            Box::new(Folder(folder))
        }
        Location::Disk(_, path) => {
            attach(path.as_str(), "ext4", "")
                .with_context(|| format!("cannot mount {path} as ext4"))?;
            if !target.is_read_only() {
                let made = fs::create_dir_all(&folder).and_then(|()| {
                    std::os::unix::fs::lchown(&folder, Some(user.uid.as_raw()), None)
                });
                made.with_context(|| format!("cannot create the folder {cluster} on {path}"))?;
            }
            Box::new(Folder(folder))
        }
        Location::S3 { url, region, secret: _ } => Box::new(S3::new(Bucket {
            url: &format!("{url}/{cluster}"),
            region,
            account: account.as_ref().context(APPLY)?.reveal(),
            authority: target.authority.as_ref().map(Certificates::as_str),
            as_of: target.as_of.as_ref().map(UtcTime::time),
        })?),
    };
    let dropped = setgroups(&[]).and_then(|()| setgid(user.gid)).and_then(|()| setuid(user.uid));
    dropped.context("cannot give up the rights of root")?;
    Repository::open(store, key.as_ref().context(APPLY)?.reveal(), meter)
}

/// Mounts a share from the first address of its server that works, with NFS 4.1 or else 4.0.
fn mount_share(share: &NfsShare, attach: impl Fn(&str) -> io::Result<()>) -> Result<()> {
    let servers = (share.host(), 0).to_socket_addrs();
    let mut result = Err(io::Error::other("the server has no address"));
    for server in servers.with_context(|| format!("cannot find {}", share.host()))? {
        let with = |version: &str| attach(&format!("vers={version},{NFS},addr={}", server.ip()));
        result = with("4.1").or_else(|error| match error.raw_os_error().map(Errno::from_raw) {
            Some(Errno::EPROTONOSUPPORT) => with("4.0"),
            _ => Err(error),
        });
        if result.is_ok() {
            break;
        }
    }
    result.with_context(|| format!("cannot mount {share} with NFS 4"))
}

/// Finds a user of the image.
pub(crate) fn user(name: &str) -> Result<User> {
    User::from_name(name)?.with_context(|| format!("there is no user {name}"))
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[test]
    fn only_a_server_without_nfs_4_1_is_asked_for_4_0() {
        let share = "192.0.2.1:/backups".to_owned().try_into().unwrap();
        for (error, versions) in [(Errno::EPROTONOSUPPORT, 2), (Errno::EACCES, 1)] {
            let tried = RefCell::new(Vec::new());
            let mounted = mount_share(&share, |options| {
                tried.borrow_mut().push(options.to_owned());
                options.starts_with("vers=4.0,").then_some(()).ok_or(error.into())
            });
            assert_eq!((tried.borrow().len(), mounted.is_ok()), (versions, versions == 2));
        }
    }
}
