//! The connection to the image builder, which is a part of `trilith` only with the feature `builder`.

#[cfg(not(feature = "builder"))]
mod absent; // stand-ins that refuse

use anyhow::{Result, bail};
#[cfg(feature = "builder")]
pub(crate) use trilith_builder::{CheckUki, Options, check_uki, make_tools, run};

#[cfg(not(feature = "builder"))]
pub(crate) use self::absent::{CheckUki, Options, check_uki, make_tools, run};

/// Fails if this program lacks the builder. A command that needs it only later calls this before it changes anything.
pub(crate) fn ensure_present() -> Result<()> {
    if cfg!(feature = "builder") {
        return Ok(());
    }
    bail!(
        "this command needs the image builder, which this `trilith` lacks: install it again without \
         --no-default-features"
    )
}
