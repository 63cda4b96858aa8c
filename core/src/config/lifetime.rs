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

/// Returns the setting that an entry probably means, if it has none that exists. A path has a dot or a space.
pub fn meant_setting(entry: &Acceptance) -> Option<&'static str> {
    use Acceptance as Name;
    let known = [
        Name::ENDPOINT,
        Name::REMOVE_ADDRESS,
        Name::SHARED_ADDRESS,
        Name::CNI,
        Name::KUBE_PRISM,
        Name::DISK_ENCRYPTION,
        Name::HOSTNAME,
        Name::CLOSED_PORT,
        Name::CLOSED_TO_PODS,
        Name::OUTSIDE_SUBNETS,
        Name::WITHOUT_VIP,
        Name::WITHOUT_TRY,
        Name::TRY_AGAIN,
        Name::NEXT_BOOT,
        Name::PRUNED,
        Name::UNTESTED_TALOS,
        Name::OTHER_SETTINGS,
        Name::OVERLAY,
        Name::REMOVE_FROM_IMAGE,
        Name::LAST_HEALTHY_NODE,
        Name::CLOSED_BUDGET,
        Name::LAST_REPLICA,
        Name::BLOCKING_POD,
        Name::CEPH_WARNING,
        Name::FAILING_CONTROLLER,
    ];
    let exists = known.contains(&entry.setting.as_str())
        || entry.setting.contains(['.', ' '])
        || ["debug", "persist"].contains(&entry.setting.as_str());
    known
        .into_iter()
        .filter(|_| !exists)
        .min_by_key(|name| strsim::levenshtein(name, &entry.setting))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_setting_is_recognised() {
        for (setting, want) in [
            ("tryagain", Some("tryAgain")),
            ("removeAdress", Some("removeAddress")),
            ("cni", None),
            ("machine.env.A", None),
        ] {
            assert_eq!(meant_setting(&Acceptance::new(setting, "x")), want);
        }
    }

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
