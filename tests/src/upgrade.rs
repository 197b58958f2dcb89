//! Upgrades one node: writes upgrade requests, and reads the results. The file formats are those of `trilith-update`
//! and `trilith-health-check`.

use std::time::{Duration, Instant};
use std::{fmt, thread};

use anyhow::{Context as _, Result, bail, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use trilith_lifecycle::boot::Name;
use trilith_types::version::Version;
use trilith_types::yaml::{self, Value};

pub use trilith_lab::absence::Absence;

use crate::machine::REACTION;
use crate::node::Node;

/// The updater's request file, and its state file.
const REQUEST: &str = "/run/trilith/update/request.yaml";
const STATE: &str = "/run/trilith-update/state.yaml";
/// The state of the health check of the current boot.
const HEALTH_CHECK: &str = "/run/trilith-health-check/state.yaml";
/// The list of releases that failed their health check on this node.
const FAILED: &str = "/var/lib/trilith-gate/failed.yaml";

/// The longest time that a VM without KVM needs to download a release, write it, and read it back, with half a core.
pub const STAGING: Duration = Duration::from_mins(40);
/// The longest time from a reboot until the node runs a release for good: three boot tries and the fallback.
pub const TRIAL: Duration = Duration::from_mins(25);

/// An upgrade request, in the format of the rollout program.
#[derive(Debug, Clone)]
pub struct Request<'a> {
    /// The requested release.
    pub version: &'a Version,
    /// The URL or folder of the releases.
    pub source: String,
    /// The SHA-256 of the first `root.json`.
    pub trust: String,
    /// Whether to boot the release after staging it.
    pub activate: bool,
    /// Whether the release may be older than the running one.
    pub back: bool,
    /// The time limit for the health check of a boot, in seconds.
    pub trial: u64,
}

impl Request<'_> {
    fn text(&self) -> String {
        let Self { version, source, trust, activate, back, trial } = self;
        format!(
            "version: '{version}'\nsource: {source}\ntrust: {trust}\nactivate: {activate}\nback: {back}\ntrial: {trial}\n"
        )
    }
}

/// The state of a node after an upgrade.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ended {
    /// The running release.
    pub running: String,
    /// Its root hash.
    pub root: String,
    /// The UKIs that the boot loader finds.
    pub systems: Vec<String>,
    /// The releases that failed on this node, each with the reason.
    pub failed: Vec<(String, String)>,
}

impl Ended {
    /// Whether the node runs this release for good: the next boot would start no other release.
    pub fn rests_on(&self, version: &Version) -> bool {
        let name = format!("{}.efi", version.label());
        // The installer keeps the name that a UKI has on the medium, which has no version.
        let is_own = |it: &String| *it == name || it.ends_with(&format!("-{}.efi", self.root));
        self.running == version.as_str()
            && self.systems.iter().any(is_own)
            && !self.systems.iter().any(|system| is_on_trial(system))
    }

    /// The reason why this release failed on the node, if it did.
    pub fn why(&self, version: &Version) -> Option<&str> {
        let found = self.failed.iter().rev().find(|(failed, _)| failed == version.as_str());
        found.map(|(_, why)| why.as_str())
    }
}

impl fmt::Display for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} runs, beside it {:?}, failed {:?}", self.running, self.systems, self.failed)
    }
}

/// Whether the boot loader would try a UKI that has not passed its health check.
fn is_on_trial(system: &str) -> bool {
    Name::of(system).and_then(|name| name.tries).is_some_and(|tries| tries.left > 0)
}

/// Writes a file on the node atomically.
pub fn put(node: &Node<'_>, path: &str, text: &str) -> Result<()> {
    let text = BASE64_STANDARD.encode(text);
    let script = format!(
        "mkdir -p $(dirname {path}) && echo {text} | base64 -d > {path}.new && mv {path}.new {path}"
    );
    node.ssh(&script).map(drop)
}

/// Writes an upgrade request for the updater.
pub fn request(node: &Node<'_>, request: &Request<'_>) -> Result<()> {
    put(node, REQUEST, &request.text())
}

/// Activates a release without the updater and its checks: records the node's state for a health check with this limit
/// in seconds, and downloads the UKI from the URL, if there is one, with this number of boot tries.
pub fn activate_unchecked(
    node: &Node<'_>,
    version: &Version,
    url: Option<String>,
    tries: u32,
    limit: u64,
) -> Result<()> {
    let fetch = url.map(|url| {
        format!(
            "python3 -c 'import shutil, sys, urllib.request as u; \
             shutil.copyfileobj(u.urlopen(sys.argv[1]), open(sys.argv[2], \"wb\"))' \
             {url} '{ESP}/EFI/Linux/{}+{tries}.efi'",
            version.label()
        )
    });
    let script = format!(
        "set -e; PATH=$PATH:/usr/lib/trilith; trilith-health-check remember --version {version} --limit {limit}; \
         rm -rf {ESP}/trilith/staged; {}; sync; umount {ESP}",
        fetch.unwrap_or_else(|| ":".into())
    );
    mount_esp(node)?;
    node.ssh(&script).context("cannot activate it").map(drop)
}

/// Removes the upgrade request.
pub fn withdraw(node: &Node<'_>) -> Result<()> {
    node.ssh(&format!("rm -f {REQUEST}")).map(drop)
}

/// The updater's state.
pub fn state(node: &Node<'_>) -> Result<Value> {
    let text = node.ssh(&format!("cat {STATE}"))?;
    yaml::from_str(&text).with_context(|| text.clone())
}

/// Waits until the release is completely staged. Fails at once if the updater refuses it.
pub fn wait_staged(node: &Node<'_>, version: &Version) -> Result<()> {
    let staged = node.console().until("the release is staged", STAGING, || {
        let (asked, mark) = (Instant::now(), node.console().mark());
        let state = state(node)?;
        let refused = refusal(&state);
        if refused.is_some() || state["staged"].as_str() == Some(version.as_str()) {
            return Ok(refused);
        }
        // Each question stops the updater on an emulated processor, for half a minute if it needs a new login. The console
        // costs nothing.
        let next = Instant::now() + (asked.elapsed() * 10).min(Duration::from_mins(4));
        while Instant::now() < next && !node.console().since(mark).contains(" is staged") {
            thread::sleep(Duration::from_millis(250));
        }
        bail!("{state:?}")
    })?;
    staged.map_or(Ok(()), |why| bail!("{version} is refused: {why}"))
}

/// Waits until the updater refuses the request or fails with a reason that contains this text. Returns the whole
/// reason.
pub fn wait_refused(node: &Node<'_>, version: &Version, words: &str) -> Result<String> {
    node.console().until("the request is refused", STAGING, || {
        let state = state(node)?;
        ensure!(state["wished"].as_str() == Some(version.as_str()), "{state:?}");
        let failed = || state["failed"].as_str().map(str::to_owned);
        let why = refusal(&state).or_else(failed).with_context(|| format!("{state:?}"))?;
        ensure!(why.contains(words), "{words:?} is not in: {why}");
        Ok(why)
    })
}

fn refusal(state: &Value) -> Option<String> {
    let refused = state["refused"].as_sequence().filter(|all| !all.is_empty())?;
    let reasons = refused.iter().filter_map(|problem| problem["reason"].as_str());
    Some(reasons.collect::<Vec<_>>().join("; "))
}

/// The running release.
pub fn running(node: &Node<'_>) -> Result<String> {
    Ok(node.ssh(". /etc/os-release && echo $IMAGE_VERSION")?.trim().to_owned())
}

/// Reads the node's current state. The ESP is mounted only for a moment, because other programs may need to mount it
/// with other options.
pub fn look(node: &Node<'_>) -> Result<Ended> {
    let script = format!(
        "set -e; . /etc/os-release; echo $IMAGE_VERSION; \
         grep -oP 'roothash=\\K\\w+' /proc/cmdline; \
         ls {ESP}/EFI/Linux > /run/test-systems || true; umount {ESP}; cat /run/test-systems; \
         echo ---; cat {FAILED} 2>/dev/null || true"
    );
    mount_esp(node)?;
    let said = node.ssh(&script)?;
    let (first, failed) = said.split_once("---\n").context("an answer without its end")?;
    let mut lines = first.lines().map(str::to_owned);
    let running = lines.next().context("no version")?;
    let root = lines.next().context("no root hash")?;
    let failed: Value = yaml::from_str(failed).context("what has failed is no YAML")?;
    let word = |one: &Value, key: &str| one[key].as_str().unwrap_or_default().to_owned();
    let failed = failed.as_sequence().into_iter().flatten();
    let failed = failed.map(|one| (word(one, "version"), word(one, "why"))).collect();
    Ok(Ended { running, root, systems: lines.collect(), failed })
}

/// The mount point for reading the ESP.
pub const ESP: &str = "/run/test-esp";

/// Mounts the ESP. The updater and the health check mount it as well, with their own options and only for a moment.
pub fn mount_esp(node: &Node<'_>) -> Result<()> {
    let disk = "/dev/$(sed -n 's/^disk: //p' /run/trilith-boot/boot.yaml)";
    // It is still mounted after a connection that broke.
    let mount = format!("mkdir -p {ESP}; mountpoint -q {ESP} || mount -t vfat {disk}*1 {ESP}");
    node.console().until("the ESP is free", REACTION, || node.ssh(&mount).map(drop))
}

/// The SHA-256 of the boot loader at each of its paths, in the order in which the firmware tries them.
pub fn loaders(node: &Node<'_>) -> Result<Vec<String>> {
    mount_esp(node)?;
    let places = ["systemd/systemd-bootx64.efi", "BOOT/BOOTX64.EFI"];
    let places = places.map(|place| format!("{ESP}/EFI/{place}")).join(" ");
    let said = node.ssh(&format!("sha256sum {places}; umount {ESP}"))?;
    Ok(said.lines().filter_map(|line| Some(line.split_once(' ')?.0.to_owned())).collect())
}

/// Waits until the VM runs one of two releases for good, through reboots and panics. The restart must have begun.
pub fn wait_rest(node: &Node<'_>, releases: [&Version; 2]) -> Result<Ended> {
    node.console().outlast("the VM runs a release for good", TRIAL, || {
        // The health check may still need the ESP until it is done.
        node.ssh(&format!("grep -qx 'stand: old\\|stand: proven' {HEALTH_CHECK}"))?;
        let ended = look(node)?;
        let rests = releases.iter().any(|version| ended.rests_on(version));
        ensure!(rests, "{ended}");
        Ok(ended)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_rests_on_a_release_when_no_other_is_tried() {
        let (old, new): (Version, Version) = ("1.0-1".parse().unwrap(), "1.0-2".parse().unwrap());
        let ended = |running: &str, systems: &[&str]| Ended {
            running: running.into(),
            root: "d51d".into(),
            systems: systems.iter().map(|name| (*name).to_owned()).collect(),
            failed: vec![("1.0-2".into(), "first".into()), ("1.0-2".into(), "last".into())],
        };
        let proven = "trilith_1.0-1.efi";
        assert!(ended("1.0-1", &[proven]).rests_on(&old));
        assert!(ended("1.0-1", &[proven, "trilith-6.12.1+deb13-arm64-d51d.efi"]).rests_on(&old));
        assert!(ended("1.0-1", &["trilith-6.12.1+deb13-amd64-d51d.efi"]).rests_on(&old));
        assert!(!ended("1.0-1", &["trilith-6.12.1+deb13-amd64-beef.efi"]).rests_on(&old));
        assert!(ended("1.0-1", &[proven, "trilith_1.0-2+0-3.efi"]).rests_on(&old));
        assert!(!ended("1.0-1", &[proven, "trilith_1.0-2+2-1.efi"]).rests_on(&old));
        assert!(!ended("1.0-2", &[proven, "trilith_1.0-2+0-3.efi"]).rests_on(&new));
        assert!(ended("1.0-2", &[proven, "trilith_1.0-2.efi"]).rests_on(&new));
        assert_eq!(ended("1.0-1", &[]).why(&new), Some("last"));
        assert_eq!(ended("1.0-1", &[]).why(&old), None);
    }
}
