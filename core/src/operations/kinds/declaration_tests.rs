//! Compares the declarations of all kinds with their steps, the admission policies and the released methods of the spec.

use super::*;
use crate::operations::steps::Purpose;
use crate::operations::tests::requests;
use ichor_crds::OperationKind;
use std::collections::BTreeSet;
use std::mem::discriminant;

const WIPE_POLICY: &str = include_str!("../../../../manifests/base/admission/wipe-policy.yaml");
const COPY_POLICY: &str = include_str!("../../../../manifests/base/admission/copy-policy.yaml");

#[test]
fn a_kind_needs_the_verb_wipe_exactly_if_a_step_wipes_or_replaces_keys() {
    for (name, spec) in requests() {
        let request = Request::of(&spec);
        assert!(!matches!(request, Request::Incomplete(_)), "{name}");
        let mut steps = request.stages().into_iter().flat_map(|it| it.steps());
        let wipes = steps.any(|it| {
            it.purpose() == Purpose::Wipe || matches!(it, Step::WipeEtcd(_) | Step::Pass(_))
        });
        assert_eq!(request.kind().wipes(), wipes, "{name}");
    }
}

/// Unfinished operations of users have these texts. A new step adds one, and none may change.
#[test]
fn the_identifiers_of_steps_are_those_that_releases_have_stored() {
    let stored = "pulling the image, checking the volumes, draining, leaving etcd, installing, rebooting, checking the version, powering off, resetting, \
        uncordoning, deleting the Node, deleting the TalosMachine, joining etcd, checking and pulling images, looking for removed APIs, \
        applying the manifests, updating kube-apiserver, updating kube-controller-manager, updating kube-scheduler, updating kube-proxy, \
        updating the kubelet, checking the snapshot, wiping etcd, checking that etcd is wiped, uploading the snapshot, restoring etcd, \
        waiting for Kubernetes, joining the restored etcd, restarting the kubelet, restarting the pod network, starting Helm, running Helm, \
        waiting for Cilium, defragmenting etcd, checking the alarms of etcd, checking the new CAs, finishing the rotation, \
        accepting the new Talos CA, issuing from the new Talos CA, dropping the old Talos CA, accepting the new Kubernetes CA, \
        issuing from the new Kubernetes CA, dropping the old Kubernetes CA, waiting for Pods, \
        accepting the new etcd CA, issuing from the new etcd CA, dropping the old etcd CA";
    let mut stored: BTreeSet<_> = stored.split(", ").collect();
    stored.insert("restarting kube-proxy, the pod network and CoreDNS");
    let steps = requests()
        .into_iter()
        .flat_map(|(_, spec)| all_steps(&spec));
    assert_eq!(steps.map(|step| step.id()).collect::<BTreeSet<_>>(), stored);
}

/// A task finds its step by the identifier, and a deleted operation by the method of its call.
#[test]
fn no_two_steps_of_an_operation_can_be_mistaken_for_each_other() {
    for (name, spec) in requests() {
        let steps = all_steps(&spec);
        for (one, other) in steps
            .iter()
            .flat_map(|one| steps.iter().map(move |other| (one, other)))
        {
            let is_same_type = discriminant(one) == discriminant(other);
            let shares_method = one
                .methods()
                .iter()
                .any(|method| other.methods().contains(method));
            assert!(
                is_same_type || one.id() != other.id(),
                "{name}: {one:?} {other:?}"
            );
            assert!(is_same_type || !shares_method, "{name}: {one:?} {other:?}");
        }
    }
}

#[test]
fn the_admission_policies_have_the_declared_verbs() {
    for (name, spec) in requests() {
        let verb = Kind::of(&spec).verb;
        match verb {
            Verb::Wipe(action) => assert!(
                WIPE_POLICY.contains(&format!("'{name}': '{action}'")),
                "{name}"
            ),
            Verb::Create => assert!(!WIPE_POLICY.contains(&format!("'{name}'")), "{name}"),
        }
        assert_eq!(
            COPY_POLICY.contains(&format!("'{name}'")),
            verb != Verb::Create,
            "{name}"
        );
    }
}

#[test]
fn only_an_urgent_defragmentation_passes_a_paused_rollout() {
    let rollout = TalosOperationSpec::new("prod", OperationKind::EtcdDefragment);
    let mut urgent = rollout.clone();
    urgent.etcd_defragment.get_or_insert_default().now = Some(true);
    let shutdown = TalosOperationSpec::new("prod", OperationKind::Shutdown);
    for (new, paused, want) in [
        (&rollout, &rollout, false),
        (&urgent, &rollout, true),
        (&urgent, &shutdown, false),
    ] {
        assert_eq!(
            Kind::of(paused)
                .passed_by
                .contains(&Kind::of(new).passing_class()),
            want,
            "{new:?}"
        );
    }
}
