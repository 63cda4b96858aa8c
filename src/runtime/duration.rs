//! Parses durations on the command line, such as `15s`, `1m30s` and `90d`.

use std::time::Duration;

pub use ichor_core::common::time::parse_duration as parse;

/// Parses a duration for a spec or a certificate, which cannot have a fraction of a second.
pub fn parse_seconds(text: &str) -> Result<Duration, String> {
    let duration = parse(text)?;
    if duration.subsec_nanos() > 0 {
        return Err(format!("{text:?} has a fraction of a second; remove it"));
    }
    Ok(duration)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed() {
        for (text, want) in [
            ("15s", Some(Duration::from_secs(15))),
            ("1m30s", Some(Duration::from_secs(90))),
            ("250ms", Some(Duration::from_millis(250))),
            ("90d", Some(Duration::from_hours(2160))),
            ("1d12h", Some(Duration::from_hours(36))),
            ("1.5h", Some(Duration::from_mins(90))),
            ("999999m999999s", Some(Duration::from_secs(60_999_939))),
            ("87600h", Some(Duration::from_hours(87_600))),
            ("5s1h", None),
            ("-5s", None),
            ("11y", None),
            ("200000d", None),
            ("", None),
            ("15", None),
        ] {
            assert_eq!(parse(text).ok(), want, "{text}");
        }
    }

    #[test]
    fn a_flag_reaches_a_spec_without_rounding() {
        for (text, want) in [
            ("90m", Some("1h30m")),
            ("1.5h", Some("1h30m")),
            ("30d", Some("720h")),
            ("3601s", Some("1h1s")),
            ("10m0.5s", None),
        ] {
            let written = parse_seconds(text).map(ichor_core::common::time::format_duration);
            assert_eq!(written.ok().as_deref(), want, "{text}");
        }
    }
}
