//! The examples of all CEL rules are compared with an API server in `tests/integration/examples/rules`.

use super::*;

fn mistakes(kind: &str, rest: &str) -> Vec<String> {
    let mut object: Value = serde_saphyr::from_str(rest).expect("YAML");
    object["kind"] = json!(kind);
    if object["metadata"].is_null() {
        object["metadata"] = json!({"name": "a"});
    }
    let found = Schemas::default().check(&mut object).into_iter();
    found
        .map(|it| format!("{}: {}", it.path, it.text))
        .collect()
}

#[test]
fn each_mistake_of_form_has_its_field_and_remedy() {
    let volume = "{name: a, diskSelector: {match: 'true'}, maxSize: 1GiB}";
    let twice = format!("spec: {{clusterRef: {{name: a}}, volumes: [{volume}, {volume}]}}");
    let patch = "TalosConfigPatch";
    for (kind, object, want) in [
        (
            patch,
            "spec: {clusterRef: {name: a}, patch: x}\nstatus: {a: b}",
            &[][..],
        ),
        (
            patch,
            "metadata: {name: a, annotations: {Example.com/a: b}, labels: {a: null}}\nspec: {clusterRef: {name: a}, patch: x}",
            &[],
        ),
        (
            patch,
            "metadata: {name: a, finalizers: a}\nspec: {clusterRef: {name: a}, patch: x}",
            &["metadata.finalizers: must be a list"],
        ),
        (
            patch,
            "spec: {clusterRef: null, patch: x, target: {machines: null}}",
            &[
                "spec.clusterRef: has no value",
                "spec.target.machines: has no value",
            ],
        ),
        (
            "TalosConfigPach",
            "spec: {}",
            &["kind: is not a kind of Ichor; did you mean \"TalosConfigPatch\"?"],
        ),
        (
            patch,
            "spec: {clusterref: {name: a}, patch: x}",
            &["spec.clusterref: unknown field; did you mean \"clusterRef\"?"],
        ),
        (
            patch,
            "spec: {patch: x, role: worker}",
            &[
                "spec.role: unknown field; the known ones are clusterRef, ",
                "spec.clusterRef: is required",
            ],
        ),
        (
            patch,
            "spec: {clusterRef: a, patch: {machine: {}}, priority: '1'}",
            &[
                "spec.clusterRef: must be a map",
                "spec.patch: must be text; for several lines",
                "spec.priority: must be a whole number",
            ],
        ),
        (
            patch,
            "spec: {clusterRef: {name: 1}, patch: x, priority: 1001}",
            &[
                "spec.clusterRef.name: must be text; put it in quotes",
                "spec.priority: must be at most 1000",
            ],
        ),
        (
            patch,
            "spec: {clusterRef: {name: a}, patch: x, target: {role: master}}",
            &["spec.target.role: must be one of controlplane, worker"],
        ),
        (
            patch,
            "spec: {clusterRef: {name: a}, secretRef: {name: a, key: a/b}}",
            &["spec.secretRef.key: must match"],
        ),
        (
            patch,
            "spec: {clusterRef: {name: a}}",
            &["spec: exactly one of patch and secretRef is required"],
        ),
        (
            patch,
            "metadata: {name: A, label: {}, labels: {a: b c, d: 1}}\nspec: {clusterRef: {name: a}, patch: x}",
            &[
                "metadata.name: must be a name",
                "metadata.labels[a]: a name",
                "metadata.label: unknown field; did you mean \"labels\"?",
                "metadata.labels[d]: must be text",
            ],
        ),
        (
            "TalosStorage",
            &twice,
            &["spec.volumes[1]: is in the list twice"],
        ),
    ] {
        let found = mistakes(kind, object);
        let is_same = found.len() == want.len()
            && want
                .iter()
                .all(|want| found.iter().any(|it| it.starts_with(want)));
        assert!(is_same, "{object}: {found:#?}");
    }
}

/// A keyword that is not checked would let a wrong file pass.
#[test]
fn the_crds_use_no_other_keywords() {
    fn visit(schema: &Value) {
        let known = "default description title type enum format pattern required properties additionalProperties items minimum maximum minLength \
            maxLength minItems maxItems minProperties maxProperties x-kubernetes-list-type x-kubernetes-list-map-keys x-kubernetes-map-type \
            x-kubernetes-validations";
        for (keyword, value) in schema.as_object().into_iter().flatten() {
            assert!(known.split(' ').any(|it| it == keyword), "{keyword}");
            match keyword.as_str() {
                "format" => assert_eq!(value, "int32"),
                "items" | "additionalProperties" => visit(value),
                "properties" => value.as_object().expect("fields").values().for_each(visit),
                _ => {}
            }
        }
    }
    for schema in Schemas::default().by_kind.values() {
        visit(&schema["properties"]["spec"]);
    }
}
