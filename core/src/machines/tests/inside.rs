//! Tests the rules for the cluster in which Ichor runs.

use super::upkeep::{SYSCTL, between, joined, member, objects, outcome};
use super::*;
use crate::HasConditions as _;
use ichor_crds::conditions::LOCKED_OUT;

fn rule(name: &str, ports: &str, ingress: &str) -> String {
    format!(
        "{{apiVersion: v1alpha1, kind: NetworkRuleConfig, name: {name}, portSelector: {{ports: [{ports}], protocol: tcp}}, ingress: [{ingress}]}}"
    )
}

#[test]
fn a_firewall_that_closes_the_talos_api_to_pods_needs_an_acceptance() {
    let lan = rule("lan", "50000", "{subnet: 10.5.0.0/24}");
    let pods = rule("pods", "50000-50001", "{subnet: 10.244.0.0/16}");
    let block = "{apiVersion: v1alpha1, kind: NetworkDefaultActionConfig, ingress: block}";
    for (case, mode, runs, wanted, waits) in [
        ("only the LAN", "self", "", lan.clone(), true),
        ("Ichor is outside", "bundle", "", lan.clone(), false),
        (
            "it was closed before",
            "self",
            &lan,
            format!("{SYSCTL}\n---\n{lan}"),
            false,
        ),
        ("the revert", "self", &lan, String::new(), false),
        (
            "another port",
            "self",
            "",
            rule("kubelet", "10250", "{subnet: 10.5.0.0/24}"),
            false,
        ),
        (
            "a wider network",
            "self",
            "",
            rule("all", "50000", "{subnet: 10.0.0.0/8}"),
            false,
        ),
        (
            "an exception",
            "self",
            "",
            rule(
                "all",
                "50000",
                "{subnet: 10.0.0.0/8, except: 10.244.1.0/24}",
            ),
            true,
        ),
        (
            "blocked by default",
            "self",
            "",
            format!("{block}\n---\n{lan}"),
            true,
        ),
        (
            "one rule opens it",
            "self",
            "",
            format!("{block}\n---\n{lan}\n---\n{pods}"),
            false,
        ),
        (
            "each rule drops the rest",
            "self",
            "",
            format!("{lan}\n---\n{pods}"),
            true,
        ),
    ] {
        let [runs, wanted] = [runs, &wanted].map(|patch| {
            let mut objects = objects(&joined("worker"), patch);
            objects.cluster.spec.kubernetes_access =
                serde_json::from_value(json!(mode)).expect("an access");
            objects
        });
        let risks = between(&runs, &wanted).risks;
        let entries: Vec<_> = risks
            .to_accept(ichor_machineconfig::Effect::Immediate)
            .map(|change| format!("{}={}", change.setting, change.value))
            .collect();
        assert_eq!(
            entries,
            Vec::from_iter(waits.then_some("closedToPods=10.244.0.0/16")),
            "{case}"
        );
    }
}

#[test]
fn a_leader_that_cannot_reach_its_own_machine_names_the_way_out_and_no_removal() {
    for (node, is_own) in [("node-1", true), ("node-2", false)] {
        let mut silent = facts(
            joined("controlplane"),
            Reading::Failed(failure(Cause::Unreachable)),
        );
        silent.leader.node = Some(node.to_owned());
        silent.leader.pod = Some("ichor-abc".to_owned());
        silent.machine.status = Some(reported(&silent).status);
        let advice = silent.machine.condition(LOCKED_OUT);
        assert_eq!(
            advice.is_some_and(|advice| advice.message.contains("kubectl delete pod ichor-abc")),
            is_own
        );
        silent.machine.metadata.name = Some(uuid(2));
        let mut other = member(joined("controlplane"), "", SYSCTL);
        other.others.control_planes = vec![stored(silent.machine)];
        let status = reported(&other).status;
        assert!(!ready(&status).2.contains("remove"), "{status:?}");
    }
}

#[test]
fn a_repair_of_a_control_plane_stays_for_a_while_and_an_edit_applies() {
    for (role, is_drift, minutes, is_spared) in [
        ("controlplane", true, 10, true),
        ("controlplane", true, 0, false),
        ("controlplane", false, 10, false),
        ("worker", true, 10, false),
    ] {
        let mut facts = member(joined(role), "", SYSCTL);
        let hash = facts.rendered().map(|rendered| rendered.hash().to_owned());
        facts.machine.status.get_or_insert_default().applied_hash = hash.filter(|_| is_drift);
        facts.leader.spares_repairs_for = Duration::from_mins(minutes);
        let (action, why) = outcome(&facts);
        assert_eq!(
            action,
            if is_spared { "report" } else { "apply" },
            "{role} {is_drift}"
        );
        assert_eq!(why == reason::NODE_DRIFTED, is_spared);
    }
}
