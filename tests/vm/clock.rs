//! Tests a step of the clock. Containers cannot show it, because they share the clock of their host.

use anyhow::{Result, ensure};
use trilith_tests::node::Node;

/// The service starts as after a boot with a dead battery.
pub(crate) fn a_clock_behind_the_saved_time_is_stepped(node: &Node<'_>) -> Result<()> {
    let now = || Ok::<u64, anyhow::Error>(node.ssh("date +%s")?.trim().parse()?);
    let saved = now()? + 86_400;
    node.ssh(&format!(
        "systemctl stop trilith-clock && rm /run/trilith-clock/clock.json && \
         echo '{{\"passed\":{saved}}}' >/var/lib/trilith-clock/time.json && systemctl start trilith-clock"
    ))?;
    ensure!(now()? >= saved, "{}", node.ssh("journalctl --unit trilith-clock")?);
    Ok(())
}
