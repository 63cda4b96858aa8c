//! Parses and evaluates the schedules of backups and maintenance windows.
//!
//! The syntax is that of a Kubernetes CronJob (robfig/cron v3), plus `L`, `W` and `#` from the
//! `croner` crate.

#[cfg(test)]
#[path = "cron_tests.rs"]
mod tests;

use crate::common::time::parse_duration;
use croner::Cron;
use jiff::tz::TimeZone;
use jiff::{Timestamp, Zoned};

/// Start of the year 4900, from which the checks search for occurrences. Any year would do, because
/// schedules contain none. croner stops searching in the year 5000, so with this late start a
/// schedule that never occurs is detected in milliseconds.
const SEARCH_START: Timestamp = Timestamp::constant(92_461_910_400, 0);

const DESCRIPTORS: [(&str, &str); 7] = [
    ("@hourly", "0 * * * *"),
    ("@daily", "0 0 * * *"),
    ("@midnight", "0 0 * * *"),
    ("@weekly", "0 0 * * 0"),
    ("@monthly", "0 0 1 * *"),
    ("@yearly", "0 0 1 1 *"),
    ("@annually", "0 0 1 1 *"),
];

/// One of the five fields of a cron expression.
struct Field {
    name: &'static str,
    /// Describes the allowed values in error messages.
    range: &'static str,
    /// The value at which an open-ended step such as `0/15` ends.
    last: u8,
    /// The allowed words, separated by spaces. A number before `L` or `W` is not part of the word.
    words: &'static str,
}

const FIELDS: [Field; 5] = [
    Field {
        name: "minute",
        range: "0 to 59",
        last: 59,
        words: "",
    },
    Field {
        name: "hour",
        range: "0 to 23",
        last: 23,
        words: "",
    },
    Field {
        name: "day of month",
        range: "1 to 31, or L for the last day",
        last: 31,
        words: "l w lw",
    },
    Field {
        name: "month",
        range: "1 to 12, or jan to dec",
        last: 12,
        words: "jan feb mar apr may jun jul aug sep oct nov dec",
    },
    Field {
        name: "day of week",
        range: "0 to 7, or sun to sat with three letters",
        last: 6,
        words: "sun mon tue wed thu fri sat l sunl monl tuel wedl thul fril satl",
    },
];

/// Recurring times.
#[derive(Debug)]
pub enum Schedule {
    /// The times that match five fields.
    Fields(Box<Cron>),
    /// The times that are multiples of this number of seconds since the Unix epoch. A CronJob
    /// counts `@every` from its last run instead, but a maintenance window has no last run.
    Every(i64),
}

impl Schedule {
    /// Parses a stored schedule. This is more lenient than [`Self::check`], because a stored
    /// schedule may have the name of a day or a month in any field.
    pub fn parse(text: &str) -> Option<Self> {
        let words: Vec<_> = expand_descriptor(text).split_whitespace().collect();
        let text = match words[..] {
            ["@every", interval] => {
                let seconds = parse_duration(interval).ok()?.as_secs();
                let seconds = i64::try_from(seconds).ok()?;
                return (seconds >= 60).then_some(Self::Every(seconds));
            }
            [_, _, _, _, _] => FIELDS
                .iter()
                .zip(words)
                .map(|(field, text)| field.translate(text))
                .collect::<Vec<_>>()
                .join(" "),
            _ => words.join(" "),
        };
        Some(Self::Fields(Box::new(text.parse().ok()?)))
    }

    /// Checks that a new schedule is valid and occurs at least once. The error names the wrong
    /// field.
    pub fn check(text: &str) -> Result<(), String> {
        let words: Vec<_> = expand_descriptor(text).split_whitespace().collect();
        let why = match words[..] {
            [first, ..] if first.contains("TZ=") => {
                "must not have a time zone; set timeZone instead"
            }
            ["@every", _] if Self::parse(text).is_some() => return Ok(()),
            ["@every", ..] => "must have an interval of at least 1m, such as \"@every 6h\"",
            [first, ..] if first.starts_with('@') => {
                "must be @hourly, @daily, @weekly, @monthly, @yearly, an interval such as \"@every 6h\", or the five fields of cron"
            }
            [_, _, _, _, _] => {
                check_fields(&words)?;
                let start = SEARCH_START.to_zoned(TimeZone::UTC);
                if Self::parse(text)
                    .and_then(|schedule| schedule.after(&start))
                    .is_some()
                {
                    return Ok(());
                }
                "never occurs: no month has this day"
            }
            _ => {
                "must have the five fields of cron (minute, hour, day of month, month, day of week), such as \"0 3 * * *\" for every day at 3:00"
            }
        };
        Err(why.to_owned())
    }

    /// Returns the first occurrence after `time`, in the time zone of `time`.
    pub fn after(&self, time: &Zoned) -> Option<Zoned> {
        match self {
            Self::Fields(cron) => cron.find_next_occurrence(time, false).ok(),
            Self::Every(seconds) => {
                let passed = time.timestamp().as_second().checked_div_euclid(*seconds)?;
                let next = Timestamp::from_second((passed + 1) * seconds).ok()?;
                Some(next.to_zoned(time.time_zone().clone()))
            }
        }
    }

    /// Returns the shortest interval between two occurrences within a week, in minutes.
    ///
    /// The first 300 occurrences are enough: they span more than a day, unless some of them are
    /// less than five minutes apart.
    pub fn shortest_minutes(&self) -> Option<i64> {
        let end_of_week = SEARCH_START.as_second() + 7 * 24 * 3600;
        let first = self.after(&SEARCH_START.to_zoned(TimeZone::UTC));
        let times: Vec<i64> = std::iter::successors(first, |time| self.after(time))
            .map(|time| time.timestamp().as_second())
            .take_while(|time| *time < end_of_week)
            .take(300)
            .collect();
        let pairs = times.iter().zip(times.iter().skip(1));
        pairs.map(|(time, next)| (next - time) / 60).min()
    }
}

/// Replaces a descriptor such as `@daily` with its fields.
fn expand_descriptor(text: &str) -> &str {
    DESCRIPTORS
        .iter()
        .find(|(name, _)| name.eq_ignore_ascii_case(text.trim()))
        .map_or(text, |(_, fields)| fields)
}

/// Checks each field separately, because croner's errors do not say which field is wrong.
fn check_fields(texts: &[&str]) -> Result<(), String> {
    for (index, (field, text)) in FIELDS.iter().zip(texts).enumerate() {
        // Parse a schedule in which all other fields match everything.
        let mut alone = ["*"; 5];
        alone[index] = text;
        if !field.has_known_words(text) || Schedule::parse(&alone.join(" ")).is_none() {
            let Field { name, range, .. } = field;
            return Err(format!(
                "the {name} (field {}) must be {range}; it may be *, a list (1,3), an ascending range (1-5) or a step (*/2)",
                index + 1
            ));
        }
    }
    Ok(())
}

impl Field {
    /// Rewrites the syntax that a CronJob accepts but croner does not, such as `0/15`. All other
    /// syntax is passed to croner unchanged.
    fn translate(&self, text: &str) -> String {
        let text = text.replace('?', "*");
        if text.split(',').any(|part| part == "*") {
            return "*".to_owned();
        }
        let parts = text.split(',').map(|part| match part.split_once('/') {
            Some((start, step)) if !start.contains(['*', '-']) => {
                format!("{start}-{}/{step}", self.last)
            }
            _ => part.to_owned(),
        });
        parts.collect::<Vec<_>>().join(",")
    }

    /// Whether `text` is not empty, and has only words that this field allows.
    ///
    /// croner checks neither. It replaces names with numbers in every field, so it would read `mon`
    /// as January, or as the first day of a month.
    fn has_known_words(&self, text: &str) -> bool {
        let text = text.to_ascii_lowercase();
        let is_allowed = |value: &str| {
            let letters = value.trim_start_matches(|character: char| character.is_ascii_digit());
            let word = if ["l", "w"].contains(&letters) {
                letters
            } else {
                value
            };
            letters.is_empty() || self.words.split(' ').any(|known| known == word)
        };
        let mut values = text.split([',', '-', '/', '#', '+', '*', '?']);
        text.contains(|character| character != ',') && values.all(is_allowed)
    }
}
