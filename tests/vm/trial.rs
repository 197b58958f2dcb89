//! Tests a release that fails its health check. Its UKI is on the ESP with boot tries in its name, as after an
//! activation. `life` tests a release that passes.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use tempfile::TempDir;
use trilith_tests::artifact;
use trilith_tests::cluster::Cluster;
use trilith_tests::command::run;
use trilith_tests::installed::put_on_trial;
use trilith_tests::machine::BOOT;
use trilith_tests::network::Network;
use trilith_tests::node::Node;
use trilith_types::status::trial::TrialState;

/// An image whose UKI has boot tries in its name.
struct OnTrial(TempDir);

impl OnTrial {
    fn new() -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("trial").tempdir_in(artifact::target())?;
        let on_trial = Self(folder);
        let copy = ["--sparse=always", "--reflink=auto"];
        run(Command::new("cp").args(copy).arg(artifact::image()?).arg(on_trial.image()))?;
        put_on_trial(&on_trial.image())?;
        Ok(on_trial)
    }

    fn image(&self) -> PathBuf {
        self.0.path().join("image.raw")
    }
}

/// All UKIs on the node's ESP.
fn systems(node: &Node<'_>) -> Result<String> {
    node.ssh(
        "set -e; mkdir -p /run/esp; mount -o ro /dev/disk/by-partuuid/$(cat \
         /sys/firmware/efi/efivars/LoaderDevicePartUUID-* | tail -c +5 | tr -d '\\0' | tr A-F a-f) /run/esp; \
         ls /run/esp/EFI/Linux; umount /run/esp",
    )
}

/// A release with a hanging agent never passes its health check: the node reboots at the time limit, and the boot
/// loader has counted the try.
#[test]
fn a_release_that_fails_its_health_check_restarts() -> Result<()> {
    let network = Network::isolate()?;
    let cluster = Cluster::sample(&artifact::cluster("homelab.yaml"))?;
    // Without the services of a coordinator, the last boot answers well before its time limit.
    cluster.edit(|file| file["coordinators"] = vec![2].into())?;
    let on_trial = OnTrial::new()?;
    let mut node = Node::boot_image(&network, &cluster, 1, on_trial.image())?;
    node.wait_booted()?;
    node.wait_started()?;
    node.wait_status("the release has passed its health check", |status| {
        status.trial.as_ref().is_some_and(|said| said.stand == TrialState::Proven)
    })?;
    // The node is on trial again. The recorded state includes a BGP session that cannot be established any more.
    node.ssh(
        "set -e; /usr/lib/trilith/trilith-health-check remember --limit 300 \
         --version $(. /etc/os-release; echo $IMAGE_VERSION); \
         sed -i 's/^parts:$/parts:\\n  bgp: [192.0.2.99]/' /var/lib/trilith-gate/before.yaml; \
         mkdir -p /run/esp; mount /dev/disk/by-partuuid/$(cat \
         /sys/firmware/efi/efivars/LoaderDevicePartUUID-* | tail -c +5 | tr -d '\\0' | tr A-F a-f) /run/esp; \
         cd /run/esp/EFI/Linux; for it in *.efi; do mv $it ${it%.efi}+3.efi; done; cd /; umount /run/esp",
    )?;
    node.reboot()?;
    node.console().wait("the session with 192.0.2.99 was established before", BOOT)?;
    node.machine().wait_reset(BOOT)?;
    let mark = node.console().mark();
    node.wait_booted_after(mark)?;
    let names = systems(&node)?;
    ensure!(names.contains("+1-2.efi"), "two tries are used: {names}");
    let read = || node.ssh("grep 192.0.2.99 /var/lib/trilith-gate/why.yaml");
    node.console().until("the reason is recorded", BOOT, read).map(drop)
}
