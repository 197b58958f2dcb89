//! Disks, partitions and firmware of this machine, and the programs that change them.

pub mod block; // disks and partitions, as udev describes them
pub mod booted; // the facts about this boot
pub mod candidate; // a disk that may be used, and its contents
mod drivers; // the kernel modules that a disk needs
pub mod efi; // the firmware's variables
pub mod encrypted; // an encrypted /var
pub mod erase; // removes what other systems have left on a disk
pub mod esp; // boot loader and UKIs on the node's disk
pub mod exec; // runs other programs
pub mod held; // releases in the slots of disks
pub mod mounted; // a temporary mount of a file system
pub mod raid; // the array of a mirrored /var
pub mod repart; // partitions, as definitions ask for them
pub mod slot; // a release in a slot
pub mod state; // contents of a new /var
pub mod table; // the partition table
pub mod trial; // boot counters of a release on trial, on the ESP
