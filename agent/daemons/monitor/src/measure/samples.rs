//! Measured values in the text format of Prometheus, and the reading of the kernel's files.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, UNIX_EPOCH};

/// The name of a metric after `trilith_`, and its description. The name of a counter ends with `_total`.
pub(super) type Metric = (&'static str, &'static str);

/// The values of each metric, by their labels.
#[derive(Default)]
pub(super) struct Samples(BTreeMap<Metric, BTreeMap<String, f64>>);

impl Samples {
    /// Adds a value, if there is one. Values with the same labels are summed.
    pub(super) fn add(
        &mut self,
        metric: Metric,
        labels: &[(&str, &str)],
        value: impl Into<Option<f64>>,
    ) {
        let Some(value) = value.into() else { return };
        let escaped =
            |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        let labels: Vec<String> =
            labels.iter().map(|(name, text)| format!(",{name}=\"{}\"", escaped(text))).collect();
        *self.0.entry(metric).or_default().entry(labels.concat()).or_default() += value;
    }

    /// The text, with the label `node`. Counters have the present time, so that rates are exact whenever they are scraped.
    pub(super) fn text(&self, node: &str) -> String {
        let (mut text, now) =
            (String::new(), format!(" {}", UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()));
        for ((name, help), values) in &self.0 {
            let (kind, time) =
                if name.ends_with("_total") { ("counter", now.as_str()) } else { ("gauge", "") };
            // Writing to a `String` cannot fail.
            let _ = writeln!(text, "# HELP trilith_{name} {help}\n# TYPE trilith_{name} {kind}");
            for (labels, value) in values {
                let _ = writeln!(text, "trilith_{name}{{node=\"{node}\"{labels}}} {value}{time}");
            }
        }
        text
    }
}

/// The last values of counters.
#[derive(Default)]
pub(super) struct Rates(BTreeMap<String, (Instant, f64)>);

impl Rates {
    /// The growth of a counter per second since its last value.
    pub(super) fn of(&mut self, name: String, value: f64) -> Option<f64> {
        let (since, old) = self.0.insert(name, (Instant::now(), value))?;
        (value >= old).then(|| (value - old) / since.elapsed().as_secs_f64().max(0.001))
    }

    /// Forgets the counters that no longer exist.
    pub(super) fn prune(&mut self) {
        self.0.retain(|_, (since, _)| since.elapsed() < Duration::from_mins(1));
    }
}

/// The text of a file; empty if the kernel does not have it.
pub(super) fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(path).unwrap_or_default().trim().to_owned()
}

/// The number in a file.
pub(super) fn number(path: impl AsRef<Path>) -> Option<f64> {
    read(path).parse().ok()
}

/// The number after a name, as in `MemTotal: 8 kB`, `usage_usec 8` and `total=8`.
pub(super) fn field(text: &str, name: &str) -> Option<f64> {
    let words = text.split([' ', '\t', '\n', ':', '=']).filter(|word| !word.is_empty());
    words.skip_while(|word| *word != name).nth(1)?.parse().ok()
}

/// The entries of a folder, by name.
pub(super) fn entries(folder: impl AsRef<Path>) -> BTreeMap<String, PathBuf> {
    let all = fs::read_dir(folder).into_iter().flatten().flatten();
    all.map(|it| (it.file_name().to_string_lossy().into_owned(), it.path())).collect()
}
