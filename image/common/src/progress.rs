//! Prints the progress of long work to standard error: one line per step, with the time since the start.

use std::io::{Write as _, stderr};
use std::time::{Duration, Instant};

/// The shortest time between two lines of one step, except for its last line.
const PAUSE: Duration = Duration::from_secs(3);

/// The progress of a command.
#[derive(Debug, Clone, Copy)]
pub struct Progress {
    start: Instant,
}

impl Progress {
    /// Starts measuring the time.
    pub fn start() -> Self {
        Self { start: Instant::now() }
    }

    /// Prints the name of the step that begins.
    pub fn step(&self, what: &str) {
        // Unlike `eprintln!`, this does not panic if nobody reads standard error, so the work can clean up.
        let _closed = writeln!(stderr(), "[{:4} s] {what}", self.start.elapsed().as_secs());
    }

    /// Prints that the result of an earlier run is reused.
    pub fn kept(&self, what: &str) {
        self.step(&format!("{what}: unchanged"));
    }

    /// Starts a step that processes `total` bytes.
    pub fn bytes(&self, what: &'static str, total: u64) -> Bytes {
        Bytes { progress: *self, what, total, done: 0, tenths: 0, printed: Instant::now() }
    }
}

/// The progress of a step with a known number of bytes. Prints a line at its end, and after every 10 % if the step
/// is slow.
#[derive(Debug)]
pub struct Bytes {
    progress: Progress,
    what: &'static str,
    total: u64,
    done: u64,
    /// The tenths of the total that were printed last.
    tenths: u64,
    /// The time of the last line, or of the beginning.
    printed: Instant,
}

impl Bytes {
    /// Adds processed bytes.
    pub fn add(&mut self, bytes: usize) {
        if let Some(line) = self.line(bytes, Instant::now()) {
            self.progress.step(&line);
        }
    }

    /// Adds processed bytes, and returns a line if one is due.
    fn line(&mut self, bytes: usize, now: Instant) -> Option<String> {
        self.done += bytes as u64;
        let tenths = self.done * 10 / self.total.max(1);
        if tenths <= self.tenths || (tenths < 10 && now < self.printed + PAUSE) {
            return None;
        }
        (self.tenths, self.printed) = (tenths, now);
        let (percent, done, total) = (tenths * 10, self.done >> 20, self.total >> 20);
        Some(format!("{}: {percent:>3} %, {done} of {total} MiB", self.what))
    }
}

/// Prints a line of another program's output below the current step.
pub fn detail(line: &str) {
    eprintln!("         {}", shorten(line));
}

/// Shortens a line that a terminal would wrap. mkosi and apt print long paths.
fn shorten(text: &str) -> String {
    const WIDTH: usize = 100;
    match text.char_indices().nth(WIDTH) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quick_step_prints_one_line_and_a_slow_one_ten() {
        let lines = |pause: Duration| {
            let mut bytes = Progress::start().bytes("sending", 20 << 20);
            let start = bytes.printed;
            (1..=20).filter_map(|it| bytes.line(1 << 20, start + pause * it)).collect::<Vec<_>>()
        };
        assert_eq!(lines(Duration::from_millis(10)), ["sending: 100 %, 20 of 20 MiB"]);
        assert_eq!(lines(PAUSE).len(), 10);
    }

    #[test]
    fn long_lines_are_cut_at_characters() {
        assert_eq!(shorten(&"ä".repeat(101)), format!("{}…", "ä".repeat(100)));
        assert_eq!(shorten("short"), "short");
    }
}
