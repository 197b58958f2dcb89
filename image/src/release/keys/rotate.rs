//! `trilith keys rotate`: replaces a key with a new one.

use anyhow::ensure;
use clap::{Args, ValueEnum};
use time::OffsetDateTime;
use tough::schema::RoleType;
use trilith_config::secrets::Secret;

use super::store::{Offline, Online};
use super::tuf::Roots;
use super::{Folders, init, make, tuf, write_public};
use crate::cluster::vault::Unlock;
use crate::cluster::{KeyPair, recovery};
use crate::exit::Exit;

/// Replace a key with a new one.
///
/// A new key for the metadata (root, targets, snapshot, timestamp) comes with a
/// new root, which nodes get with the next `trilith release` or `trilith release
/// refresh`. Releases are signed with the new and the previous db key, so that
/// firmware that has either of them starts a release. If the db key was lost or
/// stolen, use --lost.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Key to replace.
    role: Role,
    /// The db key was lost or stolen: sign with the new one only, and list the
    /// steps that remove the old one from the firmware of every node.
    #[arg(long)]
    lost: bool,
    #[command(flatten)]
    folders: Folders,
    /// Name of the owner in the certificates, which firmware displays.
    #[arg(long, value_name = "NAME", default_value = "Trilith")]
    name: String,
    /// Days until the new root expires.
    #[arg(long, value_name = "DAYS", default_value_t = init::ROOT_DAYS)]
    root_days: u32,
    /// Do not ask for a confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    unlock: Unlock,
}

/// The use of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Role {
    /// Signs the roots of the metadata.
    Root,
    /// Signs the list of releases.
    Targets,
    /// Signs the version of that list.
    Snapshot,
    /// Signs the date of the newest version.
    Timestamp,
    /// Secure Boot: signs boot loader and UKI.
    Db,
    /// Secure Boot: key exchange key, signs changes of db.
    Kek,
    /// Secure Boot: platform key, signs changes of KEK.
    Pk,
    /// Signs root hashes.
    Verity,
}

/// Number of db keys that sign a release: the new one and the one before.
const DB_KEYS: usize = 2;

/// Runs the command.
pub(crate) fn run(options: &Options) -> anyhow::Result<Exit> {
    let Options { role, lost, folders, name, root_days, yes, unlock } = options;
    ensure!(
        !lost || *role == Role::Db,
        "--lost is for db only: any other key is no longer used once it is replaced"
    );
    let (offline_vault, mut offline) = folders.open_offline(unlock)?;
    let (online_vault, mut online) = folders.open_online(unlock, &offline_vault)?;
    let roots = Roots::read(&folders.keys)?;
    let trusted = trusted(&roots, &offline)?;
    let next = replace(*role, name, &mut online, &mut offline)?;
    let lost = if *lost { drop_others(&mut online.db) } else { Vec::new() };
    let root = match role {
        Role::Root | Role::Targets | Role::Snapshot | Role::Timestamp => {
            let keys = (&online, &offline);
            let root = tuf::next_root(keys, Some(&trusted), roots.next(), *root_days);
            Some(crate::release::block_on(root)?)
        }
        Role::Db | Role::Kek | Role::Pk | Role::Verity => None,
    };
    offline.root_before = Some(trusted).filter(|trusted| *trusted != offline.root);
    let question = match role {
        Role::Db if lost.is_empty() => "Older db keys than the present one will be lost.",
        _ => "The present key will be lost, and will sign nothing any more.",
    };
    crate::terminal::agree(*yes, question)?;
    // Save the keys before publishing the root, so that a key that a root names is never lost.
    offline_vault.save(&offline)?;
    online_vault.save(&online)?;
    for (path, text) in init::certificates(folders, &online, &offline) {
        write_public(&path, text.as_bytes())?;
    }
    if let Some(root) = root {
        roots.add(&root)?;
    }
    if lost.is_empty() {
        eprintln!("{next}");
    } else {
        let certificates: String = lost.into_iter().map(|pair| pair.certificate).collect();
        write_public(&folders.keys.join(LOST_CERTIFICATES), certificates.as_bytes())?;
        eprintln!("{AFTER_LOSS}");
    }
    // The secrets file may be in a folder that these have locked.
    drop((offline_vault, online_vault));
    recovery::after_rotation(&folders.keys, &folders.offline(), unlock);
    Ok(Exit::Ok)
}

/// File in the folder of the keys with the certificates of the db keys that were lost last.
const LOST_CERTIFICATES: &str = "db-lost.pem";

/// The steps that remove a lost db key from the firmware. Every node can start after each of them.
const AFTER_LOSS: &str = "\
replaced: releases are signed with the new key only. Remove the old key from every node, in this order:
  1. add the new certificate (db.pem) to db in the firmware, and keep the old one (db-lost.pem) there for now
  2. publish a release with `trilith release` and upgrade the node, which also replaces its boot loader. Upgrade it
     twice if a `trilith` without --lost published its present release, which leaves the boot loader as it is
  3. remove the old certificate from db, or add it to dbx
Or run `trilith keys enroll`, publish a release, put the firmware into setup mode, and boot the node from a medium of \
that release with the node's bundle: the node is installed again and keeps its data.";

/// Removes and returns all keys except the newest.
fn drop_others(db: &mut Vec<KeyPair>) -> Vec<KeyPair> {
    db.drain(..db.len().saturating_sub(1)).collect()
}

/// Returns the key that signed the newest root. After an interrupted rotation this is not the newest root key.
fn trusted(roots: &Roots, offline: &Offline) -> anyhow::Result<Secret> {
    for key in [Some(&offline.root), offline.root_before.as_ref()].into_iter().flatten() {
        if roots.gives(RoleType::Root, key)? {
            return Ok(key.clone());
        }
    }
    anyhow::bail!(
        "the offline keys do not belong to the newest root: use the copy of --root-keys that was saved last"
    )
}

/// Replaces a key. Returns the text about the next step.
fn replace(
    role: Role,
    name: &str,
    online: &mut Online,
    offline: &mut Offline,
) -> anyhow::Result<&'static str> {
    let firmware = |role: &str| make::firmware_key(name, role, OffsetDateTime::now_utc());
    let metadata = |key: &mut Secret| -> anyhow::Result<&'static str> {
        *key = make::role_key()?;
        Ok("replaced: now run `trilith release refresh`, which signs the metadata with the new key")
    };
    match role {
        Role::Root => metadata(&mut offline.root),
        Role::Targets => metadata(&mut online.targets),
        Role::Snapshot => metadata(&mut online.snapshot),
        Role::Timestamp => metadata(&mut online.timestamp),
        Role::Db => {
            online.db.push(firmware("db")?);
            let surplus = online.db.len().saturating_sub(DB_KEYS);
            online.db.drain(..surplus);
            Ok(
                "replaced: releases are signed with both the new and the previous key. Add the new certificate (db.pem) \
                 to the firmware of every node, and upgrade every node before replacing the key again",
            )
        }
        Role::Kek => {
            offline.kek = firmware("KEK")?;
            Ok("replaced: firmware accepts it in setup mode only; see `trilith keys enroll`")
        }
        Role::Pk => {
            offline.pk = firmware("PK")?;
            Ok("replaced: firmware accepts it in setup mode only; see `trilith keys enroll`")
        }
        Role::Verity => {
            online.verity = firmware("verity")?;
            Ok("replaced: the next release is signed with the new key")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_db_keys_are_removed_and_the_newest_stays() {
        let pair =
            |name: &str| KeyPair { certificate: name.into(), key: Secret::from(String::new()) };
        let mut db = ["first", "second", "new"].map(pair).to_vec();
        let lost: Vec<String> = drop_others(&mut db).into_iter().map(|it| it.certificate).collect();
        assert_eq!(lost, ["first", "second"]);
        assert_eq!(db.iter().map(|it| it.certificate.as_str()).collect::<Vec<_>>(), ["new"]);
        assert!(drop_others(&mut db).is_empty());
    }
}
