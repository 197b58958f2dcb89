//! Plans the settings of NICs.
//!
//! A change can reset the link, and drivers do not report every setting as it was made. So the plan compares with the
//! settings that were made during this boot, and makes each one once.

use std::collections::BTreeMap;

use super::step::Step;
use super::view::View;
use crate::config::cluster_file::{Card, Fec};
use crate::types::names::IfName;

/// The values that were set, by the index of the link and the name of the setting.
pub type SetCards = BTreeMap<u32, BTreeMap<String, String>>;

/// One setting, as in `ethtool OPTION LINK NAME VALUE`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CardSetting {
    /// The option for this kind of setting.
    pub option: &'static str,
    /// The NIC.
    pub link: IfName,
    /// Its index. A NIC that is plugged in again has a new one, and has lost its settings.
    pub index: u32,
    /// The setting.
    pub name: &'static str,
    /// Its value.
    pub value: &'static str,
}

/// Makes the desired settings, and takes back those that are no longer desired.
pub(super) fn set(view: &View, steps: &mut Vec<Step>) {
    for logical in view.desired.links.keys() {
        let Some(seen) = view.seen(logical) else { continue };
        let card = view.desired.cards.get(logical).copied().unwrap_or_default();
        for (option, name, wanted, default) in settings(card, seen.driver.as_deref()) {
            let made = view.observed.cards.get(&seen.index).and_then(|it| it.get(name));
            let value = wanted.unwrap_or(default);
            if made.map_or(wanted.is_some(), |made| made != value) {
                let (link, index) = (seen.name.clone(), seen.index);
                steps.push(Step::SetCard(CardSetting { option, link, index, name, value }));
            }
        }
    }
}

/// The option and the name of a setting, its desired value, and the usual one.
type Row = (&'static str, &'static str, Option<&'static str>, &'static str);

fn settings(Card { tso, gro, fec, firmware_lldp }: Card, driver: Option<&str>) -> [Row; 4] {
    let word = |on| if on { "on" } else { "off" };
    // Many of these cards hang under load with TSO.
    let tso = tso.or((driver == Some("e1000e")).then_some(false));
    let fec = fec.map(|fec| match fec {
        Fec::Auto => "auto",
        Fec::None => "off",
        Fec::Rs => "rs",
        Fec::Baser => "baser",
    });
    let (flag, is_set) = match driver {
        Some("ice") => ("fw-lldp-agent", firmware_lldp),
        _ => ("disable-fw-lldp", firmware_lldp.map(|on| !on)),
    };
    [
        ("--features", "tso", tso.map(word), "on"),
        ("--features", "gro", gro.map(word), "on"),
        ("--set-fec", "encoding", fec, "auto"),
        ("--set-priv-flags", flag, is_set.map(word), "off"),
    ]
}
