//! Reads sensors and pools from the metrics of a node. They are too many for the reports that the leader collects.

use std::collections::BTreeMap;

/// The number in the MIB for the unit of a sensor that has only a state.
pub(super) const NO_UNIT: u8 = 1;
/// The number in the MIB for degrees Celsius.
pub(super) const CELSIUS: u8 = 2;
/// The ends of the names of metrics, each with the number of its unit.
const UNITS: [(&str, u8); 5] =
    [("celsius", CELSIUS), ("rpm", 3), ("watts", 4), ("volts", 5), ("amperes", 6)];

/// The values of one node.
#[derive(Debug, Default)]
pub(super) struct Readings {
    /// The values of each sensor, by their units.
    pub(super) sensors: BTreeMap<String, BTreeMap<u8, f64>>,
    /// Whether each sensor of the BMC reports no fault.
    pub(super) healthy: BTreeMap<String, bool>,
    /// The used and the free bytes of each pool, on the node with the leading Ceph monitor.
    pub(super) pools: BTreeMap<String, (f64, f64)>,
}

impl Readings {
    pub(super) fn parse(metrics: &str) -> Self {
        let mut all = Self::default();
        for (metric, name, value) in metrics.lines().filter_map(sample) {
            match metric {
                "pool_used_bytes" => all.pools.entry(name).or_default().0 = value,
                "pool_free_bytes" => all.pools.entry(name).or_default().1 = value,
                "bmc_sensor_healthy" => {
                    all.sensors.entry(name.clone()).or_default();
                    all.healthy.insert(name, value > 0.0);
                }
                _ => {
                    let unit = UNITS.iter().find(|it| metric.ends_with(it.0));
                    all.sensors.entry(name).or_default().extend(unit.map(|it| (it.1, value)));
                }
            }
        }
        all
    }
}

/// The metric, the sensor or pool, and the value of a gauge.
fn sample(line: &str) -> Option<(&str, String, f64)> {
    let (metric, rest) = line.strip_prefix("trilith_")?.split_once('{')?;
    let (_node, rest) = rest.split_once(',')?;
    let is_space = matches!(metric, "pool_used_bytes" | "pool_free_bytes");
    let rest = rest.strip_prefix(if is_space { "pool=\"" } else { "sensor=\"" })?;
    let (name, value) = rest.rsplit_once("\"} ")?;
    Some((metric, name.replace("\\\"", "\"").replace("\\\\", "\\"), value.parse().ok()?))
}
