//! The databases of all major versions of Postgres on this node. The user `postgres` owns their folders, so whatever changes
//! them runs as that user.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use nix::sys::statvfs::statvfs;
use trilith_disks::exec;
use trilith_lifecycle::versions::{HOLD, Installed, Major};
use trilith_node::patroni::PERMIT;
use trilith_node::render::patroni::{DATA, PROGRAMS};
use trilith_node::services::owned::patroni::UNIT;
use trilith_types::names::size;

use crate::remove;

/// Debian's folders with the programs and with the data of each version.
pub(crate) const INSTALLED: &str = "/usr/lib/postgresql";
const STORED: &str = "/var/lib/postgresql";

/// The folder with the programs of a version.
pub(crate) fn programs(version: Major) -> PathBuf {
    format!("{INSTALLED}/{version}/bin").into()
}

/// The folder of a version, whose database is `main` in it.
pub(crate) fn folder(version: Major) -> PathBuf {
    format!("{STORED}/{version}").into()
}

/// Creates the folder of a version, if it is missing.
pub(crate) fn make_folder(version: Major) -> Result<PathBuf> {
    if !folder(version).exists() {
        run(&format!("mkdir --mode=0700 {STORED}/{version}"))?;
    }
    Ok(folder(version))
}

/// The versions that have a folder in this one.
pub(crate) fn versions(above: &str) -> Result<BTreeSet<Major>> {
    let entries = fs::read_dir(above).with_context(|| format!("cannot read {above}"))?;
    Ok(entries.filter_map(|it| it.ok()?.file_name().to_str()?.parse().ok()).collect())
}

/// The system identifier of each database: the first field of its control file (`ControlFileData` in `pg_control.h`).
pub(crate) fn identifiers(installed: &Installed) -> BTreeMap<Major, String> {
    let identifier = |version: &Major| {
        let mut first = [0; 8];
        File::open(folder(*version).join("main/global/pg_control"))
            .ok()?
            .read_exact(&mut first)
            .ok()?;
        Some((*version, u64::from_ne_bytes(first).to_string()))
    };
    installed.postgresql.iter().filter_map(identifier).collect()
}

/// Checks that a twentieth of `/var` stays free beside a copy of the database. With less, a Ceph monitor stops.
pub(crate) fn check_space(version: Major) -> Result<()> {
    let line = format!("find {STORED}/{version}/main -ignore_readdir_race -printf %s\\n");
    let sizes = exec::output("setpriv", &as_postgres(&line))?;
    let used: u64 = sizes.lines().filter_map(|it| it.parse::<u64>().ok()).sum();
    let var = statvfs(STORED)?;
    let free = var.blocks_available() * var.fragment_size();
    let needed = used + var.blocks() / 20 * var.fragment_size();
    ensure!(needed <= free, "/var needs {} of free space, and has {}", size(needed), size(free));
    Ok(())
}

/// Stops Patroni and Postgres. The agent starts them again when the hold is gone.
pub(crate) fn stop() -> Result<()> {
    fs::write(HOLD, "")?;
    remove(Path::new(PERMIT))?;
    exec::run("systemctl", &["stop", UNIT.as_str()])?;
    // Postgres outlives a Patroni that was paused or killed.
    let control = format!("{PROGRAMS}/pg_ctl --pgdata={DATA}");
    if exec::answer("setpriv", &as_postgres(&format!("{control} status")))?.is_some() {
        run(&format!("{control} stop"))?;
    }
    Ok(())
}

/// Renames a database to `main.unused`, in place of an earlier one.
pub(crate) fn set_aside(version: Major) -> Result<()> {
    let main = format!("{STORED}/{version}/main");
    if !Path::new(&main).exists() {
        return Ok(());
    }
    run(&format!("rm -rf {main}.unused"))?;
    rename(&main, &format!("{main}.unused"))
}

/// Converts a copy of the stopped database to another version. The result gets its name only when it is complete.
pub(crate) fn convert(from: Major, to: Major) -> Result<()> {
    make_folder(to)?;
    let [copy, new, main] = [".copy", ".new", ""].map(|end| format!("{STORED}/{to}/main{end}"));
    run(&format!("rm -rf {copy} {new}"))?;
    let converted = prepare((from, to), &copy).and_then(|()| upgrade((from, to), &copy, &new));
    let converted = converted.and_then(|()| rename(&new, &main));
    // After a failure, the logs stay.
    run(&format!("rm -rf {copy} {new}/base {new}/pg_wal"))?;
    converted
}

/// Makes the copy. `pg_upgrade` needs a primary that was shut down cleanly, and after a power cut Patroni starts even the leader
/// as a standby.
fn prepare((from, to): (Major, Major), copy: &str) -> Result<()> {
    /// Postgres 17.12 notes this option for each column, and 18.6, which was released before it, refuses it.
    const WITHOUT_OPTION: &str = "UPDATE pg_attribute SET attoptions = \
        (SELECT array_agg(it) FROM unnest(attoptions) it WHERE it NOT LIKE 'pg_attver=%') WHERE attoptions IS NOT NULL\n";
    run(&format!("cp --archive {STORED}/{from}/main {copy}"))?;
    run(&format!("rm -f {copy}/standby.signal"))?;
    let knows_option =
        exec::answer("grep", &["-q", "pg_attver", &format!("{INSTALLED}/{to}/bin/postgres")])?
            .is_some();
    let alone = format!(
        "{INSTALLED}/{from}/bin/postgres --single -c synchronous_commit=local -D {copy} postgres"
    );
    exec::tell("setpriv", &as_postgres(&alone), if knows_option { "" } else { WITHOUT_OPTION })
        .map(drop)
}

/// Creates the new database, with hard links to the files of the copy.
fn upgrade((from, to): (Major, Major), copy: &str, new: &str) -> Result<()> {
    // pg_upgrade refuses other settings than those with which Patroni has created the database.
    let settings = "--encoding=UTF8 --locale=C.UTF-8 --data-checksums --auth-local=peer --auth-host=scram-sha-256";
    run(&format!("{INSTALLED}/{to}/bin/initdb --no-instructions {settings} {new}"))?;
    let both =
        format!("--old-bindir={INSTALLED}/{from}/bin --old-datadir={copy} --new-datadir={new}");
    let upgraded = run(&format!("{INSTALLED}/{to}/bin/pg_upgrade --link {both}"));
    ensure!(
        upgraded.is_ok(),
        "pg_upgrade has failed: see the log of trilith-versions-change.service"
    );
    Ok(())
}

/// Removes the databases of older versions, and the one of this version that was set aside.
pub(crate) fn remove_older(version: Major) -> Result<()> {
    versions(STORED)?
        .range(..version)
        .try_for_each(|old| run(&format!("rm -rf {STORED}/{old}")))?;
    run(&format!("rm -rf {STORED}/{version}/main.unused"))
}

fn rename(from: &str, to: &str) -> Result<()> {
    run(&format!("mv --no-target-directory {from} {to}"))?;
    run(&format!("sync {to}/.. {STORED}"))
}

fn run(line: &str) -> Result<()> {
    exec::run("setpriv", &as_postgres(line))
}

/// The arguments of `setpriv` for a command whose words have no blanks.
fn as_postgres(line: &str) -> Vec<&str> {
    ["--reuid=postgres", "--regid=postgres", "--clear-groups"]
        .into_iter()
        .chain(line.split(' '))
        .collect()
}
