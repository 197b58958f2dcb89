//! Plans the settings of NICs.
//!
//! A change can reset the link, and drivers do not report every setting as it was made. So the plan compares with the
//! settings that were made during this boot, and makes each one once.

use std::collections::BTreeMap;

use trilith_config::cluster_file::{Card, Fec};
use trilith_types::names::IfName;
use trilith_types::problem::Problem;
use trilith_types::subject::Plan;

use super::step::Step;
use super::view::View;

/// The values that were set or [refused](CardSetting::refusal), by the index of the link and the name of the setting.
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

impl CardSetting {
    /// The entry in [`SetCards`] after a failure.
    pub fn refusal(&self) -> String {
        format!("refused {}", self.value)
    }

    fn problem(&self) -> Problem {
        let Self { option, link, name, value, index: _ } = self;
        let reason = format!(
            "`ethtool {option} {link} {name} {value}` has failed; correct `card` in the cluster file"
        );
        Problem { object: link.to_string(), reason }
    }
}

/// Makes the desired settings, and takes back those that are no longer desired.
///
/// A refused setting is a problem and no step, because all services wait until the network has no steps left.
pub(super) fn set(view: &View, plan: &mut Plan<Step>) {
    for logical in view.desired.links.keys() {
        let Some(seen) = view.seen(logical) else { continue };
        let card = view.desired.cards.get(logical).copied().unwrap_or_default();
        for (option, name, wanted, default) in settings(card, seen.driver.as_deref()) {
            let made = view.observed.cards.get(&seen.index).and_then(|it| it.get(name));
            let (link, value) = (seen.name.clone(), wanted.unwrap_or(default));
            let setting = CardSetting { option, link, index: seen.index, name, value };
            if made == Some(&setting.refusal()) {
                plan.problems.extend(wanted.map(|_| setting.problem()));
            } else if made.map_or(wanted.is_some(), |made| made != value) {
                plan.steps.push(Step::SetCard(setting));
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

#[cfg(test)]
mod tests {
    use crate::network::{Desired, Network, Observed};
    use trilith_types::subject::Subject as _;
    use trilith_types::yaml;

    #[test]
    fn a_refused_setting_lets_the_network_settle() {
        let count = |card: &str, made: &str| {
            let links = "links: {p1: {kind: !nic {name: eth1}}}";
            let desired: Desired =
                yaml::from_str(&format!("{links}\ncards:\n  p1: {card}")).unwrap();
            let links =
                "links: [{name: eth1, index: 1, kind: nic, up: true, carrier: true, group: 29810}]";
            let mut observed: Observed = yaml::from_str(links).unwrap();
            observed.cards.entry(1).or_default().insert("encoding".into(), made.into());
            let plan = Network::plan(&desired, &observed);
            (plan.steps.len(), plan.problems.len())
        };
        assert_eq!(count("{fec: rs}", "refused rs"), (0, 1));
        assert_eq!(count("{fec: baser}", "refused rs"), (1, 0));
        assert_eq!(count("{}", "refused auto"), (0, 0));
    }
}
