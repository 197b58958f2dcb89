//! Formats and parses times in UTC (RFC 3339).

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::civil::DateTime;

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Formats seconds since 1970 as `2026-12-24T18:00:00Z`. The latest result is the end of 9999.
pub fn format(seconds: u64) -> String {
    let time = EPOCH.saturating_add(Duration::from_secs(seconds));
    format!("{}Z", time.strftime("%Y-%m-%dT%H:%M:%S"))
}

/// Like [`format()`], for a time of the system's clock.
pub fn format_system(time: SystemTime) -> String {
    format(time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs())
}

/// Parses a time such as `2026-12-24T18:00:00.5Z` into the time since 1970. A blank can replace
/// the `T`, and the `Z` can be `+00:00` or missing. Other offsets are refused.
pub fn parse(text: &str) -> Option<Duration> {
    let text = text.strip_suffix('Z').or(text.strip_suffix("+00:00")).unwrap_or(text);
    // `strptime` also accepts numbers without leading zeros.
    if text.find('.').unwrap_or(text.len()) != "2026-12-24T18:00:00".len() {
        return None;
    }
    let time = DateTime::strptime("%Y-%m-%dT%H:%M:%S%.f", text.replacen(' ', "T", 1)).ok()?;
    time.duration_since(EPOCH).try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const EVENING: u64 = 1_798_135_200;

    #[test]
    fn every_number_of_seconds_is_formatted() {
        assert_eq!(format(0), "1970-01-01T00:00:00Z");
        assert_eq!(format(EVENING), "2026-12-24T18:00:00Z");
        assert_eq!(format(u64::MAX), "9999-12-31T23:59:59Z");
    }

    #[test]
    fn only_whole_times_in_utc_are_parsed() {
        let evening = Duration::from_secs(EVENING);
        for text in ["2026-12-24T18:00:00Z", "2026-12-24 18:00:00", "2026-12-24T18:00:00+00:00"] {
            assert_eq!(parse(text), Some(evening), "{text}");
        }
        assert_eq!(parse("2026-12-24T18:00:00.5Z"), Some(evening + Duration::from_millis(500)));
        for text in [
            "2026-12-24",
            "2026-12-24T18:00:00+01:00",
            "2026-12-24T18:00:00.5+01:00",
            "2026-1-2T18:00:00Z",
            "2026-02-30T18:00:00Z",
            "1969-12-31T23:59:59Z",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
