//! The lines of the log `controller-runtime`: zap's console format with coloured levels, and the messages of COSI's runtime.

use std::time::Duration;

use jiff::Timestamp;

/// The ID of the log.
pub const ID: &str = "controller-runtime";

const DEBUG: &str = "\x1b[35mDEBUG\x1b[0m";
const ERROR: &str = "\x1b[31mERROR\x1b[0m";

/// Returns the line for each start of a controller.
pub fn starting(time: Timestamp, controller: &str) -> String {
    line(time, DEBUG, "controller starting", controller, "")
}

/// Returns the line for a failure.
pub fn failed(time: Timestamp, controller: &str, error: &str) -> String {
    let field = format!(", \"error\": {}", serde_json::Value::from(error));
    line(time, ERROR, "controller failed", controller, &field)
}

/// Returns the line for a route that the kernel refuses, in a Talos whose controller goes on.
pub fn route_error(time: Timestamp, controller: &str, error: &str) -> String {
    let field = format!(", \"error\": {}", serde_json::Value::from(error));
    line(time, ERROR, "error syncing routes", controller, &field)
}

/// Returns the line that follows a failure.
pub fn restarting(time: Timestamp, controller: &str, pause: Duration) -> String {
    let message = format!("restarting controller in {}", go_duration(pause));
    line(time, DEBUG, &message, controller, "")
}

fn line(time: Timestamp, level: &str, message: &str, controller: &str, fields: &str) -> String {
    format!(
        "{time:.3} {level} {message} {{\"component\": \"{ID}\", \"controller\": \"{controller}\"{fields}}}\n"
    )
}

/// Formats a duration between a millisecond and an hour as Go does.
fn go_duration(duration: Duration) -> String {
    let trimmed = |number: String| {
        let number = number.trim_end_matches('0');
        number.trim_end_matches('.').to_owned()
    };
    let nanos = duration.subsec_nanos();
    let seconds = trimmed(format!("{}.{nanos:09}", duration.as_secs() % 60));
    match duration.as_secs() {
        0 => trimmed(format!("{}.{:06}", nanos / 1_000_000, nanos % 1_000_000)) + "ms",
        1..60 => format!("{seconds}s"),
        all => format!("{}m{seconds}s", all / 60),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_have_the_format_of_talos() {
        let time = "2027-01-01T08:26:53.643999Z".parse().unwrap();
        let fields = r#"{"component": "controller-runtime", "controller": "k8s.A""#;
        assert_eq!(
            failed(time, "k8s.A", "field \"b\"\n"),
            format!(
                "2027-01-01T08:26:53.643Z \x1b[31mERROR\x1b[0m controller failed {fields}, \"error\": \"field \\\"b\\\"\\n\"}}\n"
            )
        );
        assert_eq!(
            restarting(time, "k8s.A", Duration::from_nanos(743_621_973)),
            format!(
                "2027-01-01T08:26:53.643Z \x1b[35mDEBUG\x1b[0m restarting controller in 743.621973ms {fields}}}\n"
            )
        );
    }

    #[test]
    fn pauses_are_durations_of_go() {
        for (millis, want) in [
            (500, "500ms"),
            (1050, "1.05s"),
            (10_000, "10s"),
            (60_000, "1m0s"),
            (89_250, "1m29.25s"),
        ] {
            assert_eq!(go_duration(Duration::from_millis(millis)), want);
        }
    }
}
