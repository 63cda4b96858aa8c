//! Schedules of backups and maintenance windows. They have the syntax of a Kubernetes CronJob (robfig/cron v3), and croner's `L`, `W` and `#`.

#[cfg(test)]
#[path = "cron_tests.rs"]
mod tests;

use crate::common::time::parse_duration;
use croner::Cron;
use jiff::tz::TimeZone;
use jiff::{Timestamp, Zoned};

/// Start of the year 4900. Schedules contain no year, and croner stops searching in the year 5000, so a schedule that never occurs is detected
/// in milliseconds.
const START: Timestamp = Timestamp::constant(92_461_910_400, 0);

const DESCRIPTORS: [(&str, &str); 7] = [
    ("@hourly", "0 * * * *"),
    ("@daily", "0 0 * * *"),
    ("@midnight", "0 0 * * *"),
    ("@weekly", "0 0 * * 0"),
    ("@monthly", "0 0 1 * *"),
    ("@yearly", "0 0 1 1 *"),
    ("@annually", "0 0 1 1 *"),
];

/// One of the five fields.
struct Field {
    name: &'static str,
    /// The values, for errors.
    range: &'static str,
    /// The end of a step such as `0/15`.
    last: u8,
    /// The words that the field may have, without the number before `L` or `W`.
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
    /// Multiples of this number of seconds since 1970 in UTC. A CronJob counts from its last run, which a window does not have.
    Every(i64),
}

impl Schedule {
    /// Reads a stored schedule. It accepts more than [`Self::check`], because earlier releases did.
    pub fn parse(text: &str) -> Option<Self> {
        let words: Vec<_> = expand(text).split_whitespace().collect();
        let text = match words[..] {
            ["@every", interval] => {
                let seconds = parse_duration(interval).ok()?.as_secs();
                let seconds = i64::try_from(seconds).ok()?;
                return (seconds >= 60).then_some(Self::Every(seconds));
            }
            [_, _, _, _, _] => {
                let fields = FIELDS.iter().zip(words);
                let fields: Vec<_> = fields.map(|(field, text)| field.translate(text)).collect();
                fields.join(" ")
            }
            _ => words.join(" "),
        };
        Some(Self::Fields(Box::new(text.parse().ok()?)))
    }

    /// Requires that a new schedule is valid and occurs. The error names the wrong field.
    pub fn check(text: &str) -> Result<(), String> {
        let words: Vec<_> = expand(text).split_whitespace().collect();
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
                let start = START.to_zoned(TimeZone::UTC);
                if Self::parse(text).and_then(|it| it.after(&start)).is_some() {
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

    /// Returns the first time after `time`, in its time zone.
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

    /// Returns the shortest interval between two times in a week. The first 300 times are enough, because a day has fewer unless they are
    /// less than five minutes apart.
    pub fn shortest_minutes(&self) -> Option<i64> {
        let week = START.as_second() + 7 * 24 * 3600;
        let first = self.after(&START.to_zoned(TimeZone::UTC));
        let times: Vec<i64> = std::iter::successors(first, |time| self.after(time))
            .map(|time| time.timestamp().as_second())
            .take_while(|time| *time < week)
            .take(300)
            .collect();
        let pairs = times.iter().zip(times.iter().skip(1));
        pairs.map(|(one, next)| (next - one) / 60).min()
    }
}

/// Replaces a descriptor such as `@daily` with its fields.
fn expand(text: &str) -> &str {
    let mut descriptors = DESCRIPTORS.iter();
    let found = descriptors.find(|(name, _)| name.eq_ignore_ascii_case(text.trim()));
    found.map_or(text, |(_, fields)| fields)
}

/// Parses each field by itself, because croner's errors do not name it.
fn check_fields(texts: &[&str]) -> Result<(), String> {
    for (index, (field, text)) in FIELDS.iter().zip(texts).enumerate() {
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
    /// Rewrites the forms that a CronJob accepts and croner does not. All others keep the meaning that croner gives them.
    fn translate(&self, text: &str) -> String {
        let text = text.replace('?', "*");
        if text.split(',').any(|item| item == "*") {
            return "*".to_owned();
        }
        let items = text.split(',').map(|item| match item.split_once('/') {
            Some((start, step)) if !start.contains(['*', '-']) => {
                format!("{start}-{}/{step}", self.last)
            }
            _ => item.to_owned(),
        });
        items.collect::<Vec<_>>().join(",")
    }

    /// croner replaces names in every field, so it would read `mon` as January, or as the first day of a month. It also accepts a field
    /// without a value.
    fn has_known_words(&self, text: &str) -> bool {
        let text = text.to_ascii_lowercase();
        let is_known = |value: &str| {
            let letters = value.trim_start_matches(|it: char| it.is_ascii_digit());
            let word = if ["l", "w"].contains(&letters) {
                letters
            } else {
                value
            };
            letters.is_empty() || self.words.split(' ').any(|it| it == word)
        };
        let mut values = text.split([',', '-', '/', '#', '+', '*', '?']);
        text.contains(|it| it != ',') && values.all(is_known)
    }
}
