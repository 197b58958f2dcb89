//! Parses the object map of a volume or a snapshot, as librbd stores it in the object `rbd_object_map.ID[.SNAPSHOT]`.

/// The bytes of an object.
const OBJECT: u64 = 4 << 20;
/// The state of an object that does not exist.
const MISSING: u8 = 0;
/// The state of an object that is unchanged since the previous snapshot.
const CLEAN: u8 = 3;

/// The state of each object.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObjectMap {
    /// Two bits for each object, the first object in the highest ones.
    states: Vec<u8>,
    objects: usize,
}

impl ObjectMap {
    /// Parses a stored map; `None`: it has another form. Its header has a length, two versions,
    /// another length and the number of objects. Checksums follow the states.
    pub fn parse(data: &[u8]) -> Option<Self> {
        let (header, rest) = data.split_first_chunk::<18>()?;
        let count = header.strip_prefix(&[14, 0, 0, 0, 1, 1, 8, 0, 0, 0])?;
        let objects = usize::try_from(u64::from_le_bytes(count.try_into().ok()?)).ok()?;
        Some(Self { states: rest.get(..objects.div_ceil(4))?.to_vec(), objects })
    }

    /// The bytes of all existing objects.
    pub fn used(&self) -> u64 {
        self.replaced_in(&Self::default())
    }

    /// The bytes of the objects that have changed or are gone in the next newer map.
    pub fn replaced_in(&self, newer: &Self) -> u64 {
        let is_replaced = |at: &usize| self.state(*at) != MISSING && newer.state(*at) != CLEAN;
        (0..self.objects).filter(is_replaced).count() as u64 * OBJECT
    }

    fn state(&self, object: usize) -> u8 {
        let byte = self.states.get(object / 4).filter(|_| object < self.objects);
        byte.map_or(MISSING, |byte| (byte >> (6 - object % 4 * 2)) & 3)
    }
}
