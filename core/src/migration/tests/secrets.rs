//! Patches in Secrets [never-show-secrets].

use super::{cluster_file, file, moved, options};
use crate::migration::{File, Origin, Report, Subject, has_old_patch, plan};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

const OLD: &str = "# hunter2\ncluster:\n  scheduler:\n    env:\n      A: hunter2\n";
const NEW: &str =
    "# hunter2\napiVersion: v1alpha1\nkind: KubeSchedulerConfig\nenv:\n  A: hunter2\n";
const PATCH: &str = "apiVersion: ichor.maesh.dev/v1alpha1\nkind: TalosConfigPatch\nmetadata: {name: p, namespace: ichor-system}\nspec:\n  \
                     clusterRef: {name: demo}\n  secretRef: {name: s}\n";

fn secret(values: &str) -> String {
    format!("apiVersion: v1\nkind: Secret\nmetadata: {{name: s}}\n{values}\n")
}

fn files(patch: &str, secrets: &str) -> [File; 3] {
    [
        file("cluster.yaml", &cluster_file("v1.13", &[])),
        file("patch.yaml", patch),
        file("secrets.yaml", secrets),
    ]
}

#[test]
fn a_decrypted_secret_is_rewritten_in_its_form_and_not_shown() {
    type Form = fn(&str) -> String;
    let forms: [Form; 5] = [
        |text| {
            format!(
                "stringData:\n  patch: |\n    {}",
                text.trim_end().replace('\n', "\n    ")
            )
        },
        |text| format!("stringData: {{other: a, patch: {}}}", json!(text)),
        |text| format!("data:\n  patch: {} # why", BASE64_STANDARD.encode(text)),
        |text| {
            format!(
                "data: {{patch: {}}}",
                BASE64_STANDARD.encode(text.replace('\n', "\r\n"))
            )
        },
        |text| {
            format!(
                "data: {{patch: YQ==}}\nstringData: {{patch: {}}}",
                json!(text)
            )
        },
    ];
    for form in forms {
        let (after, report) = moved(&files(PATCH, &secret(&form(OLD))), &options(&[]));
        assert_eq!(after[2].text, secret(&form(NEW)));
        assert!(
            after[1].text.contains("contract: v1.14")
                && after[0].text.contains("contractPatches: 2")
        );
        assert_eq!(
            (report.converted, &report.obstacles, &report.unread),
            (1, &vec![], &vec![])
        );
        assert!(
            report
                .warnings
                .concat()
                .contains("secrets.yaml changes, and is NOT ENCRYPTED")
        );
        assert!(!format!("{report:?}").contains("hunter2"), "{report:?}");
    }
}

#[test]
fn a_patch_that_cannot_be_read_is_an_obstacle_unless_it_names_the_contract() {
    let readable = secret(&format!("stringData: {{patch: {}}}", json!(OLD)));
    for secrets in [
        String::new(),
        format!("{readable}sops: {{version: 3.9.0}}\n"),
        readable.replace("patch:", "other:"),
        readable.replace("{name: s}", "{name: s, namespace: other}"),
        secret("data: {patch: no base64}"),
    ] {
        let (_, report) = moved(&files(PATCH, &secrets), &options(&[]));
        let obstacles = report.obstacles.concat();
        for way in [
            "decrypt the file",
            "by hand, and set its spec.contract: v1.14",
        ] {
            assert!(obstacles.contains(way), "{secrets}: {obstacles}");
        }
        let named = format!("{PATCH}  contract: v1.14\n");
        let (_, report) = moved(&files(&named, &secrets), &options(&[]));
        assert_eq!(report.obstacles, [""; 0]);
    }
    let named = format!("{PATCH}  contract: v1.14\n");
    let (_, report) = moved(&files(&named, &readable), &options(&[]));
    assert!(report.refusals.concat().contains("remove spec.contract"));
}

#[test]
fn a_secret_that_needs_no_change_stays_and_is_no_obstacle_once_it_is_encrypted() {
    let secrets = secret("stringData: {patch: 'machine: {env: {A: hunter2}}'}");
    for contract in ["v1.13", "v1.14"] {
        let mut before = files(PATCH, &secrets);
        before[0].text = cluster_file(contract, &[]);
        let (after, report) = moved(&before, &options(&[]));
        assert_eq!(
            (
                &after[2].text,
                report.unchanged,
                report.warnings.concat().as_str()
            ),
            (
                &secrets,
                1,
                "a Secret in secrets.yaml is NOT ENCRYPTED. Encrypt the file before you commit"
            )
        );
        let (_, report) = moved(&after[..2], &options(&[]));
        assert_eq!((report.obstacles, report.diff), (vec![], String::new()));
    }
}

#[test]
fn a_secret_may_be_shared_or_copied_if_its_text_is_the_same() {
    let one = secret(&format!("stringData: {{patch: {}}}", json!(OLD)));
    let both = format!("{PATCH}---\n{}", PATCH.replace("name: p,", "name: q,"));
    let (after, report) = moved(&files(&both, &format!("{one}---\n{one}")), &options(&[]));
    assert_eq!(
        (
            after[2].text.matches("KubeSchedulerConfig").count(),
            report.refusals
        ),
        (2, vec![])
    );
    let different = format!("{one}---\n{}", one.replace("A:", "B:"));
    let (_, report) = moved(&files(PATCH, &different), &options(&[]));
    assert!(report.refusals.concat().contains("occurs twice"));
}

#[test]
fn a_stored_secret_is_not_rewritten() {
    let objects: Vec<Value> =
        serde_saphyr::from_multiple(&cluster_file("v1.13", &[])).expect("YAML");
    let cluster = serde_json::from_value(objects[0].clone()).expect("a cluster");
    let mut patch: ichor_crds::TalosConfigPatch = serde_saphyr::from_str(PATCH).expect("a patch");
    OLD.clone_into(&mut patch.spec.patch);
    let subject = Subject {
        name: "demo",
        cluster: Some(&cluster),
        machines: &[],
        patches: &[("p".to_owned(), patch)],
        origin: Origin::Stored,
    };
    let mut report = Report::default();
    assert!(
        plan(&subject, &options(&[]), &mut report)
            .changes
            .is_empty()
    );
    assert!(report.refusals[0].starts_with("p: its text is in a Secret"));
}

#[test]
fn only_a_patch_without_the_contract_makes_an_unread_file_an_obstacle() {
    for (text, want) in [
        (PATCH, true),
        (
            "spec: # TODO contract: v1.14\n  clusterRef: {}\n  patch: a\n",
            true,
        ),
        (
            "items:\n- spec: {contract: v1.14, clusterRef: {}, patch: a}\n- spec: {clusterRef: {}, patch: a}\n",
            true,
        ),
        (
            "kind: ENC[a]\nspec:\n  clusterRef:\n    name: ENC[b]\n  patch: ENC[c]\n",
            true,
        ),
        (r#"{"spec": {"clusterRef": {}, "patch": "a"}}"#, true),
        (
            "spec:\n  contract: 'v1.14'\n  clusterRef: {}\n  patch: a\n",
            false,
        ),
        (
            "kind: Secret\nstringData:\n  patch: ENC[a]\n---\nspec:\n  clusterRef: {}\n",
            false,
        ),
    ] {
        assert_eq!(has_old_patch(text, "v1.14"), want, "{text}");
    }
}
