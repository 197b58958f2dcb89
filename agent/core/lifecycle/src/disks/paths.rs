//! Physical disks with several paths. The kernel shows a disk once for each path, such as in a SAS
//! shelf with two controllers. Such a disk counts once, and one of its paths is used.

use trilith_config::cluster_file::Transport;

use super::Block;

/// A physical disk.
#[derive(Debug)]
pub struct Physical<'a, T> {
    /// The kernel's name of the first path.
    pub name: &'a str,
    /// The disk, as the first path shows it.
    pub disk: &'a T,
    /// The other paths.
    others: Vec<(&'a str, &'a T)>,
}

impl<'a, T: AsRef<Block>> Physical<'a, T> {
    /// Finds the physical disks among the kernel's disks, in the same order.
    pub fn all(disks: impl IntoIterator<Item = (&'a str, &'a T)>) -> Vec<Self> {
        let mut all: Vec<Self> = Vec::new();
        for (name, disk) in disks {
            let block: &Block = disk.as_ref();
            match all.iter_mut().find(|one| block.is_same_disk(one.disk.as_ref())) {
                Some(one) => one.others.push((name, disk)),
                None => all.push(Self { name, disk, others: Vec::new() }),
            }
        }
        all
    }

    /// The disk, as each path shows it, by the kernel's names.
    pub fn paths(&self) -> impl Iterator<Item = (&'a str, &'a T)> {
        std::iter::once((self.name, self.disk)).chain(self.others.iter().copied())
    }

    /// The properties of the disk, with the names of all paths.
    pub fn block(&self) -> Block {
        let mut block = self.disk.as_ref().clone();
        for (_, other) in &self.others {
            let other: &Block = other.as_ref();
            block.ids.extend(other.ids.iter().cloned());
            block.paths.extend(other.paths.iter().cloned());
        }
        block
    }

    /// The number of paths and their names, such as `two paths` and `sda, sdm`; `None`: there is
    /// only one.
    pub fn several(&self) -> Option<(String, String)> {
        let names: Vec<&str> = self.paths().map(|(name, _)| name).collect();
        let number = match names.len() {
            1 => return None,
            2 => "two paths".to_owned(),
            more => format!("{more} paths"),
        };
        Some((number, names.join(", ")))
    }

    /// Describes the disk for people: size, model, serial number and paths.
    pub fn describe(&self) -> String {
        let about = self.disk.as_ref().describe();
        match self.several() {
            Some((number, names)) => format!("{about}, {number} ({names})"),
            None => about,
        }
    }
}

impl Block {
    /// Whether both are paths to one disk: World Wide Name and serial number are the same. Adapters
    /// for USB may report the same numbers for every disk.
    pub fn is_same_disk(&self, other: &Self) -> bool {
        let same = |one: Option<&str>, other: Option<&str>| one.is_some() && one == other;
        self.transport != Some(Transport::Usb)
            && same(self.wwn.as_deref(), other.wwn.as_deref())
            && same(self.label_serial(), other.label_serial())
    }
}

impl AsRef<Self> for Block {
    fn as_ref(&self) -> &Self {
        self
    }
}
