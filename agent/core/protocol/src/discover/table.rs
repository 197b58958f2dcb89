//! The found servers as text.

use trilith_node::diagnosis::table::lines;
use trilith_types::machine_marks::is_placeholder;
use trilith_types::names::size;

use super::disks::Disks;
use super::{Found, Server, links};

/// Formats the servers as a table, with the name of the node of each.
pub fn table(found: &[Found], names: &[String]) -> Vec<String> {
    let head = ["node", "server", "CPUs", "memory", "disks", "connected cards"].map(str::to_owned);
    let rows = found.iter().zip(names).map(|(Found { server, .. }, name)| {
        let cards = server.cards.iter().filter(|card| card.carrier && !card.usb).map(links::about);
        [
            name.clone(),
            model(server),
            server.cpus.to_string(),
            size(server.memory),
            Disks::new(&server.disks).summary(),
            cards.collect::<Vec<_>>().join("; "),
        ]
    });
    lines(&std::iter::once(head).chain(rows).collect::<Vec<_>>())
}

/// The maker and the model of a server, in printable ASCII: the text goes into the cluster file.
pub(super) fn model(server: &Server) -> String {
    let words = [&server.firmware.vendor, &server.firmware.product];
    let words = words.into_iter().flatten().filter(|word| !is_placeholder(word));
    let words = words.map(|word| word.trim()).collect::<Vec<_>>().join(" ");
    let text: String = words.chars().filter(|c| c.is_ascii_graphic() || *c == ' ').collect();
    if text.is_empty() { "unknown".to_owned() } else { text }
}
