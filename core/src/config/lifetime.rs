//! How long an entry in `spec.accept` of a cluster is needed [accept-risky-changes].

use ichor_crds::Acceptance;

/// The time for which an acceptance has a purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifetime {
    /// It allows one change. Once the machines have that change, it would only let the same mistake through again.
    OneChange,
    /// It allows a lasting state, or the later operations of a policy. No machine waits for it while it is listed, so only a person knows when
    /// it can go.
    Standing,
}

impl Lifetime {
    /// Returns the lifetime of an entry. A setting without a name of its own is the path of one change.
    pub fn of(entry: &Acceptance) -> Self {
        let states = [
            Acceptance::CLOSED_PORT,
            Acceptance::SHARED_ADDRESS,
            Acceptance::UNTESTED_TALOS,
            Acceptance::WITHOUT_VIP,
        ];
        if entry.is_for_operations() || states.contains(&entry.setting.as_str()) {
            Self::Standing
        } else {
            Self::OneChange
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_stands_if_a_check_keeps_reading_it() {
        let standing = "closedPort sharedAddress untestedTalos withoutVIP overlay removeFromImage lastHealthyNode closedBudget";
        let once = "endpoint removeAddress cni kubePrism diskEncryption hostname tryAgain nextBoot otherSettings machine.sysctls.a";
        for (settings, lifetime) in [(standing, Lifetime::Standing), (once, Lifetime::OneChange)] {
            for setting in settings.split(' ') {
                assert_eq!(
                    Lifetime::of(&Acceptance::new(setting, "1")),
                    lifetime,
                    "{setting}"
                );
            }
        }
    }
}
