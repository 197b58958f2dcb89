//! `trilith vm import`: reads the description of a VM of another hypervisor.
//!
//! Each reader fills a [`Vm`]. The readers get only bytes, and never open a file that a description names.

mod libvirt; // domain XML
mod model; // the common description
mod ovf; // OVF descriptors
mod proxmox; // configurations of Proxmox
#[cfg(test)]
mod tests;
mod text; // descriptions for the terminal
mod vma; // backups of Proxmox
mod vmx; // configurations of VMware
mod xml; // XML with limits

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use clap::Args;

use super::files;
use crate::cluster::config;
use crate::exit::{self, Exit};
use crate::remote::packed::decompressed;
use model::Vm;

/// The most lines of a configuration that is not XML.
const MOST_LINES: usize = 20_000;

/// The message for a file of any other kind.
const UNKNOWN: &str = "this is no description of a VM: give an OVA, OVF or VMX file, a configuration \
    or backup of Proxmox, or the XML of a libvirt domain; `trilith image add` takes disks";

/// Describe a VM of VMware, Proxmox or libvirt.
///
/// The command reads only SOURCE, and needs neither a cluster nor the disks. It
/// creates no VM: use `trilith image add` and `trilith vm create` for that.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// OVA, OVF or VMX file, configuration or backup (VMA) of Proxmox, or XML of
    /// libvirt; may be compressed; `-` is standard input.
    source: PathBuf,
    /// Print the hardware of each VM in the source.
    #[arg(long, required = true)]
    describe: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Runs `trilith vm import`.
pub(super) fn run(Options { source, describe, json }: &Options) -> Result<Exit> {
    debug_assert!(*describe, "clap requires --describe");
    // Errors quote the file.
    let vms = open(source)
        .and_then(read)
        .map_err(|error| anyhow!(text::escaped(&format!("{}: {error:#}", source.display()))))?;
    config::print(&if *json { text::json(&vms)? } else { text::all(&vms) })?;
    Ok(Exit::Ok)
}

fn open(source: &Path) -> Result<Box<dyn Read + Send>> {
    if source == Path::new("-") {
        return decompressed(io::stdin());
    }
    ensure!(!source.is_dir(), "this is a folder: give the .vmx or .ovf file in it");
    decompressed(File::open(source)?)
}

/// Recognises the format by the content, and reads no further than to the end of the description.
fn read(mut input: impl Read) -> Result<Vec<Vm>> {
    let mut head = Vec::new();
    input.by_ref().take(512).read_to_end(&mut head)?;
    ensure!(!head.is_empty(), "the input is empty");
    let whole = head.as_slice().chain(input);
    let vms = if head.starts_with(vma::MAGIC) {
        vec![vma::read(whole)?]
    } else if head.get(257..).is_some_and(|it| it.starts_with(b"ustar")) {
        parse(&descriptor(whole).context("cannot read the archive as an OVA")?)?
    } else {
        ensure!(!head.windows(4).any(|it| it == [0_u8; 4]), UNKNOWN);
        parse(&files::all(whole)?)?
    };
    ensure!(!vms.is_empty(), "the description has no VM");
    for vm in &vms {
        ensure!(vm.cpus > 0, "the description gives a VM no CPU");
        ensure!(vm.memory > 0, "the description gives a VM no memory");
    }
    Ok(vms)
}

/// Returns the OVF descriptor in an OVA. Archives that people have packed do not always begin with it.
fn descriptor(input: impl Read) -> Result<Vec<u8>> {
    let mut archive = tar::Archive::new(input);
    // Without `raw`, the crate reads long names of any size into memory.
    for entry in archive.entries()?.raw(true) {
        let entry = entry?;
        if entry.header().entry_type().is_file() && entry.size() <= files::LARGEST {
            let bytes = files::all(entry)?;
            let content = files::text(&bytes);
            if content.trim_start().starts_with('<') && content.contains("Envelope") {
                return Ok(bytes);
            }
        }
    }
    bail!("it has no OVF descriptor: unpack it, and give the description of the VM")
}

/// Reads a description that is a text.
fn parse(bytes: &[u8]) -> Result<Vec<Vm>> {
    let content = files::text(bytes);
    let content = content.trim_end_matches(['\0', '\u{1a}']);
    let vms = if content.trim_start().starts_with('<') {
        let document = xml::parse(content.trim_start())?;
        let root = document.root_element();
        match xml::kind(root) {
            "Envelope" => ovf::read(root)?,
            "domain" => vec![libvirt::read(root)?],
            // The state of a running domain, a snapshot and a test host contain domains.
            _ => {
                ensure!(xml::find(root, "domain").is_some(), UNKNOWN);
                let domains = xml::children(root).filter(|it| xml::kind(*it) == "domain");
                domains.map(libvirt::read).collect::<Result<Vec<Vm>>>()?
            }
        }
    } else if content.lines().count() > MOST_LINES {
        bail!("a configuration may have at most {MOST_LINES} lines");
    } else if vmx::recognises(content) {
        vec![vmx::read(content)?]
    } else {
        ensure!(proxmox::recognises(content), UNKNOWN);
        vec![proxmox::read(content)?]
    };
    if files::unicode(bytes).is_err() {
        exit::note("the description is not in Unicode: its names are read as Windows-1252");
    }
    Ok(vms)
}
