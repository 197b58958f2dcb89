//! The code that the operator's tool and the image builder share.

pub mod builds; // the options of a build, and the files that it leaves
pub mod debian; // the releases of Debian
pub mod exec; // runs other programs
pub mod exit; // exit codes and error output
pub mod folders; // the repository and `target`
pub mod kernel; // the stable kernel, or that of the backports
pub mod progress; // progress of long work, on standard error
pub mod sources; // Debian archives
pub mod tools; // runs programs in the tools tree
