//! A cluster with direct access to the data of its VMs, for the tests of backups and replicas.

use std::process::Command;

use anyhow::{Context as _, Result};
use trilith_cluster::vms::storage::PROGRAM;
use trilith_cluster::vms::volume::VolumeView;
use trilith_tests::api::trilith;
use trilith_tests::command::run;
use trilith_tests::lab::{Container, Lab};

use crate::vms::vm;

pub(crate) struct Site {
    pub(crate) lab: Lab,
}

impl Site {
    /// The last node that is on.
    pub(crate) fn node(&self) -> Result<Container<'_>> {
        self.lab.nodes().filter(Container::is_on).last().context("all nodes are off")
    }

    pub(crate) fn run(&self, line: &str) -> Result<String> {
        trilith(&self.lab, line)
    }

    /// The names in Ceph of the disks of a VM, and of its volumes.
    pub(crate) fn disks(&self, name: &str) -> Result<Vec<String>> {
        let vm = vm(&self.lab, name)?;
        let disks = vm.spec.numbered_disks().map(|(number, disk)| disk.volume(&vm.id, number));
        Ok(disks.chain(self.volumes(|it| it.vm.as_ref() == Some(&vm.name))?).collect())
    }

    pub(crate) fn volumes(&self, matches: impl Fn(&VolumeView) -> bool) -> Result<Vec<String>> {
        let all: Vec<VolumeView> = serde_json::from_str(&self.run("volume list --json")?)?;
        Ok(all.into_iter().filter(matches).map(|it| format!("volume-{}", it.id)).collect())
    }

    /// The SHA-256 of each volume, without the code of backups.
    pub(crate) fn digests(&self, volumes: &[String]) -> Result<Vec<String>> {
        let line = format!(
            "for it in {}; do {PROGRAM} libvirt export $it | sha256sum; done",
            volumes.join(" ")
        );
        let text = run(self.node()?.command("bash")?.args(["-eo", "pipefail", "-c", &line]))?;
        Ok(text.lines().map(|line| line.chars().take(64).collect()).collect())
    }

    /// Python with the volumes as the list `d`. `M` is a MiB.
    ///
    /// It skips the exit handlers, which free the options of librados while its timer may read them.
    pub(crate) fn python(&self, volumes: &[String], code: &str) -> Result<Command> {
        let code = format!(
            "import os, rados, rbd, select, sys; from os import urandom; M = 1 << 20
ceph = rados.Rados(conffile='/etc/ceph/ceph.conf', rados_id='libvirt', conf={{'rbd_cache': 'false'}}); ceph.connect()
d = [rbd.Image(ceph.open_ioctx('machines'), it) for it in {volumes:?}]
{code}
for it in d: it.close()
os._exit(0)"
        );
        let mut command = self.node()?.command("python3")?;
        command.args(["-uc", &code]);
        Ok(command)
    }

    /// Runs [`Self::python`] with the disks of a VM, which may run.
    pub(crate) fn change(&self, vm: &str, code: &str) -> Result<String> {
        run(&mut self.python(&self.disks(vm)?, code)?)
    }
}
