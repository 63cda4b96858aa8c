//! Determines the effect on etcd if a member is removed (record 0136, "Quorum") [keep-quorum].

use ichor_crds::EtcdMemberView;

/// The effect of removing a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// etcd keeps its quorum.
    Holds,
    /// It is the last voting member, so the cluster ends.
    Last,
    /// It is one of two voting members, and the other one would be left without redundancy.
    OneOfTwo {
        /// Whether the other one is healthy.
        other_healthy: bool,
    },
    /// Too few healthy members remain.
    Breaks {
        /// Healthy voting members that remain.
        healthy: usize,
        /// Voting members that remain.
        remaining: usize,
    },
}

/// Returns the effect of removing the member `id` from `members`.
///
/// etcd keeps its quorum if the healthy voting members that remain are a majority of all voting members that remain. Learners do not vote.
/// After an ungraceful reset (`leaves` is false), the member stays in the list as an unhealthy one, so it is one of those that remain.
///
/// If one of two members leaves, the other one is still a majority, but the next fault ends the cluster. Therefore this is a separate
/// effect.
pub fn effect(members: &[EtcdMemberView], id: &str, leaves: bool) -> Effect {
    let voters = || members.iter().filter(|member| !member.learner);
    if !voters().any(|member| member.id == id) {
        // It is a learner or no member, so it has no vote.
        return Effect::Holds;
    }
    let others = || voters().filter(|member| member.id != id);
    let healthy = others().filter(|member| member.healthy).count();
    let remaining = others().count() + usize::from(!leaves);
    match others().count() {
        0 => Effect::Last,
        1 => Effect::OneOfTwo {
            other_healthy: healthy == 1,
        },
        _ if healthy >= majority(remaining) => Effect::Holds,
        _ => Effect::Breaks { healthy, remaining },
    }
}

/// Returns the smallest majority of `number` voting members.
pub fn majority(number: usize) -> usize {
    number / 2 + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `v` is a healthy voting member, `d` an unhealthy one, and `l` a learner. The first one is removed.
    fn members(kinds: &str) -> Vec<EtcdMemberView> {
        kinds
            .chars()
            .enumerate()
            .map(|(at, kind)| EtcdMemberView {
                id: format!("{at:x}"),
                hostname: format!("cp-{at}"),
                learner: kind == 'l',
                healthy: kind == 'v',
            })
            .collect()
    }

    #[test]
    fn voting_healthy_members_are_a_majority_of_those_that_remain() {
        let breaks = |healthy, remaining| Effect::Breaks { healthy, remaining };
        for (kinds, leaves, want) in [
            ("v", true, Effect::Last),
            ("d", true, Effect::Last),
            ("vl", true, Effect::Last),
            (
                "vv",
                true,
                Effect::OneOfTwo {
                    other_healthy: true,
                },
            ),
            (
                "vd",
                true,
                Effect::OneOfTwo {
                    other_healthy: false,
                },
            ),
            (
                "vvl",
                true,
                Effect::OneOfTwo {
                    other_healthy: true,
                },
            ),
            ("vvv", true, Effect::Holds),
            ("vvd", true, breaks(1, 2)),
            ("vdd", true, breaks(0, 2)),
            ("dvv", true, Effect::Holds),
            ("dvd", true, breaks(1, 2)),
            ("lvd", true, Effect::Holds),
            ("vvvd", true, Effect::Holds),
            ("vvvvv", true, Effect::Holds),
            ("vvvdd", true, breaks(2, 4)),
            ("dvvvd", true, Effect::Holds),
            // After an ungraceful reset, the dead member is one of those that remain.
            ("vvv", false, Effect::Holds),
            ("vvd", false, breaks(1, 3)),
            ("vvvd", false, breaks(2, 4)),
            ("v", false, Effect::Last),
        ] {
            assert_eq!(
                effect(&members(kinds), "0", leaves),
                want,
                "{kinds} {leaves}"
            );
        }
    }

    #[test]
    fn of_three_members_with_one_down_only_the_dead_one_may_leave() {
        let three = members("vvd");
        assert_ne!(effect(&three, "0", true), Effect::Holds);
        assert_eq!(effect(&three, "2", true), Effect::Holds);
    }

    #[test]
    fn the_removal_of_a_non_member_breaks_nothing() {
        assert_eq!(effect(&members("vd"), "ff", true), Effect::Holds);
        assert_eq!(effect(&[], "ff", true), Effect::Holds);
    }
}
