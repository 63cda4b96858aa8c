use super::*;

/// A Monday.
fn start() -> Zoned {
    let time: Timestamp = "2026-12-28T04:20:00Z".parse().expect("a time");
    time.to_zoned(TimeZone::UTC)
}

fn times(schedule: &Schedule, count: usize) -> Vec<Zoned> {
    let all = std::iter::successors(schedule.after(&start()), |time| schedule.after(time));
    all.take(count).collect()
}

#[test]
fn the_schedules_of_a_cronjob_and_of_croner_work() {
    for (text, want) in [
        ("@hourly", "12-28 05:00, 12-28 06:00, 12-28 07:00"),
        ("@daily", "12-29 00:00, 12-30 00:00, 12-31 00:00"),
        ("@midnight", "12-29 00:00, 12-30 00:00, 12-31 00:00"),
        ("@weekly", "01-03 00:00, 01-10 00:00, 01-17 00:00"),
        ("@monthly", "01-01 00:00, 02-01 00:00, 03-01 00:00"),
        ("@annually", "01-01 00:00, 01-01 00:00, 01-01 00:00"),
        ("@every 6h", "12-28 06:00, 12-28 12:00, 12-28 18:00"),
        ("0/15 * * * *", "12-28 04:30, 12-28 04:45, 12-28 05:00"),
        // The step ends on Saturday, not on the Sunday with the number 7.
        ("0 3 * * 3/2", "12-30 03:00, 01-01 03:00, 01-06 03:00"),
        ("0 3 1 feb/3 *", "02-01 03:00, 05-01 03:00, 08-01 03:00"),
        ("0 ? ? ? ?", "12-28 05:00, 12-28 06:00, 12-28 07:00"),
        ("0 3 *,5 * SAT", "01-02 03:00, 01-09 03:00, 01-16 03:00"),
        (" 0  3 ?\t* sat\n", "01-02 03:00, 01-09 03:00, 01-16 03:00"),
        ("0 3 1 * sat", "01-01 03:00, 01-02 03:00, 01-09 03:00"),
        ("0 3 L * *", "12-31 03:00, 01-31 03:00, 02-28 03:00"),
        ("0 3 * * 6#1", "01-02 03:00, 02-06 03:00, 03-06 03:00"),
        ("0 3 * * 5L", "01-29 03:00, 02-26 03:00, 03-26 03:00"),
        ("0 3 * * 7", "01-03 03:00, 01-10 03:00, 01-17 03:00"),
    ] {
        assert_eq!(Schedule::check(text), Ok(()), "{text}");
        let times = times(&Schedule::parse(text).expect(text), 3);
        let times = times
            .iter()
            .map(|it| it.strftime("%m-%d %H:%M").to_string());
        assert_eq!(times.collect::<Vec<_>>().join(", "), want, "{text}");
    }
}

#[test]
fn an_error_names_the_field() {
    for (text, want) in [
        ("60 3 * * *", "the minute (field 1) must be 0 to 59"),
        ("*/0 3 * * *", "the minute"),
        ("L 3 * * *", "the minute"),
        (", 3 * * *", "the minute"),
        ("0 24 * * *", "the hour (field 2) must be 0 to 23"),
        ("0 22-2 * * *", "the hour"),
        ("0 3 0 * *", "the day of month"),
        ("0 3 mon * *", "the day of month"),
        ("0 3 * sat *", "the month"),
        ("0 3 * 1jan *", "the month"),
        ("0 3 * * saturday", "the day of week (field 5)"),
        ("0 3 * * jan", "the day of week"),
        ("0 3 * * 8", "the day of week"),
        ("0 3 30 2 *", "never occurs"),
        ("", "must have the five fields"),
        ("2am", "must have the five fields"),
        ("0 0 3 * * *", "must have the five fields"),
        ("CRON_TZ=UTC 0 3 * * *", "must not have a time zone"),
        ("@reboot", "must be @hourly"),
        ("@every 0s", "must have an interval"),
        ("@every day", "must have an interval"),
    ] {
        let why = Schedule::check(text).expect_err(text);
        assert!(why.starts_with(want), "{text}: {why}");
    }
}

/// A stored schedule may have any text that croner accepts, and must keep the times that croner gives it.
#[test]
fn stored_schedules_keep_their_times() {
    let days = [
        "*", "?", "*/1", "?/2", "1-7", "L", "15W", "LW", "mon", "1,,15",
    ];
    let weekdays = [
        "*", "?", "*/2", "+*/2", "+mon", "fri-sun", "1-7/2", "6#1", "friL", "jan",
    ];
    for day in days {
        for weekday in weekdays {
            let text = format!("5,10-40/30 3 {day} * {weekday}");
            let old = Schedule::Fields(Box::new(text.parse().expect(&text)));
            let new = Schedule::parse(&text).expect(&text);
            assert_eq!(times(&new, 30), times(&old, 30), "{text}");
        }
    }
}
