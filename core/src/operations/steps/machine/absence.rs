//! Decides whether a machine that a person says is gone is really gone. Otherwise, its pods would run twice, and etcd would lose a member that
//! works.

use crate::operations::steps::reader::SignsOfLife;
use crate::talos::halt::Halt;

type Rule = fn(&SignsOfLife) -> Option<String>;

const RULES: [Rule; 3] = [answers, node_is_ready, member_is_healthy];

/// "refused while it answers at any known address, while its Node is Ready, or its etcd member healthy".
pub(super) fn require_gone(absence: &SignsOfLife) -> Result<(), Halt> {
    let Some(sign) = RULES.iter().find_map(|rule| rule(absence)) else {
        return Ok(());
    };
    Err(Halt::Fail(format!(
        "the machine is not gone: {sign}. Power it off and resume the operation. Or cancel this operation and create a new one without \
         unreachable (--unreachable), which also wipes the machine"
    )))
}

fn answers(absence: &SignsOfLife) -> Option<String> {
    let address = absence.responding_address.as_ref()?;
    Some(format!("{address} responds"))
}

fn node_is_ready(absence: &SignsOfLife) -> Option<String> {
    let name = absence.ready_node.as_ref()?;
    Some(format!(
        "its Kubernetes Node {name} is ready, which can last for a minute after a machine has stopped"
    ))
}

fn member_is_healthy(absence: &SignsOfLife) -> Option<String> {
    let own = absence.etcd.own.as_ref()?;
    let mut members = absence.etcd.members.iter();
    let is_healthy = members.any(|member| member.id == *own && member.healthy);
    is_healthy.then(|| format!("its etcd member {own} is healthy"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::etcd::Etcd;
    use ichor_crds::EtcdMemberView;

    #[test]
    fn a_machine_with_any_sign_of_life_is_not_gone() {
        let member = |healthy| Etcd {
            own: Some("a".to_owned()),
            members: vec![EtcdMemberView {
                id: "a".to_owned(),
                healthy,
                ..EtcdMemberView::default()
            }],
            ..Etcd::default()
        };
        let gone = SignsOfLife::default;
        for (sign, absence) in [
            (None, gone()),
            (
                None,
                SignsOfLife {
                    etcd: member(false),
                    ..gone()
                },
            ),
            (
                Some("10.5.0.7 responds"),
                SignsOfLife {
                    responding_address: Some("10.5.0.7".to_owned()),
                    ..gone()
                },
            ),
            (
                Some("Node worker-7 is ready"),
                SignsOfLife {
                    ready_node: Some("worker-7".to_owned()),
                    ..gone()
                },
            ),
            (
                Some("etcd member a is healthy"),
                SignsOfLife {
                    etcd: member(true),
                    ..gone()
                },
            ),
        ] {
            let found = match require_gone(&absence) {
                Err(Halt::Fail(why)) => Some(why),
                _ => None,
            };
            let agrees = match (sign, &found) {
                (Some(sign), Some(why)) => why.contains(sign),
                (sign, why) => sign.is_none() && why.is_none(),
            };
            assert!(agrees, "{sign:?}: {found:?}");
        }
    }
}
