//! Prints benchmark results: each line as soon as it is known, and the whole table at the end.

/// The results so far.
pub(crate) struct Table(String);

impl Table {
    pub(crate) fn new() -> Self {
        Self(String::new())
    }

    /// Adds a result, with the project's own limit if there is one.
    pub(crate) fn add(&mut self, what: &str, figure: &str, limit: &str) {
        let note = if limit.is_empty() { String::new() } else { format!("   (at most {limit})") };
        self.print(what, figure, &note);
    }

    /// Adds a ratio with its lower limit.
    pub(crate) fn add_at_least(&mut self, what: &str, ratio: f64, limit: f64) {
        self.print(what, &format!("{ratio:.2}"), &format!("   (at least {limit})"));
    }

    fn print(&mut self, what: &str, figure: &str, note: &str) {
        let line = format!("{what:<58} {figure:>24}{note}");
        println!("{line}");
        self.0.push_str(&line);
        self.0.push('\n');
    }

    /// Prints the whole table.
    pub(crate) fn finish(self) {
        println!("\n{}", self.0);
    }
}

/// The median of the samples; the upper one of the two middle samples if their number is even.
pub(crate) fn median(mut samples: Vec<f64>) -> f64 {
    samples.sort_by(f64::total_cmp);
    samples.get(samples.len() / 2).copied().unwrap_or(f64::NAN)
}

/// `1.23 s (1.20–1.31)`: the median and the range of samples in seconds.
pub(crate) fn seconds(samples: &[f64]) -> String {
    let (least, most) = range(samples);
    format!("{:.2} s ({least:.2}–{most:.2})", median(samples.to_vec()))
}

/// `23 ms (12–40)`: the median and the range of short samples in milliseconds.
pub(crate) fn milliseconds(samples: &[f64]) -> String {
    let (least, most) = range(samples);
    let ms = 1000.0;
    format!("{:.0} ms ({:.0}–{:.0})", median(samples.to_vec()) * ms, least * ms, most * ms)
}

fn range(samples: &[f64]) -> (f64, f64) {
    let least = samples.iter().copied().fold(f64::INFINITY, f64::min);
    (least, samples.iter().copied().fold(f64::NEG_INFINITY, f64::max))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_is_a_sample() {
        assert!((median(vec![3.0, 1.0, 2.0]) - 2.0).abs() < f64::EPSILON);
        assert_eq!(seconds(&[1.0, 3.0, 2.0]), "2.00 s (1.00–3.00)");
        assert_eq!(milliseconds(&[0.001, 0.003, 0.002]), "2 ms (1–3)");
    }
}
