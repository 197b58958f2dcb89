//! Shows the machine's identity on the console: the node and the source of its bundle, or a hardware report if there is
//! no bundle.

use std::path::PathBuf;
use std::time::Duration;

use tokio::time::sleep;
use tracing::{info, warn};
use trilith_node::hardware_report::HardwareReport;
use trilith_node::identity::Machine;
use trilith_node::network::{Desired, Network, ObservedLink};

use super::installation::Installation;
use crate::bundle::Found;
use crate::error::chain;
use crate::reconcile::Host;
use crate::report::console::Console;
use crate::system::netlink::Netlink;
use crate::system::{bundle as places, firmware};

/// NICs that appear within this time are shown together, in one screen of text.
const GATHER: Duration = Duration::from_secs(1);

/// Reads the machine's properties and writes them on its console.
pub(super) struct Announcer {
    netlink: Netlink,
    console: Console,
    links: Vec<ObservedLink>,
    /// The result of the last search, a line for each source.
    pub(super) told: Vec<String>,
    /// The text that was shown last.
    pub(super) shown: String,
    introduced: Option<PathBuf>,
}

impl Announcer {
    /// An announcer before its first look.
    pub(super) fn new(console: Console) -> Self {
        let (links, told, shown) = (Vec::new(), Vec::new(), String::new());
        Self { netlink: Netlink::new(), console, links, told, shown, introduced: None }
    }

    /// Reads the properties that identify this machine: firmware, network links, TPM.
    pub(super) async fn look(&mut self) -> Machine {
        match Host::<Network>::observe(&mut self.netlink, &Desired::default()).await {
            Ok(observed) => self.links = observed.links,
            Err(error) => warn!(error = %chain(&*error), "cannot read the network links"),
        }
        Machine::new(&firmware::read(), &self.links, places::endorsement())
    }

    /// Shows the hardware report of a machine without a bundle, again only if the text has changed.
    pub(super) fn show(&mut self) {
        let (links, places) = (self.links.clone(), self.told.clone());
        let (tpm, waits) = (places::endorsement(), places::discover_key().is_some());
        let firmware = firmware::read();
        let mut text = HardwareReport { firmware, links, tpm, places, waits }.text();
        if let Some(problem) = places::kept().and_then(|kept| kept.problem()) {
            text.push_str(&problem.to_string());
            text.push('\n');
        }
        if text != self.shown {
            info!("{text}");
            self.console.say("no node bundle");
            self.console.show(&text);
            self.shown = text;
        }
    }

    /// Shows the node, the source of its bundle, and why the other sources were not used; once for each source.
    pub(super) fn introduce(&mut self, found: &Found, told: &[String]) {
        if self.introduced.as_ref() == Some(&found.source) {
            return;
        }
        let node = &found.assignment.identity;
        let source = found.source.display();
        let mut text = format!(
            "this is node {} (ID {}) of cluster {}, according to {source}",
            node.name, node.id, node.cluster
        );
        for line in told {
            text.push_str("\n  ");
            text.push_str(line);
        }
        if Installation::is_due(&found.assignment) {
            text.push_str("\nbooted from a medium: installing this node on its system disk");
        } else if let Some(kept) = places::kept() {
            text.push('\n');
            let kept = kept.with_reason(found.assignment.keeps_var);
            text.push_str(&kept.text(places::is_fetched()));
        }
        info!("{text}");
        self.console.say(&text);
        self.introduced = Some(found.source.clone());
    }

    /// Resolves when the network links may have changed. Cancel-safe: a change stays pending until the next look.
    pub(super) async fn news(&mut self) {
        Host::<Network>::changed(&mut self.netlink).await;
        sleep(GATHER).await;
    }
}
