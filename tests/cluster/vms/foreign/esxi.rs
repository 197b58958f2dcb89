//! Imports VMs from VMware's simulator of a host. `esxi.go` starts it, and adds faults.

use std::process::Command;

use anyhow::{Result, ensure};
use trilith_tests::artifact;
use trilith_tests::program::Program;

use super::{BOOT, Sources, bash};

const LISTENING: &str = "listening on ";

pub(super) struct Host<'a> {
    sources: &'a Sources<'a>,
    simulator: Program,
    address: String,
    fingerprint: String,
}

impl<'a> Host<'a> {
    pub(super) fn start(sources: &'a Sources<'a>) -> Result<Self> {
        let program = artifact::target().join("guests/esxi");
        let mut command = sources.lab.outside(&program.to_string_lossy());
        let simulator = Program::start(command.current_dir(sources.at).env("TMPDIR", sources.at))?;
        let address = simulator.until(LISTENING)?.replace(LISTENING, "");
        let line = "openssl x509 -in certificate.pem -noout -fingerprint -sha256 | cut -d = -f 2";
        let fingerprint = bash(sources.at, line)?.trim().to_owned();
        Ok(Self { sources, simulator, address, fingerprint })
    }

    /// The import of a VM without options.
    fn bare(&self, vm: &str) -> Result<Command> {
        self.sources.import(&[&format!("esxi://{}/{vm}", self.address)])
    }

    fn import(&self, vm: &str) -> Result<Command> {
        let mut command = self.bare(vm)?;
        command.args(["--password-file=password", "--fingerprint"]).arg(&self.fingerprint);
        Ok(command)
    }

    /// This must be the first use of the host.
    pub(super) fn the_password_is_protected(&self) -> Result<()> {
        let Self { sources, address, fingerprint, .. } = self;
        let login = ["--password-file=wrong", "--fingerprint"];
        sources.fails(self.bare("woken")?.arg("--password-file=password"), fingerprint)?;
        sources.fails(self.bare("woken")?.args(login).arg("0".repeat(64)), "not the expected")?;
        let source = format!("esxi://root:hunter2@{address}/woken");
        sources.fails(&mut sources.import(&[&source])?, "without a password")?;
        ensure!(!sources.at.join("called").exists(), "an unverified host has got a request");
        sources.fails(self.bare("woken")?.args(login).arg(fingerprint), "cannot log in")
    }

    pub(super) fn disks_arrive_in_spite_of_faults(&self) -> Result<()> {
        let said = self.sources.succeeds(self.import("R&D 1")?.arg("--name=esxi"))?;
        ensure!(said.contains("trying again"), "{said}");
        self.sources.has("esxi", 1, "data")?;
        self.sources.has("esxi", 2, "second")
    }

    pub(super) fn only_a_vm_that_stays_off_is_imported(&self) -> Result<()> {
        for (vm, why) in [
            ("unknown", "R&D 1"),
            ("running", "shut it down"),
            ("snapshot", "delete all snapshots"),
            ("woken", "during the import"),
            ("written", "during the import"),
        ] {
            self.sources.fails(&mut self.import(vm)?, why)?;
        }
        let discard = || self.sources.import(&["--discard", "woken"]);
        self.sources.succeeds(&mut discard()?)?;
        self.sources.fails(&mut discard()?, "no unfinished import")?;
        self.sources.succeeds(self.import("running")?.arg("--plan")).map(drop)
    }

    pub(super) fn a_killed_import_continues(&self) -> Result<()> {
        let mut command = self.import("stalled")?;
        let first = self.sources.lab.inside(|| Program::start(&mut command))?;
        self.simulator.until_within("a download stalls", BOOT)?;
        drop(first);
        let said = self.sources.succeeds(&mut self.import("stalled")?)?;
        ensure!(said.contains("continuing at"), "{said}");
        self.sources.has("stalled", 1, "large")
    }
}
