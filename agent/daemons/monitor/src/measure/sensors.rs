//! Reads the sensors of the kernel (`Documentation/hwmon/sysfs-interface.rst`). A read can take a second.

use std::collections::BTreeMap;
use std::path::Path;

use super::samples::{Metric, Samples, entries, number, read};

/// The beginning of the file names, the metric, and the kernel's units in one of ours.
const KINDS: [(&str, Metric, f64); 4] = [
    ("temp", ("sensor_celsius", "Temperature."), 1e3),
    ("fan", ("sensor_rpm", "Speed of a fan."), 1.0),
    ("power", ("sensor_watts", "Power."), 1e6),
    ("in", ("sensor_volts", "Voltage."), 1e3),
];
/// The degrees below its critical temperature from which a sensor is hot.
const MARGIN: f64 = 3.0;

/// Returns the samples, and the hot sensors with their temperatures.
pub(super) fn measure(root: &Path) -> (Samples, BTreeMap<String, f64>) {
    let (mut all, mut hot) = (Samples::default(), BTreeMap::new());
    for (chip, folder) in entries(root.join("sys/class/hwmon")) {
        // The numbers of the chips change with each boot, unlike the names of their devices.
        let device = folder
            .join("device")
            .read_link()
            .ok()
            .and_then(|it| Some(it.file_name()?.to_str()?.to_owned()));
        let chip = format!("{} {}", read(folder.join("name")), device.unwrap_or(chip));
        for (file, path) in entries(&folder) {
            let Some(name) = file.strip_suffix("_input").or_else(|| file.strip_suffix("_average"))
            else {
                continue;
            };
            let is_second =
                file.ends_with("_average") && folder.join(format!("{name}_input")).exists();
            let Some((kind, metric, unit)) =
                KINDS.iter().find(|it| name.starts_with(it.0) && !is_second)
            else {
                continue;
            };
            let label = read(folder.join(format!("{name}_label")));
            let sensor = format!("{chip} {}", if label.is_empty() { name } else { &label });
            let value = number(path).map(|it| it / unit);
            all.add(*metric, &[("sensor", &sensor)], value);
            // Inputs without a sensor have limits of 0, or values around 127 degrees.
            let limit = number(folder.join(format!("{name}_crit")))
                .map(|it| it / unit)
                .filter(|it| *kind == "temp" && *it > 40.0);
            hot.extend(
                value
                    .filter(|it| limit.is_some_and(|limit| (limit - MARGIN..125.0).contains(it)))
                    .map(|it| (sensor, it)),
            );
        }
    }
    (all, hot)
}
