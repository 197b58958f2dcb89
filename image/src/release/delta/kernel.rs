//! Finds the kernel of a UKI in the root, which has it for gateway VMs. Nodes then download it only once.

use std::path::Path;

use anyhow::Result;
use object::read::pe::PeFile64;
use object::{Object as _, ObjectSection as _, ReadCache};

use super::stretches::Stretch;
use super::{BLOCK, Part};

/// The bytes of the kernel that are in both the UKI and the root of a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::release) struct Kernel {
    in_system: u64,
    in_root: u64,
    size: u64,
}

impl Kernel {
    /// Returns `None` if the two files have no kernel in common.
    pub(in crate::release) fn find(system: &Path, root: &Path) -> Result<Option<Self>> {
        let system = Part::open(system)?;
        let cache = ReadCache::new(&system.file);
        let Ok(program) = PeFile64::parse(&cache) else { return Ok(None) };
        let range = program.section_by_name(".linux").and_then(|it| it.file_range());
        let Some((at, size)) = range else { return Ok(None) };
        Self::locate(&system.read(at, size)?, at, &Part::open(root)?)
    }

    /// Searches the root for the whole blocks of a kernel: erofs stores the rest of a file elsewhere.
    pub(super) fn locate(kernel: &[u8], in_system: u64, root: &Part) -> Result<Option<Self>> {
        let blocks = &kernel[..kernel.len() - kernel.len() % BLOCK];
        let size = blocks.len() as u64;
        let Some(first) = blocks.get(..BLOCK) else { return Ok(None) };
        for in_root in (0..root.size).step_by(BLOCK).take_while(|at| at + size <= root.size) {
            if root.read(in_root, BLOCK as u64)? == first && root.read(in_root, size)? == blocks {
                return Ok(Some(Self { in_system, in_root, size }));
            }
        }
        Ok(None)
    }

    /// Divides a plain range of the UKI at both ends of the kernel.
    pub(super) fn divide(self, stretch: Stretch) -> Vec<Stretch> {
        if stretch.frame.is_some() {
            return vec![stretch];
        }
        let (start, end) = (stretch.lies.start, stretch.lies.end);
        let [from, to] = [0, self.size].map(|it| (self.in_system + it).clamp(start, end));
        let ranges = [start..from, from..to, to..end].into_iter().filter(|it| !it.is_empty());
        ranges.map(|lies| Stretch { lies, frame: None }).collect()
    }

    /// The offset in the root of this range of the UKI, if it lies within the kernel.
    pub(super) fn offset(self, at: u64, size: u64) -> Option<u64> {
        let within = at.checked_sub(self.in_system)?;
        (within + size <= self.size).then_some(self.in_root + within)
    }
}
