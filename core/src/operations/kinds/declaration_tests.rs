//! Compares the declarations of all kinds with their steps, the admission policies and the released methods of the spec.

use super::*;
use crate::operations::steps::Restore;
use ichor_crds::OperationKind;
use kube::CustomResourceExt as _;
use serde_json::{Value, json};

const WIPE_POLICY: &str = include_str!("../../../../manifests/base/admission/wipe-policy.yaml");
const COPY_POLICY: &str = include_str!("../../../../manifests/base/admission/copy-policy.yaml");

/// Returns a request of each kind in the CRD, with its name.
fn requests() -> Vec<(String, TalosOperationSpec)> {
    let crd = json!(TalosOperation::crd());
    let spec = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    let kinds = spec["properties"]["kind"]["enum"]
        .as_array()
        .expect("kinds");
    let block = json!({
        "name": "a", "machine": "a", "replacement": "b", "confirm": "a", "version": "v1.14.3", "snapshot": "s", "backupRef": {"name": "b"},
        "target": {"role": "worker"}, "secretRef": {"name": "s"}, "talos": true,
    });
    let request = |kind: &Value, field: &str| {
        let spec = json!({"clusterRef": {"name": "prod"}, "kind": kind, field: block});
        let name = kind.as_str().expect("a name").to_owned();
        (name, serde_json::from_value(spec).expect("a spec"))
    };
    let mut all = vec![request(&json!("reboot"), "rollingReboot")];
    for kind in kinds {
        let decoded: OperationKind = serde_json::from_value(kind.clone()).expect("a kind");
        let field = Kind::of(&TalosOperationSpec::new("prod", decoded)).block;
        all.push(request(kind, field.unwrap_or("none")));
    }
    all
}

#[test]
fn a_kind_needs_the_verb_wipe_exactly_if_a_step_wipes_or_replaces_keys() {
    for (name, spec) in requests() {
        let request = Request::of(&spec);
        assert!(!matches!(request, Request::Incomplete(_)), "{name}");
        let mut steps = request.stages().into_iter().flat_map(|it| it.steps());
        let wipes = steps.any(|it| {
            matches!(
                it,
                Step::Reset | Step::Restore(Restore::Wipe) | Step::Rotate(_)
            )
        });
        assert_eq!(request.kind().wipes(), wipes, "{name}");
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
fn the_released_methods_of_the_spec_agree_with_the_declarations() {
    for (name, spec) in requests() {
        let kind = Kind::of(&spec);
        assert_eq!(spec.is_rollout(), kind.is_rollout(), "{name}");
        assert_eq!(spec.target(), kind.target(), "{name}");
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
        assert_eq!(Kind::of(new).passes(Kind::of(paused)), want, "{new:?}");
    }
}
