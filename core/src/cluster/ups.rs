//! Builds the requests to a Network UPS Tools (NUT) server, and parses its responses (RFC 9271).

use std::time::Duration;

/// The NUT variable with the status flags of a UPS, such as `OL` (on line) and `OB` (on battery).
pub const STATUS: &str = "ups.status";
/// The NUT variable with the remaining runtime of the battery, in seconds. Not every UPS has it.
pub const RUNTIME: &str = "battery.runtime";

/// The NUT variable with the runtime at which the battery counts as low. NUT then begins its own
/// shutdown.
pub const LOW_RUNTIME: &str = "battery.runtime.low";

/// The state of a UPS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UpsReading {
    /// Where the power comes from.
    pub supply: Supply,
    /// The time that the battery lasts, if the UPS reports it.
    pub runtime: Option<Duration>,
    /// The runtime at which the battery counts as low, if the UPS reports it.
    pub low_runtime: Option<Duration>,
    /// Any unusual combination of status flags.
    pub flags: Flags,
    /// Whether the flag `FSD` is set, with any supply. It stays set until `upsd` restarts.
    pub is_forced: bool,
}

/// What the flags of a UPS say beyond its supply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flags {
    /// The flags show nothing unusual.
    Plain,
    /// `CAL`: the UPS empties its battery on purpose.
    Calibrating,
    /// `OL DISCHRG LB`: the battery is low and discharging, although the UPS reports mains power.
    /// Some models report this in an outage, and others in a calibration.
    EmptyOnMains,
    /// `FSD OL`: a forced shutdown is set, although the UPS has mains power.
    ForcedOnMains,
    /// `OL OB`: the UPS reports mains power and battery power at once.
    BothSupplies,
    /// `OL BYPASS`: the mains bypass the UPS, so the battery does not protect the load.
    Bypassed,
    /// `OL RB`: the battery must be replaced.
    WornOut,
}

/// Where the power comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Supply {
    /// The mains. The battery may still be low, and a forced shutdown may still be set.
    Mains,
    /// The battery.
    Battery,
    /// The battery, which is either low or subject to a forced shutdown by NUT. After a forced
    /// shutdown, the UPS turns off its outlets.
    LowBattery,
}

/// Why a UPS cannot be read. The messages never quote a response, because the server may be another
/// program that sends confidential data [never-show-secrets].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "each has its text")]
pub enum UpsError {
    #[error(
        "its host has only local addresses, which the controller dials only with --allow-local-addresses"
    )]
    LocalAddress,
    #[error("the name of its host cannot be resolved")]
    UnknownHost,
    #[error(
        "its server does not respond. Check LISTEN in upsd.conf, and that the chart value networkPolicy.egressPorts has its port. Behind a Service of the same cluster, that is the port of the Pod"
    )]
    Unreachable,
    #[error("its server has no UPS with this name. upsc -l HOST lists the names")]
    UnknownUps,
    #[error("its server has no current data. Check the driver and the cable of the UPS")]
    NoData,
    #[error("its server denies access. Allow the addresses of the controller there")]
    Denied,
    #[error("its status has neither OL nor OB. Check it with upsc")]
    NoSupply,
    #[error("the response is not that of a NUT server. Check the host and the port")]
    NotNut,
}

/// Returns the line that asks for a variable.
pub fn request(ups: &str, variable: &str) -> String {
    format!("GET VAR {ups} {variable}\n")
}

impl UpsReading {
    /// Parses the responses for [`STATUS`], [`RUNTIME`] and [`LOW_RUNTIME`]. Only the status is
    /// required.
    pub fn parse(status: &str, runtime: &str, low_runtime: &str) -> Result<Self, UpsError> {
        let flags: Vec<_> = quoted_value(status, STATUS)?.split_whitespace().collect();
        let has = |flag: &str| flags.contains(&flag);
        // A calibration drains the battery although mains power is available, so it is no outage.
        let supply = if has("CAL") {
            Supply::Mains
        } else if has("OB") && (has("LB") || has("FSD")) {
            Supply::LowBattery
        } else if has("OB") {
            Supply::Battery
        } else if has("OL") {
            Supply::Mains
        } else {
            return Err(UpsError::NoSupply);
        };
        let flags = if has("CAL") {
            Flags::Calibrating
        } else if has("OL") && has("OB") {
            Flags::BothSupplies
        } else if has("OL") && has("DISCHRG") && has("LB") {
            Flags::EmptyOnMains
        } else if has("OL") && has("FSD") {
            Flags::ForcedOnMains
        } else if has("OL") && has("BYPASS") {
            Flags::Bypassed
        } else if has("OL") && has("RB") {
            Flags::WornOut
        } else {
            Flags::Plain
        };
        Ok(Self {
            supply,
            runtime: parse_seconds(runtime, RUNTIME),
            low_runtime: parse_seconds(low_runtime, LOW_RUNTIME),
            flags,
            is_forced: has("FSD"),
        })
    }
}

fn parse_seconds(line: &str, variable: &str) -> Option<Duration> {
    let number = quoted_value(line, variable).ok()?.trim().parse().ok()?;
    Duration::try_from_secs_f64(number).ok()
}

/// Returns the quoted value in a response such as `VAR rack ups.status "OB LB"`.
fn quoted_value<'a>(line: &'a str, variable: &str) -> Result<&'a str, UpsError> {
    let words: Vec<_> = line.trim_end().splitn(4, ' ').collect();
    match words[..] {
        ["VAR", _, name, quoted] if name == variable => quoted
            .strip_prefix('"')
            .and_then(|rest| rest.strip_suffix('"'))
            .ok_or(UpsError::NotNut),
        ["ERR", "UNKNOWN-UPS", ..] => Err(UpsError::UnknownUps),
        ["ERR", "ACCESS-DENIED", ..] => Err(UpsError::Denied),
        ["ERR", ..] => Err(UpsError::NoData),
        _ => Err(UpsError::NotNut),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Supply::{Battery, LowBattery, Mains};

    const NONE: &str = "ERR VAR-NOT-SUPPORTED\n";

    #[test]
    fn only_a_ups_on_battery_can_be_low() {
        for (flags, want) in [
            ("OL", Ok(Mains)),
            ("OL CHRG LB", Ok(Mains)),
            ("FSD OL CHRG LB", Ok(Mains)),
            ("OB CAL LB", Ok(Mains)),
            ("OB DISCHRG", Ok(Battery)),
            ("ALARM OB RB", Ok(Battery)),
            ("OB DISCHRG LB", Ok(LowBattery)),
            ("FSD OB", Ok(LowBattery)),
            ("OL OB LB", Ok(LowBattery)),
            ("WAIT", Err(UpsError::NoSupply)),
            ("FSD", Err(UpsError::NoSupply)),
            ("", Err(UpsError::NoSupply)),
        ] {
            let line = format!("VAR rack ups.status \"{flags}\"\r\n");
            let supply = UpsReading::parse(&line, NONE, NONE).map(|reading| reading.supply);
            assert_eq!(supply, want, "{flags}");
        }
    }

    #[test]
    fn an_answer_without_the_status_is_no_reading() {
        for (line, want) in [
            ("ERR DATA-STALE\n", UpsError::NoData),
            ("ERR DRIVER-NOT-CONNECTED\n", UpsError::NoData),
            ("ERR UNKNOWN-UPS\n", UpsError::UnknownUps),
            ("ERR ACCESS-DENIED\n", UpsError::Denied),
            ("VAR rack ups.status \"OB", UpsError::NotNut),
            ("VAR rack ups.model \"OB LB\"\n", UpsError::NotNut),
            ("HTTP/1.1 400 Bad Request\r\n", UpsError::NotNut),
            ("", UpsError::NotNut),
        ] {
            assert_eq!(UpsReading::parse(line, NONE, NONE), Err(want), "{line}");
        }
    }

    #[test]
    fn a_runtime_that_is_no_time_is_unknown() {
        for (text, want) in [
            ("1800", Some(1800)),
            ("70.00", Some(70)),
            ("0", Some(0)),
            ("-1", None),
            ("NaN", None),
            ("", None),
        ] {
            let line = format!("VAR rack battery.runtime \"{text}\"\n");
            let reading = UpsReading::parse("VAR rack ups.status \"OB\"\n", &line, NONE);
            let runtime = reading.expect("a reading").runtime;
            assert_eq!(runtime, want.map(Duration::from_secs), "{text}");
        }
    }
}
