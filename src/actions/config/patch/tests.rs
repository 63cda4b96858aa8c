use super::*;
use serde_json::json;

fn object(name: &str, cluster: &str) -> Value {
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": {"name": name},
        "spec": {"clusterRef": {"name": cluster}, "patch": "machine: {}"},
    })
}

/// The names of the patches, or the error.
fn read(text: &str) -> String {
    match parse_patches(text.to_owned(), "unnamed", "prod", &[], &[]) {
        Ok(patches) => patches
            .iter()
            .map(ResourceExt::name_any)
            .collect::<Vec<_>>()
            .join(" "),
        Err(error) => error.to_string(),
    }
}

#[test]
fn a_file_has_any_number_of_patches() {
    let (a, b, lab) = (object("a", "prod"), object("b", "prod"), object("c", "lab"));
    let list = |kind, items: &[&Value]| {
        json!({"apiVersion": "v1", "kind": kind, "items": items}).to_string()
    };
    let storage = json!({"apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosStorage"});
    for (text, want) in [
        (format!("{a}\n---\n"), "a"),
        (format!("---\n# none\n---\n{a}\n---\n{b}"), "a b"),
        (list("List", &[&a, &lab, &b]), "a c b"),
        (
            format!("{}\n---\n{a}", list("TalosConfigPatchList", &[&b])),
            "b a",
        ),
        ("machine: {}\n---\n".to_owned(), "unnamed"),
        ("machine: [".to_owned(), "unnamed"),
        ("# none\n".to_owned(), "it contains no patch"),
        (list("List", &[]), "it contains no patch"),
        (
            format!("{a}\n---\n{a}"),
            "it contains TalosConfigPatch \"a\" twice; rename one of them",
        ),
        (
            list("List", &[&lab]),
            "the TalosConfigPatch is for cluster lab, so it does not apply",
        ),
    ] {
        assert_eq!(read(&text), want, "{text}");
    }
    let other_version = b.to_string().replace("v1alpha1", "v1");
    for second in [storage.to_string(), "machine: {}".to_owned(), other_version] {
        let said = read(&format!("{a}\n---\n{second}"));
        assert!(
            said.starts_with("object 2 is not a TalosConfigPatch"),
            "{said}"
        );
    }
}

#[test]
fn a_wrong_field_is_named_by_its_path() {
    let expressions =
        json!({"selector": {"matchExpressions": [{"key": "a", "operator": "In", "value": "b"}]}});
    for (parent, field, value, want) in [
        (
            "/spec",
            "target",
            json!({"roles": ["worker"]}),
            r#"unknown field "spec.target.roles""#,
        ),
        (
            "/spec",
            "target",
            json!({"machine": [], "rol": null}),
            r#"unknown field "spec.target.machine", unknown field "spec.target.rol""#,
        ),
        (
            "/spec",
            "target",
            expressions,
            r#"unknown field "spec.target.selector.matchExpressions[0].value""#,
        ),
        (
            "/spec",
            "clusterRef",
            json!({"Name": "prod"}),
            r#"unknown field "spec.clusterRef.Name""#,
        ),
        (
            "/metadata",
            "label",
            json!({}),
            r#"unknown field "metadata.label""#,
        ),
        (
            "",
            "target",
            json!({"role": "worker"}),
            r#"unknown field "target""#,
        ),
        (
            "/spec",
            "patch",
            json!({"machine": {}}),
            "spec.patch: invalid type: map, expected a string",
        ),
    ] {
        let mut patch = object("a", "prod");
        patch.pointer_mut(parent).expect(parent)[field] = value;
        let want = format!("TalosConfigPatch \"a\" is not valid: {want}");
        assert_eq!(read(&patch.to_string()), want);
    }
}

#[test]
fn an_invalid_name_is_refused() {
    for name in ["Zürich one", "a/status"] {
        let said = read(&object(name, "prod").to_string());
        assert!(said.contains("metadata.name is not a valid"), "{said}");
    }
}

#[test]
fn what_the_api_server_added_is_dropped() {
    let mut stored = object("a", "prod");
    stored["metadata"] =
        json!({"name": "a", "resourceVersion": "7", "uid": "u", "creationTimestamp": null});
    stored["status"] = json!({"machines": 3, "ofALaterRelease": true});
    let patches = parse_patches(stored.to_string(), "unnamed", "prod", &[], &[]).expect("a patch");
    assert_eq!(json!(patches[0].metadata), json!({"name": "a"}));
    assert_eq!(patches[0].status, None);
}

/// `ichor init` installs machines before admission sees their patches [refuse-likely-typos].
#[test]
fn likely_typos_are_refused() {
    let with = |field: &str, value: Value| {
        let mut patch = object("a", "prod");
        patch["spec"][field] = value;
        patch.to_string()
    };
    let comma = "machine: {env: {PROXY_PASSWORD: green,tiger77}}";
    #[rustfmt::skip]
    let cases = [
        (comma.to_owned(), "line 1: a key in braces has no value; quote values that contain a comma"),
        (with("patch", json!(comma)), "spec.patch: line 1: a key in braces has no value"),
        (with("target", json!({"machines": []})), "\"spec.target.machines\" is empty"),
        (with("target", json!({"selector": null})), "\"spec.target.selector\" is empty"),
    ];
    for (text, want) in cases {
        let error = read(&text);
        assert!(error.contains(want) && !error.contains("tiger"), "{error}");
    }
}

#[test]
fn the_file_of_a_stored_patch_may_keep_its_typos() {
    let mut file = object("a", "prod");
    file["spec"]["patch"] = json!("machine: {nodeLabels: {a: b,c}}");
    file["spec"]["target"] = json!({"role": "worker", "machines": []});
    let stored: TalosConfigPatch = serde_json::from_value(file.clone()).expect("a patch");
    let read = |stored: &[_]| parse_patches(file.to_string(), "unnamed", "prod", &[], stored);
    assert!(read(&[]).is_err());
    assert!(read(&[stored]).is_ok());
}
