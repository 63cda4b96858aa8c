//! Rules about the members of etcd before a control plane stops or leaves (record 0136, "Quorum") [keep-quorum].

use crate::cluster::etcd::{Etcd, Standing};
use crate::cluster::quorum::{self, Effect};
use crate::common::text::{listed, namespace_flag};
use crate::operations::steps::task::Terms;
use crate::talos::calls::EtcdAnswer;
use crate::talos::halt::{Halt, Wait};
use ichor_crds::conditions::operation::{MEMBER_UNHEALTHY, TWO_CONTROL_PLANES};
use ichor_crds::conditions::{machine::CLUSTER_TRANSITIONING, reclaim::NOT_READY};

/// A control plane reboots only while all other members are healthy. Unless a person asked for it, etcd must also keep its quorum.
pub(super) fn may_reboot(
    etcd: &Etcd,
    is_automatic: bool,
    namespace: Option<&str>,
) -> Result<(), Halt> {
    let why = if is_automatic {
        etcd.forbids_reboot(namespace)
    } else {
        etcd.unhealthy_other(namespace)
    };
    let Some(why) = why else {
        return Ok(());
    };
    // A learner becomes the third voter within minutes, unless its machine has failed.
    let has_learner = etcd.members.iter().any(|member| member.learner);
    let cause = if has_learner || etcd.unhealthy_other(namespace).is_some() {
        MEMBER_UNHEALTHY
    } else {
        TWO_CONTROL_PLANES
    };
    let wait = Wait::new(CLUSTER_TRANSITIONING, why).because(cause);
    Err(Halt::Wait(wait))
}

/// Whether the machine can leave etcd in a graceful reset. Talos then hands over its virtual IP address first. If another member removes it, the
/// Kubernetes endpoint is away for a minute, and a learner with Talos 1.15 joins again.
pub(super) fn leaves_by_itself(etcd: &Etcd) -> bool {
    let mut members = etcd.members.iter();
    let own = members.find(|it| Some(&it.id) == etcd.own.as_ref() && it.healthy && !it.learner);
    let effect = own.map(|own| quorum::effect(&etcd.members, &own.id, true));
    let holds = matches!(effect, Some(Effect::Holds | Effect::OneOfTwo { .. }));
    (etcd.answer == EtcdAnswer::Answers && holds) || etcd.standing == Standing::Learner
}

/// A control plane may be switched off if etcd keeps its quorum without it.
pub(super) fn may_power_off(etcd: &Etcd, namespace: Option<&str>) -> Result<(), Halt> {
    let Some((healthy, voters)) = etcd.loses_quorum() else {
        return Ok(());
    };
    let text = format!(
        "etcd would lose its quorum: only {healthy} of its {voters} voting members would run. To switch off the whole cluster, use: ichor cluster \
         shutdown NAME{}",
        namespace_flag(namespace)
    );
    Err(Halt::Fail(text))
}

/// Returns the ID of the member to remove from etcd; `None` if there is nothing to remove. "a removal that would break quorum or remove the last
/// control plane is refused unless --force and the typed cluster name" (record 0136).
pub(super) fn member_to_remove(
    etcd: &Etcd,
    terms: &Terms,
    namespace: Option<&str>,
) -> Result<Option<String>, Halt> {
    let force = terms.force;
    if etcd.answer == EtcdAnswer::NoMember {
        return Ok(None);
    }
    if let Some(omitted) = &etcd.omitted {
        return Err(Halt::Fail(format!("etcd has {omitted}")));
    }
    if etcd.members.is_empty() {
        let text = if etcd.alone {
            "it is the only control plane that Ichor knows, so removing it may destroy the cluster. If the machine is destroyed, restore etcd on a new one instead (ichor backup restore --help)"
        } else {
            "no control plane lists the members of etcd, so the effect on its quorum is not known"
        };
        return forced(force, text).map(|()| None);
    }
    let Some(own) = &etcd.own else {
        return Err(unknown_member(etcd));
    };
    let member = Some(own.clone());
    match quorum::effect(&etcd.members, own, true) {
        Effect::Holds => Ok(member),
        Effect::OneOfTwo {
            other_healthy: true,
        } if terms.is_replaced => Ok(member),
        Effect::Last => {
            let text = "it is the last control plane, so removing it would destroy the cluster";
            forced(force, text).map(|()| None)
        }
        Effect::OneOfTwo { .. } => {
            let text = "it is one of two voting members of etcd, and the other one would be left without redundancy";
            forced(force, &with_unhealthy_members(text, etcd, namespace)).map(|()| member)
        }
        Effect::Breaks { healthy, remaining } => {
            let text = format!(
                "without it, etcd would lose its quorum: {healthy} of the {remaining} voting members that remain are known to be healthy"
            );
            forced(force, &with_unhealthy_members(&text, etcd, namespace)).map(|()| member)
        }
    }
}

/// Appends the other voting members that are not healthy, because their repair is the safe way on.
fn with_unhealthy_members(why: &str, etcd: &Etcd, namespace: Option<&str>) -> String {
    let unhealthy: Vec<String> = etcd
        .members
        .iter()
        .filter(|member| {
            !member.learner && !member.healthy && Some(&member.id) != etcd.own.as_ref()
        })
        .map(|member| format!("{} ({:0>16})", member.hostname, member.id))
        .collect();
    if unhealthy.is_empty() {
        return why.to_owned();
    }
    format!(
        "{why}. Not known to be healthy: etcd member {}. Repair or replace such a member first (ichor status{} shows how), and keep this machine until then",
        listed(&unhealthy),
        namespace_flag(namespace)
    )
}

/// Whether a control plane that has left etcd is a member again. It may have joined before a retry, or while the operation was paused.
pub(super) fn has_rejoined(
    etcd: &Etcd,
    terms: &Terms,
    namespace: Option<&str>,
) -> Result<bool, Halt> {
    let own = etcd.own.as_ref();
    let is_listed = etcd.members.iter().any(|member| Some(&member.id) == own);
    match etcd.answer {
        EtcdAnswer::NoMember => Ok(false),
        _ if is_listed => member_to_remove(etcd, terms, namespace).map(|member| member.is_some()),
        _ if terms.force => Ok(false),
        _ => {
            let text = "no healthy member of etcd shows that the machine has left etcd";
            Err(Halt::wait(NOT_READY, text))
        }
    }
}

/// A member has no name before it has joined. So a member without a name is never removed by a guess, and it is reported only when it can be no
/// member that joins.
fn unknown_member(etcd: &Etcd) -> Halt {
    let what = "it is not known which etcd member belongs to the machine";
    if let Some(other) = &etcd.joining {
        let text = format!(
            "{what}, because control plane {other} may be joining. If it never joins, remove it first"
        );
        return Halt::wait(NOT_READY, text);
    }
    let unnamed = etcd.members.iter().filter(|it| it.hostname.is_empty());
    let unnamed: Vec<String> = unnamed.map(|it| it.id.clone()).collect();
    let names = match unnamed.as_slice() {
        [] => String::new(),
        unnamed => format!(". These members have no name: {}", listed(unnamed)),
    };
    let id = unnamed.first().map_or("ID", String::as_str);
    Halt::Fail(format!(
        "{what}{names}. Compare the members with the machines of the cluster (talosctl etcd members -n ADDRESS), and remove the member of this \
         machine through another control plane (talosctl etcd remove-member {id} -n ADDRESS). Then resume the operation"
    ))
}

fn forced(force: bool, why: &str) -> Result<(), Halt> {
    if force {
        return Ok(());
    }
    Err(Halt::Fail(format!(
        "the machine was not removed from etcd: {why}. To remove it anyway, cancel this operation and create a new one with force and \
         confirmClusterName"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_crds::EtcdMemberView;

    /// `v` is a healthy voting member, `d` an unhealthy one, and `l` a learner. The first one is the machine's.
    fn etcd(kinds: &str) -> Etcd {
        let view = |(at, kind): (usize, char)| EtcdMemberView {
            id: at.to_string(),
            hostname: format!("cp-{at}"),
            learner: kind == 'l',
            healthy: kind != 'd',
        };
        Etcd {
            answer: EtcdAnswer::Answers,
            own: Some("0".to_owned()),
            members: kinds.chars().enumerate().map(view).collect(),
            ..Etcd::default()
        }
    }

    fn terms(force: bool) -> Terms {
        Terms {
            force,
            ..Terms::default()
        }
    }

    #[test]
    fn a_replaced_member_may_leave_one_healthy_member_but_never_none() {
        let replaced = Terms {
            is_replaced: true,
            ..Terms::default()
        };
        for (kinds, may) in [
            ("vvvv", true),
            ("vv", true),
            ("vd", false),
            ("vl", false),
            ("v", false),
        ] {
            assert_eq!(
                member_to_remove(&etcd(kinds), &replaced, None).is_ok(),
                may,
                "{kinds}"
            );
        }
    }

    #[test]
    fn a_control_plane_reboots_while_all_others_are_healthy() {
        for (kinds, may) in [("v", true), ("vvv", true), ("dvv", true), ("vvd", false)] {
            assert_eq!(
                may_reboot(&etcd(kinds), false, None).is_ok(),
                may,
                "{kinds}"
            );
        }
        assert!(
            may_reboot(&Etcd::default(), false, None).is_err(),
            "unknown"
        );
    }

    #[test]
    fn the_wait_of_a_policy_names_what_etcd_lacks() {
        for (kinds, want) in [
            ("vv", TWO_CONTROL_PLANES),
            ("vvl", MEMBER_UNHEALTHY),
            ("vvd", MEMBER_UNHEALTHY),
        ] {
            let Err(Halt::Wait(wait)) = may_reboot(&etcd(kinds), true, None) else {
                panic!("{kinds} does not wait");
            };
            assert_eq!((wait.reason, wait.cause), (CLUSTER_TRANSITIONING, want));
        }
    }

    #[test]
    fn only_a_healthy_member_that_etcd_can_spare_leaves_by_itself() {
        for (kinds, want) in [
            ("vvv", true),
            ("vv", true),
            ("dvv", false),
            ("vvd", false),
            ("v", false),
            ("lv", false),
        ] {
            assert_eq!(leaves_by_itself(&etcd(kinds)), want, "{kinds}");
        }
    }

    #[test]
    fn a_suggested_command_has_the_namespace_unless_it_is_the_default() {
        for (namespace, end) in [
            ("ichor-system", "ichor status"),
            ("lab", "ichor status -n lab"),
        ] {
            let why = etcd("vvd")
                .forbids_reboot(Some(namespace))
                .expect("a reason");
            assert!(why.ends_with(end), "{why}");
        }
    }

    #[test]
    fn a_control_plane_is_switched_off_only_if_etcd_keeps_its_quorum() {
        for (kinds, may) in [("v", false), ("vv", false), ("vvv", true), ("vvd", false)] {
            assert_eq!(may_power_off(&etcd(kinds), None).is_ok(), may, "{kinds}");
        }
    }

    #[test]
    fn record_0136_only_force_removes_a_member_that_quorum_needs() {
        for (kinds, without_force, with_force) in [
            ("vvv", Some(true), Some(true)),
            ("dvv", Some(true), Some(true)),
            ("vvd", None, Some(true)),
            ("vv", None, Some(true)),
            ("v", None, Some(false)),
            ("lv", Some(true), Some(true)),
        ] {
            let removed = |force| {
                let member = member_to_remove(&etcd(kinds), &terms(force), None);
                member.ok().map(|member| member.is_some())
            };
            assert_eq!(removed(false), without_force, "{kinds}");
            assert_eq!(removed(true), with_force, "{kinds} with force");
        }
    }

    #[test]
    fn a_refused_removal_names_the_unhealthy_member_before_it_offers_force() {
        for (kinds, names) in [("vdv", true), ("vd", true), ("vv", false), ("dv", false)] {
            let Err(Halt::Fail(why)) = member_to_remove(&etcd(kinds), &terms(false), Some("lab"))
            else {
                panic!("{kinds} is not refused");
            };
            let (advice, _) = why.split_once("with force").expect("the last resort");
            for text in ["cp-1 (0000000000000001)", "ichor status -n lab"] {
                assert_eq!(advice.contains(text), names, "{kinds}: {why}");
            }
        }
    }

    #[test]
    fn a_control_plane_that_is_a_member_again_has_to_leave_again() {
        let gone = Etcd {
            answer: EtcdAnswer::NoMember,
            own: None,
            ..etcd("vv")
        };
        let unknown = Etcd {
            answer: EtcdAnswer::Silent,
            ..Etcd::default()
        };
        for (etcd, without_force, with_force) in [
            (gone, Some(false), Some(false)),
            (unknown, None, Some(false)),
            (etcd("vvv"), Some(true), Some(true)),
            // The quorum needs it.
            (etcd("vvd"), None, Some(true)),
            // The cluster ends with it, so there is no member through which it could leave.
            (etcd("v"), None, Some(false)),
        ] {
            let rejoined = |force| has_rejoined(&etcd, &terms(force), None).ok();
            assert_eq!(rejoined(false), without_force, "{etcd:?}");
            assert_eq!(rejoined(true), with_force, "{etcd:?} with force");
        }
    }

    #[test]
    fn a_member_without_a_name_is_reported_when_no_control_plane_joins() {
        let mut etcd = etcd("vvv");
        etcd.own = None;
        etcd.members[0].hostname.clear();
        etcd.joining = Some("cp-3".to_owned());
        let joins = member_to_remove(&etcd, &terms(true), None);
        assert!(matches!(joins, Err(Halt::Wait(_))), "{joins:?}");
        etcd.joining = None;
        let Err(Halt::Fail(why)) = member_to_remove(&etcd, &terms(true), None) else {
            panic!("it is removed by a guess");
        };
        assert!(why.contains("talosctl etcd remove-member 0 -n"), "{why}");
    }

    #[test]
    fn a_machine_that_is_no_member_has_nothing_to_leave() {
        let gone = Etcd {
            answer: EtcdAnswer::NoMember,
            ..etcd("vv")
        };
        assert_eq!(member_to_remove(&gone, &terms(false), None), Ok(None));
        assert!(may_power_off(&gone, None).is_ok());
    }
}
