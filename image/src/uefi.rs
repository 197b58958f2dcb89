//! Reads the headers of UEFI programs, such as a UKI.

use std::fs::File;
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use object::read::pe::PeFile64;
use object::{Object as _, ReadCache};
use trilith_types::architecture::Architecture;

/// The architecture of the program in this file.
pub(crate) fn architecture(path: &Path) -> Result<Architecture> {
    let shown = path.display();
    let file = ReadCache::new(File::open(path).with_context(|| format!("cannot open {shown}"))?);
    let program = PeFile64::parse(&file).with_context(|| format!("{shown} is no UEFI program"))?;
    match program.architecture() {
        object::Architecture::X86_64 => Ok(Architecture::Amd64),
        object::Architecture::Aarch64 => Ok(Architecture::Arm64),
        other => bail!("{shown} is a program for {other:?}, not for amd64 or arm64"),
    }
}
