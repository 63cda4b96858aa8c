//! Calls that are not replayed, and allowed differences with their reasons.

use std::collections::BTreeSet;

use super::record::Call;

/// Methods that Ichor does not use. Only their access rules are compared.
const METHODS: &str = include_str!("left-out.txt");

/// An allowed difference.
pub struct Reason {
    /// All of these texts must be in the line of the difference.
    when: &'static [&'static str],
    /// The reason.
    pub why: &'static str,
}

pub const REASONS: &[Reason] = &[
    Reason {
        when: &[" SystemStat "],
        why: "the counters of the kernel are invented",
    },
    Reason {
        when: &["tail events"],
        why: "the simulator keeps no event history, because no client reads it",
    },
    Reason {
        when: &["10 n", "mode_details", "Config diff"],
        why: "Talos compares encoded configurations with empty fields, the simulator the submitted text",
    },
    Reason {
        when: &["two calls at once"],
        why: "recorded as one of two simultaneous calls, but sent alone",
    },
    Reason {
        when: &["A record lookup error"],
        why: "the message contains the address of the DNS server of that machine",
    },
    Reason {
        when: &["n 143 ", "quorum-lost-first-seconds", "EtcdStatus"],
        why: "recorded some seconds after the other calls of this state, but sent together with them",
    },
    Reason {
        when: &["06 timeline \"E:", "machine status"],
        why: "a real machine with a crashing etcd became `running`, not ready, after some minutes",
    },
];

/// Returns whether a call is not replayed, because its method or COSI type is in the list. Calls that the role check rejected are always
/// replayed.
pub fn left_out(call: &Call) -> bool {
    if call.denied() {
        return false;
    }
    METHODS
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .any(|name| name == call.name() || name == call.resource())
}

/// Numbers of compared items, and the differences.
#[derive(Default)]
pub struct Report {
    pub compared: usize,
    pub left_out: usize,
    pub timelines: usize,
    pub handshakes: usize,
    explained: usize,
    unexplained: Vec<String>,
    used: BTreeSet<usize>,
}

impl Report {
    pub fn add(&mut self, file: &str, call: &Call, differences: Vec<String>) {
        for difference in differences {
            let line = format!(
                "{} n {} {} {} {} {} {}: {difference}",
                &file[..2],
                call.n,
                call.state,
                call.caller,
                call.method,
                call.resource(),
                call.note.as_deref().unwrap_or_default()
            );
            self.note(line);
        }
    }

    /// Adds a difference of a timeline or of a handshake.
    pub fn note(&mut self, line: String) {
        match REASONS
            .iter()
            .position(|reason| reason.when.iter().all(|part| line.contains(part)))
        {
            Some(index) => {
                if std::env::var_os("REPLAY_VERBOSE").is_some() {
                    eprintln!("explained by {index}: {line}");
                }
                self.explained += 1;
                self.used.insert(index);
            }
            None => self.unexplained.push(line),
        }
    }

    pub fn merge(&mut self, other: Self) {
        self.compared += other.compared;
        self.left_out += other.left_out;
        self.timelines += other.timelines;
        self.handshakes += other.handshakes;
        self.explained += other.explained;
        self.unexplained.extend(other.unexplained);
        self.used.extend(other.used);
    }

    pub fn summary(&self) -> String {
        format!(
            "replay: {} calls, {} timelines and {} handshakes compared, {} calls left out by name, {} differences explained by {} reasons, {} unexplained",
            self.compared,
            self.timelines,
            self.handshakes,
            self.left_out,
            self.explained,
            REASONS.len(),
            self.unexplained.len()
        )
    }

    pub fn unexplained(&self) -> &[String] {
        &self.unexplained
    }

    pub fn idle_reasons(&self) -> Vec<&'static str> {
        let idle =
            |(index, reason): (usize, &Reason)| (!self.used.contains(&index)).then_some(reason.why);
        REASONS.iter().enumerate().filter_map(idle).collect()
    }
}
