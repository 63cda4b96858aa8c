//! Classifies the entries in `spec.accept` of a cluster: how long each is needed, and whether its
//! setting is misspelt [accept-risky-changes].

use ichor_crds::Acceptance;

/// How long an acceptance is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifetime {
    /// The entry allows one change. Once the machines have that change, keeping the entry would
    /// only let the same change through again by mistake.
    OneChange,
    /// The entry allows a lasting state, or the future operations of a policy. No status shows that
    /// it is still needed, so only a person knows when to remove it.
    Standing,
}

impl Lifetime {
    /// Returns the lifetime of an entry. An entry whose setting is a path in the configuration
    /// allows one change.
    pub fn of(entry: &Acceptance) -> Self {
        let lasting_states = [
            Acceptance::CLOSED_PORT,
            Acceptance::SHARED_ADDRESS,
            Acceptance::UNTESTED_TALOS,
            Acceptance::WITHOUT_VIP,
        ];
        if entry.is_for_operations() || lasting_states.contains(&entry.setting.as_str()) {
            Self::Standing
        } else {
            Self::OneChange
        }
    }
}

/// Returns the most similar known setting if the setting of an entry is misspelt. Returns `None` if
/// the setting is a known name or a path in the configuration.
pub fn spelling_suggestion(entry: &Acceptance) -> Option<&'static str> {
    let known = [
        Acceptance::ENDPOINT,
        Acceptance::REMOVE_ADDRESS,
        Acceptance::SHARED_ADDRESS,
        Acceptance::CNI,
        Acceptance::KUBE_PRISM,
        Acceptance::HOST_DNS,
        Acceptance::NAME_SERVERS,
        Acceptance::DISK_ENCRYPTION,
        Acceptance::HOSTNAME,
        Acceptance::CLOSED_PORT,
        Acceptance::CLOSED_TO_PODS,
        Acceptance::OUTSIDE_SUBNETS,
        Acceptance::WITHOUT_VIP,
        Acceptance::WITHOUT_TRY,
        Acceptance::TRY_AGAIN,
        Acceptance::STAGE,
        Acceptance::NEXT_BOOT,
        Acceptance::PRUNED,
        Acceptance::UNTESTED_TALOS,
        Acceptance::OTHER_SETTINGS,
        Acceptance::OVERLAY,
        Acceptance::REMOVE_FROM_IMAGE,
        Acceptance::LAST_HEALTHY_NODE,
        Acceptance::CLOSED_BUDGET,
        Acceptance::LAST_REPLICA,
        Acceptance::BLOCKING_POD,
        Acceptance::CEPH_WARNING,
        Acceptance::FAILING_CONTROLLER,
    ];
    let setting = entry.setting.as_str();
    // A path has a dot or a space, except for two top-level fields of the main document.
    let is_path = setting.contains(['.', ' ']) || ["debug", "persist"].contains(&setting);
    if is_path || known.contains(&setting) {
        return None;
    }
    known
        .into_iter()
        .min_by_key(|name| strsim::levenshtein(name, setting))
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
            assert_eq!(spelling_suggestion(&Acceptance::new(setting, "x")), want);
        }
    }

    #[test]
    fn an_entry_stands_if_a_check_keeps_reading_it() {
        let standing = "closedPort sharedAddress untestedTalos withoutVIP overlay removeFromImage lastHealthyNode closedBudget";
        let once = "endpoint removeAddress cni kubePrism hostDNS nameServers diskEncryption hostname tryAgain nextBoot otherSettings machine.sysctls.a";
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
