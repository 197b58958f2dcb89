//! Stand-ins for the image builder in a `trilith` without it. Each one fails with the same message.

use std::ffi::OsString;

use anyhow::Result;
use trilith_common::builds::Successor;

use super::ensure_present;
use crate::exit::Exit;

/// Not available: this program was compiled without the image builder.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Options {
    #[arg(hide = true, trailing_var_arg = true, allow_hyphen_values = true)]
    ignored: Vec<OsString>,
}

/// The options of `trilith check-uki`.
pub(crate) type CheckUki = Options;

impl From<Successor> for Options {
    fn from(_build: Successor) -> Self {
        Self::default()
    }
}

/// Refuses to build.
pub(crate) fn run(_options: Options) -> Result<Exit> {
    ensure_present().map(|()| Exit::Failed)
}

/// Refuses to check a UKI.
pub(crate) fn check_uki(_options: &CheckUki) -> Result<Exit> {
    ensure_present().map(|()| Exit::Failed)
}

/// Refuses to create the tools tree.
pub(crate) fn make_tools(_mirror: Option<&str>) -> Result<()> {
    ensure_present()
}
