use super::*;
use std::path::Path;

const CLUSTER: &str = "apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosCluster
metadata: {name: prod}
spec:
  endpoint: https://10.5.0.2:6443
  talosVersion: v1.13.5
  kubernetesVersion: v1.35.4
  secretsBundleRef: {name: prod}
  kubernetesAccess: bundle
  bootstrap: true
";

const MACHINE: &str = "apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosMachine
metadata:
  name: 4c4c4544-0042-3510-8052-b4c04f463131
spec:
  clusterRef: {name: prod}
  identity: {uuid: 4c4c4544-0042-3510-8052-b4c04f463131}
  approval: Approved
  role: worker
  hostname: one
  endpoint: 10.5.0.11
  maintenanceFingerprint: AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=
  install: {disk: /dev/sda}
";

const PATCH: &str = "# The time.
---
apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosConfigPatch
metadata: {name: time}
spec:
  clusterRef: {name: prod}
  patch: |
    machine:
      time:
        servers: [time.example.com]
";

fn files(cluster: &str, machine: &str, patch: &str) -> Vec<Source> {
    let source = |(name, text): (&str, &str)| Source::new(name.to_owned(), Ok(text.to_owned()));
    [("cluster", cluster), ("machine", machine), ("patch", patch)]
        .map(source)
        .into()
}

async fn findings(sources: &[Source]) -> Vec<String> {
    let report = validate(sources, Settings::new("ichor-system"))
        .await
        .expect("a report");
    let findings = report.findings.iter();
    findings
        .map(|it| format!("{}:{} {:?} {}", it.file, it.line, it.severity, it.text))
        .collect()
}

/// Each of `want` has the start of a finding and a part of its text.
fn assert_found(found: &[String], want: &[(&str, &str)]) {
    let mut pairs = found.iter().zip(want);
    let is_same =
        pairs.all(|(found, (start, part))| found.starts_with(start) && found.contains(part));
    assert!(is_same && found.len() == want.len(), "{want:?}: {found:#?}");
}

#[tokio::test]
async fn the_only_errors_of_the_examples_are_their_placeholders_for_a_key() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("manifests");
    let sources = read(&[folder.join("examples"), folder.join("gitops")]).expect("files");
    let report = validate(&sources, Settings::new("ichor-system"))
        .await
        .expect("a report");
    let errors = report
        .findings
        .iter()
        .filter(|it| it.severity == Severity::Error);
    let are_about_keys: Vec<_> = errors.map(|it| it.text.contains("age-keygen")).collect();
    assert_eq!(are_about_keys, [true; 2], "{report:#?}");
    assert!(report.objects > 15, "{report:#?}");
}

#[tokio::test]
async fn each_mistake_is_reported_at_its_line() {
    let time = "      time:\n        servers: [time.example.com]\n";
    let target = "  target: {selector: {matchLabels: {rack: r7}}}\n  patch";
    #[rustfmt::skip]
    let cases = [
        ("bootstrap", "bootstrap", &[][..]),
        ("v1.13.5", "1.13.5", &[]),
        ("v1.35.4", "1.35.4", &[]),
        ("v1.13.5", "${TALOS}", &[("cluster:6 Error", "render the file first")]),
        ("  bootstrap", "  certSANs:\n  - ${NAME}\n  bootstrap", &[("cluster:10 Error", "render the file first")]),
        ("v1.13.5", "{{ .Values.talos }}", &[("cluster:6 Error", "render the file first")]),
        ("  bootstrap: true", "{{- if .Values.new }}\n  bootstrap: true\n{{- end }}", &[("cluster:1", "render the file first")]),
        ("  patch", "  target:\n    machines:\n  patch", &[("patch:9 Error", "has no value")]),
        ("metadata: {name: prod}", "metadata: {name: prod, annotations: {ichor.maesh.dev/retry: 'true'}}", &[("cluster:3 Error", "may not be set in an applied file")]),
        ("  role", "<<<<<<< HEAD\n  role", &[("machine:9 Error", "not valid YAML")]),
        ("servers: [time.example.com]", "{servers:hunter2}", &[("patch:11 Error", "line 11: a key in braces has no value")]),
        ("---", "--- !!map", &[("patch:2 Error", "only a comment after ---")]),
        ("time:", "line 18446744073709551615:", &[("patch:10 Error", "(line 10) is not a field")]),
        ("servers: [time.example.com]", "servers:\n        - time.example.com\n        -", &[("patch:13 Warning", "empty list item in line 13")]),
        ("ichor.maesh.dev/v1alpha1\nkind: TalosConfigPatch", "v1alpha1\nkind: TalosConfigPach", &[("patch:3 Error", "apiVersion"), ("patch:4 Error", "did you mean")]),
        ("  bootstrap", "  network: {podSubnets: ['::ffff:10.9.0.0/112']}\n  bootstrap", &[("cluster:10 Error", "podSubnets")]),
        ("  bootstrap", "  versionContract: v1.99\n  bootstrap", &[("cluster:10 Error", "versionContract")]),
        ("  bootstrap", "  healthChecks: [{apiVersion: v1, kind: Node, expression: object.spec.x && status.y}]\n  bootstrap", &[("cluster:10 Error", "unknown variable status")]),
        ("  bootstrap", "\tbootstrap", &[("cluster:9 Error", "tabs")]),
        ("uuid: 4c4c", "uuid: 4C4C", &[("machine:1 Error", "must be equal"), ("machine:7 Error", "spec.identity.uuid: must be a lower-case UUID")]),
        ("  hostname", "  hostnam", &[("machine:10 Error", "did you mean \"hostname\"?")]),
        ("v1.13.5", "1.13", &[("cluster:6 Error", "such as v1.")]),
        ("https://10.5.0.2:6443", "10.5.0.2:6443", &[("cluster:5 Error", "https URL")]),
        ("v1.35.4", "v1.29.0", &[("cluster:7 Error", "spec.kubernetesVersion")]),
        ("10.5.0.11", "10.244.0.7", &[("cluster:4 Error", "inside the pod network"), ("machine:11 Error", "TalosMachine one: spec.endpoint")]),
        ("{name: time}", "{name: time, namespace: talos}", &[("patch:5 Error", "in namespace ichor-system only")]),
        ("prod}\n  patch", "prd}\n  patch", &[("patch:7 Error", "they have prod")]),
        ("v1alpha1\nkind: TalosConfig", "v1\nkind: TalosConfig", &[("patch:3 Error", "must be ichor.maesh.dev/v1alpha1")]),
        ("  role: worker", "  role: worker\n  role: worker", &[("machine:10 Error", "occurs twice")]),
        ("  role", "\trole", &[("machine:8 Error", "tabs")]),
        ("servers:", "server:", &[("patch:11 Error", "server")]),
        (time, "      time: {}\n      time: {}\n", &[("patch:11 Error", "line 11")]),
        (time, "      token: abcdef.0123456789abcdef\n", &[("patch:8 Warning", "a credential in token"), ("patch:10 Error", "control plane; remove machine.token"), ("patch:10 Error", "worker; remove machine.token")]),
        (time, "      files: [{op: create, path: /etc/cri/conf.d/20-customization.part, content: \"[a]\\nb: c\"}]\n", &[("patch:8 Error", "row 2 of its content")]),
        (time, "      install: {disk: /dev/sdb}\n", &[("patch:8 Error", "different installation disk")]),
        ("  patch", target, &[("patch:8 Warning", "selects no machine")]),
        ("{name: time}", "{name: time, resourceVersion: '7'}", &[("patch:5 Warning", "remove it")]),
    ];
    for (old, new, want) in cases {
        let [cluster, machine, patch] = [CLUSTER, MACHINE, PATCH].map(|it| it.replace(old, new));
        assert_found(&findings(&files(&cluster, &machine, &patch)).await, want);
    }
}

#[tokio::test]
async fn what_a_healthy_cluster_may_keep_is_a_note() {
    let time = "time:\n        servers: [time.example.com]";
    let access =
        "features: {kubernetesTalosAPIAccess: {enabled: true, allowedRoles: ['os:reader']}}";
    let control_plane = MACHINE.replace("worker", "controlplane");
    #[rustfmt::skip]
    let cases = [
        (time, access, None, "which Pods may use the Talos API"),
        (time, time, Some("talos"), "moves objects to namespace talos"),
        ("4c4c4544-0042-3510-8052-b4c04f463131", "03000200-0400-0500-0006-000700080009", None, "vendor default"),
    ];
    for (old, new, namespace, want) in cases {
        let mut sources = files(
            CLUSTER,
            &control_plane.replace(old, new),
            &PATCH.replace(old, new),
        );
        sources[0].metadata.namespace = namespace.map(str::to_owned);
        let report = validate(&sources, Settings::new("ichor-system"))
            .await
            .expect("a report");
        let is_noted = report.notes.iter().any(|note| note.text.contains(want));
        assert!(is_noted && report.findings.is_empty(), "{report:#?}");
    }
}

#[tokio::test]
async fn objects_are_compared_with_each_other() {
    let other = MACHINE.replace("463131", "463132").replace("0.11", "0.12");
    let machines = format!("{MACHINE}---\n{other}");
    let found = findings(&files(CLUSTER, &machines, &format!("{PATCH}{PATCH}"))).await;
    let want = [
        ("machine:10 Error", "spec.hostname"),
        ("machine:24 Error", "spec.hostname"),
        ("patch:16 Error", "is also at patch:5"),
    ];
    assert_found(&found, &want);
    assert_found(
        &findings(&files("", "", PATCH)).await,
        &[("patch:7 Warning", "no TalosCluster is in these files")],
    );
}

#[tokio::test]
async fn what_only_a_rename_may_repeat_is_an_error() {
    let start = PATCH.split("  patch").next().expect("a start");
    let adopted = MACHINE.replace("worker", "controlplane\n  adopted: true");
    #[rustfmt::skip]
    let rows = [
        ("cluster: {apiServer: {admissionControl: [{name: PodSecurity, configuration: {exemptions: {namespaces: [ci]}}}]}}", "repeats"),
        ("machine: {systemDiskEncryption: {state: {provider: luks2, keys: [{slot: 0, nodeID: {}}]}}}", "same key twice"),
    ];
    for (text, want) in rows {
        let one = format!("{start}  patch: '{text}'\n");
        let both = one.replace("name: time", "name: other") + &one;
        let found = findings(&files(CLUSTER, &adopted, &both)).await;
        assert_found(
            &found,
            &[("patch:8 Warning", want), ("patch:16 Error", want)],
        );
    }
}

#[tokio::test]
async fn a_patch_in_a_secret_excuses_only_what_it_can_solve() {
    let objects = "apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosStorage
metadata: {name: data}
spec:
  clusterRef: {name: prod}
  volumes: [{name: data, diskSelector: {match: '!system_disk'}, maxSize: 80%}]
---
apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosConfigPatch
metadata: {name: login}
spec: {clusterRef: {name: prod}, secretRef: {name: login}}
";
    let cluster = format!("{CLUSTER}  versionContract: v1.11\n");
    assert_found(
        &findings(&files(&cluster, MACHINE, objects)).await,
        &[("patch:6 Error", "requires contract v1.12")],
    );
}

#[tokio::test]
async fn a_list_and_json_have_lines_too() {
    let patch: Value =
        serde_saphyr::from_str(&PATCH.replace("clusterRef", "clusterRefs")).expect("YAML");
    let list =
        serde_json::to_string_pretty(&json!({"kind": "List", "items": [{"kind": "Pod"}, patch]}))
            .expect("JSON");
    let line = 1 + list
        .lines()
        .position(|it| it.contains("clusterRefs"))
        .expect("the field");
    assert_found(
        &findings(&files(CLUSTER, "", &list)).await,
        &[(&format!("patch:{line} Error"), "unknown field")],
    );
}

#[tokio::test]
async fn other_files_are_skipped_and_secrets_are_named_but_not_shown() {
    let secret = "apiVersion: v1\nkind: Secret\nstringData: {bundle: hunter2}\n";
    for (other, want) in [
        (secret, &[("patch:1 Warning", "not encrypted")][..]),
        (
            &format!("{secret}sops: {{mac: x}}"),
            &[("patch:1 Warning", "although SOPS")],
        ),
        (
            "kind: Secret\ndata: {bundle: 'ENC[AES256_GCM,data:a]'}\nsops: {mac: x}",
            &[],
        ),
        (
            "certs: {os: {key: hunter2}}\nsops: {mac: x}",
            &[("patch:1 Warning", "although SOPS")],
        ),
        (
            "certs: {os: {key: hunter2}}",
            &[("patch:1 Warning", "not encrypted")],
        ),
        (
            "a: \"hunter2\nb: {{ c }}",
            &[("patch:", "Warning not valid YAML")],
        ),
        (
            "contexts: {prod: {key: hunter2}}",
            &[("patch:1 Warning", "not encrypted")],
        ),
        (
            "machine: {time: {}}",
            &[("patch:1 Warning", "plain Talos patch")],
        ),
        ("apiVersion: talos.example.com/v1\nkind: TalosCluster", &[]),
        ("- a\n---\nb\n---\nmetadata: 1", &[]),
        (
            &format!("{PATCH}sops: {{mac: x}}"),
            &[("patch:3 Warning", "encrypt only Secrets")],
        ),
    ] {
        let found = findings(&files(CLUSTER, MACHINE, other)).await;
        assert_found(&found, want);
        assert!(!found.concat().contains("hunter2"));
    }
}

fn patch_as_json(name: &str) -> String {
    let patch: Value =
        serde_saphyr::from_str(&PATCH.replace("name: time", &format!("name: {name}")))
            .expect("YAML");
    patch.to_string()
}

#[tokio::test]
async fn a_document_that_is_not_checked_gets_a_warning() {
    let encrypted = "apiVersion: ENC[AES256_GCM,data:a,type:str]\nkind: ENC[AES256_GCM,data:b,type:str]\nsops: {mac: x}\n";
    let patch = patch_as_json("a");
    for (text, want) in [
        (format!("{encrypted}spec: {{clusterRef: {{name: x}}}}"), Some("encrypt only Secrets")),
        (format!("{encrypted}spec: {{secretsBundleRef: {{name: x}}}}"), Some("encrypt only Secrets")),
        (r#"{"data": "ENC[AES256_GCM,data:a]", "sops": {}}"#.to_owned(), Some("encrypt only Secrets")),
        (format!("{encrypted}stringData: {{bundle: 'ENC[AES256_GCM,data:c]'}}"), None),
        (format!("[{patch}]"), Some("kubectl refuses objects in an array")),
        (format!("- {patch}"), Some("kubectl refuses objects in an array")),
        (format!("items: [{patch}]"), Some("is nested")),
        ("healthChecks: [{apiVersion: ichor.maesh.dev/v1alpha1, kind: TalosCluster, name: prod}]".to_owned(), None),
        ("Kind: TalosStorage\nspec: {clusterRef: {name: prod}}".to_owned(), Some("has no apiVersion")),
        ("AGE-SECRET-KEY-1HUNTER2".to_owned(), Some("private key")),
        ("# key: LS0tLS1CRUdJTiBFQyBQUklWQVRFHUNTER2".to_owned(), Some("not encrypted")),
        ("certs: {os: {key: LS0tLS1CRUdJTiBFQyBQUklWQVRFHUNTER2}}".to_owned(), Some("not encrypted")),
        ("# crt: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0t".to_owned(), None),
        ("users: [{user: {client-key-data: HUNTER2}}]".to_owned(), Some("not encrypted")),
    ] {
        let found = findings(&files(CLUSTER, MACHINE, &text)).await;
        let want: Vec<_> = want.map(|it| ("patch:1 Warning", it)).into_iter().collect();
        assert_found(&found, &want);
        assert!(!found.concat().contains("HUNTER2"));
    }
}

#[tokio::test]
async fn json_objects_in_a_row_are_read_as_in_kubectl() {
    let [one, two] = ["one", "two"].map(patch_as_json);
    let wrong = two.replace("servers", "server");
    for (text, objects, want) in [
        (format!("{one}{two}"), 2, &[][..]),
        (
            format!("\n{one}\n\n\t{wrong}\n"),
            2,
            &[("patch:4 Error", "server")],
        ),
        (
            format!("{one}\n---\n{wrong}\n"),
            2,
            &[("patch:3 Error", "server")],
        ),
        (
            format!("{one}\n{two}\n---\n{PATCH}"),
            2,
            &[("patch:3 Error", "reads only JSON")],
        ),
        (
            format!("{one}\n{two}\n{{\"kind\": "),
            2,
            &[("patch:3 Error", "reads only JSON")],
        ),
        (one.replace("machine:", r"# \ud83d\udc69\nmachine:"), 1, &[]),
    ] {
        let sources = files(CLUSTER, "", &text);
        assert_found(&findings(&sources).await, want);
        let report = validate(&sources, Settings::new("ichor-system")).await;
        assert_eq!(report.expect("a report").objects, 1 + objects, "{text}");
    }
}

#[tokio::test]
async fn a_file_in_a_folder_is_named_only_if_it_matters() {
    let latin1 = |text: &str| [b"# caf\xe9\n", text.as_bytes()].concat();
    let huge = |end: &str| format!("{}{end}", " ".repeat(17 << 20)).into_bytes();
    let talosconfig = "context: prod\ncontexts: {prod: {key: HUNTER2}}";
    for (name, content, want) in [
        (
            "key.txt",
            b"# created\nAGE-SECRET-KEY-1HUNTER2\n".to_vec(),
            Some(("2 Error", "private key")),
        ),
        (
            "tls.key",
            b"-----BEGIN PRIVATE KEY-----\nHUNTER2".to_vec(),
            Some(("1 Error", "private key")),
        ),
        (
            "talosconfig",
            talosconfig.into(),
            Some(("1 Error", "not encrypted")),
        ),
        (
            ".talosconfig",
            talosconfig.into(),
            Some(("1 Error", "not encrypted")),
        ),
        (
            "time.yaml.tmpl",
            PATCH.into(),
            Some(("3 Warning", "is not checked")),
        ),
        (
            ".time.yaml",
            PATCH.into(),
            Some(("3 Warning", "is not checked")),
        ),
        (
            "README.md",
            format!("AGE-SECRET-KEY-...\n{PATCH}").into(),
            None,
        ),
        ("logo.png", b"\x89PNG\0\0".to_vec(), None),
        ("other.yaml", latin1("a: b"), None),
        (
            "time.yaml",
            PATCH.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            Some(("1 Error", "byte order mark")),
        ),
        ("other.yaml", b"---\n# a\n---\na: b\n---".to_vec(), None),
        (
            "other.yaml",
            latin1(talosconfig),
            Some(("2 Error", "not encrypted")),
        ),
        (
            "time.yaml",
            latin1(PATCH),
            Some(("1 Error", "save it as UTF-8")),
        ),
        (
            "long.json",
            format!("[{}1]", "1,".repeat(300_000)).into(),
            None,
        ),
        ("huge.json", huge("{}"), None),
        (
            "huge.json",
            huge(&patch_as_json("a")),
            Some(("1 Error", "larger than")),
        ),
    ] {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join(name);
        std::fs::write(&path, content).expect("a file");
        let found = findings(&read(&[folder.path().to_owned()]).expect("files")).await;
        let want = want.map(|(start, part)| (format!("{}:{start}", path.display()), part));
        let want: Vec<_> = want
            .iter()
            .map(|(start, part)| (start.as_str(), *part))
            .collect();
        assert_found(&found, &want);
        assert!(!found.concat().contains("HUNTER2"));
    }
}

#[cfg(unix)]
#[tokio::test]
async fn a_file_behind_a_link_is_checked_or_named() {
    use std::os::unix::fs::symlink;
    let root = tempfile::tempdir().expect("a folder");
    let at = |path: &str| root.path().join(path);
    for folder in ["prod", "common"] {
        std::fs::create_dir(at(folder)).expect("a folder");
    }
    std::fs::write(at("prod/cluster.yaml"), CLUSTER).expect("a file");
    std::fs::write(at("common/time.yaml"), PATCH.replace("servers", "server")).expect("a file");
    symlink("../common", at("prod/shared")).expect("a link");
    symlink(".", at("prod/loop")).expect("a link");
    symlink("nowhere", at("prod/lost.yaml")).expect("a link");
    let lost = ("", "prod/lost.yaml:1 Warning this link leads nowhere");

    let found = findings(&read(&[at("prod"), at("prod/shared")]).expect("files")).await;
    assert_found(&found, &[lost, ("", "prod/shared/time.yaml:11 Error")]);

    std::fs::remove_file(at("prod/loop")).expect("the link");
    let found = findings(&read(&[at("prod")]).expect("files")).await;
    assert_found(
        &found,
        &[
            lost,
            (
                "",
                "prod/shared/time.yaml:1 Warning this file is not checked",
            ),
        ],
    );
}

#[tokio::test]
async fn new_spellings_are_accepted_in_every_kind() {
    let window =
        "  maintenanceWindows: [{schedule: '@weekly', duration: 1d}]\n  drain: {timeout: 1.5h}\n";
    let objects = "apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosStorage
metadata: {name: data}
spec:
  clusterRef: {name: prod}
  volumes: [{name: data, diskSelector: {match: '!system_disk'}, minSize: 100Gi, maxSize: 1T}]
";
    let cluster = format!("{CLUSTER}{window}").replace(": v1.", ": 1.");
    let report = validate(
        &files(&cluster, MACHINE, objects),
        Settings::new("ichor-system"),
    )
    .await;
    let report = report.expect("a report");
    assert!(
        report.findings.is_empty() && report.rendered == 1,
        "{report:#?}"
    );
}

#[tokio::test]
async fn a_client_side_dry_run_is_checked() {
    let backup = "kind: TalosEtcdBackup
metadata: {name: nightly}
spec: {clusterRef: {name: prod}, schedule: '0 3 ? * 6#1', timeZone: UTC, retention: {maxAge: 30d}, destination: {volume: {claimName: nfs}}, noEncryption: true}";
    let reclaim = "kind: MachineReclaim
metadata: {generateName: reclaim-}
spec: {address: 10.5.0.7, clusterRef: {name: prod}, clusterCredentials: true}";
    for (text, want) in [
        (backup.to_owned(), ""),
        (
            backup.replace("0 3 ? * 6#1", "2am"),
            "spec.schedule: Invalid value: \"2am\": must have the five fields",
        ),
        (backup.replace("UTC", "Berlin"), "spec.timeZone"),
        (backup.replace("30d", "30m"), "spec.retention.maxAge"),
        (CLUSTER.to_owned(), ""),
        (CLUSTER.replace("10.5.0.2", "127.0.0.2"), ""),
        (CLUSTER.replace("https://", ""), "spec.endpoint"),
        (
            CLUSTER.replace("v1.35.4", "v1.29.0"),
            "spec.kubernetesVersion",
        ),
        (reclaim.to_owned(), ""),
        (reclaim.replace("10.5.0.7", "seven"), "spec.address"),
    ] {
        let mut object: Value = serde_saphyr::from_str(&text).expect("YAML");
        object["apiVersion"] = json!("ichor.maesh.dev/v1alpha1");
        object["metadata"]["namespace"] = json!("talos");
        let error = check_object(&object).await.err().map(|it| it.to_string());
        let error = error.unwrap_or_default();
        assert!(
            error.contains(want) && error.is_empty() == want.is_empty(),
            "{text}: {error}"
        );
    }
}

#[tokio::test]
async fn too_many_objects_are_refused() {
    let sources = files(&"---\nkind: TalosCluster\n".repeat(OBJECTS_MAX + 1), "", "");
    let refused = validate(&sources, Settings::new("ichor-system")).await;
    assert!(refused.is_err_and(|it| it.to_string().contains("more than 5000 objects")));
}

#[tokio::test]
async fn the_patch_in_a_decrypted_secret_is_checked() {
    let start = PATCH.split("  patch").next().expect("a start");
    for (text, is_wrong) in [
        ("machine: {env: {A: hunter2}}", false),
        ("machine: {envs: {A: hunter2}}", true),
        ("machine: {token: hunter2}", true),
    ] {
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}, "stringData": {"patch": text}});
        let patch = format!("{start}  secretRef: {{name: s, key: patch}}\n---\n{secret}\n");
        let found = findings(&files(CLUSTER, MACHINE, &patch)).await.concat();
        assert!(
            found.contains(" Error ") == is_wrong && !found.contains("hunter2"),
            "{text}: {found}"
        );
    }
}

#[tokio::test]
async fn two_patches_may_delete_the_same_default_as_after_keep_old() {
    let start = PATCH.split("  patch").next().expect("a start");
    let one = format!(
        "{start}  patch: '{{apiVersion: v1alpha1, kind: FilesystemTrimConfig, $patch: delete}}'\n"
    );
    let both = one.replace("name: time", "name: other") + &one;
    assert_found(
        &findings(&files(
            &CLUSTER.replace("v1.13.5", "v1.14.0"),
            MACHINE,
            &both,
        ))
        .await,
        &[],
    );
}

#[tokio::test]
async fn an_unknown_field_of_the_kubelet_warns_unless_the_annotation_names_it() {
    let typo = PATCH
        .replace("time:", "kubelet:")
        .replace("servers: [time.example.com]", "extraConfig: {maxPod: 200}");
    let found = findings(&files(CLUSTER, MACHINE, &typo)).await;
    assert!(
        matches!(found.as_slice(), [one] if one.contains("Warning") && one.contains("did you mean \"maxPods\"")),
        "{found:?}"
    );

    let named = "{name: time, annotations: {ichor.maesh.dev/allow-unknown: machine.kubelet.extraConfig.maxPod}}";
    let allowed = typo.replace("{name: time}", named);
    assert_found(&findings(&files(CLUSTER, MACHINE, &allowed)).await, &[]);
}

#[tokio::test]
async fn what_talos_will_reject_is_one_error() {
    let patch = |name: &str, source: &str| {
        format!(
            "---\napiVersion: ichor.maesh.dev/v1alpha1\nkind: TalosConfigPatch\nmetadata: {{name: {name}}}\n\
             spec:\n  clusterRef: {{name: prod}}\n  {source}\n"
        )
    };
    let etcd = "patch: 'cluster: {etcd: {advertisedSubnets: [10.5.0.0/24]}}'";
    let secret = "---\napiVersion: v1\nkind: Secret\nmetadata: {name: vpn}\n\
                  stringData: {patch: '{apiVersion: v1alpha1, kind: WireguardConfig, name: wg0, privateKey: hunter2}'}\n";
    let on_worker =
        "TalosConfigPatch a: spec.patch: Talos will reject this: cluster.etcd is not allowed";
    for (patches, want) in [
        (patch("a", etcd), on_worker),
        (patch("b", etcd) + &patch("a", etcd), on_worker),
        (
            patch("a", "secretRef: {name: vpn, key: patch}") + secret,
            "spec.secretRef: Talos will reject this: WireguardConfig wg0: privateKey must be",
        ),
    ] {
        let mut found = findings(&files(CLUSTER, MACHINE, &patches)).await;
        assert!(!found.concat().contains("hunter2"), "{found:?}");
        found.retain(|finding| finding.contains("Talos will reject"));
        assert_found(&found, &[("patch:", want)]);
        assert!(found[0].contains(" Error "), "{found:?}");
    }
}

#[tokio::test]
async fn a_mistake_among_many_patches_is_reported_at_its_own_patch() {
    let misspelt = "machine: {kubelet: {extraConfig: {maxPod: 200}}}";
    let deletion = "machine: {kubelet: {extraConfig: {maxPod: {$patch: delete}}}}";
    let etcd = "cluster: {etcd: {advertisedSubnets: [10.5.0.0/24]}}";
    let replacement = "[{op: replace, path: /machine/kubelet/extraConfig/maxPod, value: 1}]";
    let kubelet = |version| {
        format!("machine: {{kubelet: {{image: 'ghcr.io/siderolabs/kubelet:v{version}'}}}}")
    };
    let one_document = CLUSTER.to_owned() + "  versionContract: v1.11\n";
    #[rustfmt::skip]
    let cases = [
        (CLUSTER, MACHINE, &[][..], &[][..]),
        (CLUSTER, MACHINE, &[(5, misspelt)], &[("patch-05:", "maxPods")]),
        (CLUSTER, "", &[(5, misspelt)], &[("patch-05:", "maxPods")]),
        (CLUSTER, MACHINE, &[(0, etcd), (15, misspelt)], &[("patch-00:", "reject"), ("patch-15:", "maxPods")]),
        (CLUSTER, MACHINE, &[(2, misspelt), (12, misspelt)], &[("patch-02:", "maxPods")]),
        // The mistake is there without the second half of the patches, too.
        (CLUSTER, MACHINE, &[(2, misspelt), (9, deletion), (12, misspelt)], &[("patch-12:", "maxPods")]),
        (CLUSTER, "", &[(2, misspelt), (9, deletion), (12, misspelt)], &[("patch-12:", "maxPods")]),
        (CLUSTER, MACHINE, &[(2, &kubelet("1.37.0")), (9, &kubelet("1.35.4")), (12, &kubelet("1.37.1"))], &[("patch-12:", "skips a minor release")]),
        // The machine cannot be rendered without the first half.
        (&one_document, MACHINE, &[(2, misspelt), (12, replacement)], &[("patch-02:", "maxPods")]),
    ];
    for (cluster, machine, special, want) in cases {
        let mut sources = files(cluster, machine, "");
        for number in 0..16 {
            let label = format!("machine: {{nodeLabels: {{label-{number}: a}}}}");
            let found = special.iter().find(|(at, _)| *at == number);
            let text = found.map_or(label.as_str(), |(_, text)| text);
            let name = format!("patch-{number:02}");
            let object = json!({
                "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": {"name": name},
                "spec": {"clusterRef": {"name": "prod"}, "patch": text},
            });
            sources.push(Source::new(name, Ok(object.to_string())));
        }
        assert_found(&findings(&sources).await, want);
    }
}

#[tokio::test]
async fn a_rejection_is_an_error_unless_a_machine_or_a_secret_may_disprove_it() {
    let time = "machine:\n      time:\n        servers: [time.example.com]";
    let etcd = PATCH.replace(time, "cluster: {etcd: {advertisedSubnets: [10.5.0.0/24]}}");
    let keyless = PATCH.replace(
        time,
        "{apiVersion: v1alpha1, kind: WireguardConfig, name: wg0}",
    );
    let too_new = PATCH.replace(
        time,
        "{apiVersion: v1alpha1, kind: SysctlConfig, params: {vm.a: '1'}}",
    );
    let adopted = etcd.replace(
        "name: time",
        "name: time, labels: {ichor.maesh.dev/adopted: prod}",
    );
    let for_workers = etcd.replace("  patch:", "  target: {role: worker}\n  patch:");
    let unread = "---\napiVersion: ichor.maesh.dev/v1alpha1\nkind: TalosConfigPatch\nmetadata: {name: vpn}\n\
                  spec: {clusterRef: {name: prod}, secretRef: {name: vpn}}\n";
    for (machine, patches, want) in [
        ("", for_workers, " Error "),
        (MACHINE, etcd + unread, " Error "),
        (MACHINE, too_new, " Error "),
        (MACHINE, keyless.clone(), " Error "),
        (MACHINE, keyless + unread, " Warning "),
        (MACHINE, adopted, " Warning "),
    ] {
        let found = findings(&files(CLUSTER, machine, &patches)).await;
        assert_found(&found, &[("patch:", want)]);
        assert!(found[0].contains("reject"), "{found:?}");
    }
}

#[tokio::test]
async fn what_admission_refuses_in_a_decrypted_secret_is_an_error() {
    let patch = |name: &str, source: &str| {
        format!(
            "---\napiVersion: ichor.maesh.dev/v1alpha1\nkind: TalosConfigPatch\nmetadata: {{name: {name}}}\nspec: {{clusterRef: {{name: prod}}, {source}}}\n"
        )
    };
    let from_secret = |text: &str| {
        let secret = "---\napiVersion: v1\nkind: Secret\nmetadata: {name: b}\nstringData";
        patch("b", "secretRef: {name: b}") + &format!("{secret}: {{patch: \"{text}\"}}\n")
    };
    let container = |uid: u32| {
        format!(
            "{{apiVersion: v1alpha1, kind: ContainerConfig, name: a, image: registry.example/a:v1, runAs: {{uid: {uid}}}}}"
        )
    };
    let harmful = from_secret("machine: {kubelet: {clusterDNS: ['10.96.0']}}");
    let conflict =
        patch("a", &format!("patch: '{}'", container(1000))) + &from_secret(&container(0));
    let adopted = MACHINE.replace("spec:\n", "spec:\n  adopted: true\n");
    let newest = CLUSTER.replace("v1.13.5", "v1.14.0");
    for (cluster, patches, want) in [
        (CLUSTER, harmful, "has no usable entry"),
        (&*newest, conflict, "$patch: delete"),
    ] {
        let found = findings(&files(cluster, &adopted, &patches)).await;
        let is_wanted = |line: &String| line.contains(" Error ") && line.contains(want);
        assert!(found.iter().any(is_wanted), "{found:?}");
    }
}

/// [never-show-secrets]
#[tokio::test]
async fn a_secret_is_an_error_only_in_a_file_that_git_would_commit() {
    let login = |value: &str| {
        PATCH.replace(
            "time:\n        servers: [time.example.com]",
            &format!("env:\n        PASSWORD: {value}"),
        )
    };
    let values =
        "  cni: {provider: cilium, cilium: {version: v1.20.0, values: 'a: {token: hunter2}'}}\n";
    let secret = |data: &str| format!("kind: Secret\nstringData: {data}\n");
    for (text, is_leak) in [
        (login("hunter2"), true),
        (login("${PASSWORD}"), false),
        (login("'' # hunter2"), false),
        (format!("{}{values}", CLUSTER.replace("prod", "lab")), true),
        ("machine: {env: {TS_AUTHKEY: hunter2}}".to_owned(), true),
        (
            "machine: {env: {TS_AUTHKEY: 'ENC[a]'}}\nsops: {mac: x}".to_owned(),
            false,
        ),
        ("certs: {os: {key: hunter2}}".to_owned(), true),
        (secret("{bundle: hunter2}"), true),
        (secret("{bundle: '${BUNDLE}', ca.crt: a}"), false),
    ] {
        for ignored in ["", "file.yaml\n"] {
            let folder = tempfile::tempdir().expect("a folder");
            for (name, text) in [
                ("cluster.yaml", CLUSTER),
                ("file.yaml", &text),
                (".gitignore", ignored),
            ] {
                std::fs::write(folder.path().join(name), text).expect("a file");
            }
            let found = findings(&read(&[folder.path().to_owned()]).expect("files")).await;
            let found = found.concat();
            assert_eq!(
                found.contains(" Error "),
                is_leak && ignored.is_empty(),
                "{text}: {found}"
            );
            assert!(!found.contains("hunter2"), "{found}");
        }
    }
}

#[tokio::test]
async fn a_file_that_git_tracks_is_committed_despite_a_pattern() {
    let folder = tempfile::tempdir().expect("a folder");
    std::fs::write(folder.path().join(".gitignore"), "keys.yaml").expect("a file");
    std::fs::write(folder.path().join("keys.yaml"), "certs: {os: {key: a}}").expect("a file");
    for (command, want) in [("init", " Warning "), ("add --force keys.yaml", " Error ")] {
        let git = std::process::Command::new("git")
            .args(command.split(' '))
            .current_dir(folder.path())
            .output();
        assert!(git.expect("Git").status.success());
        let found = findings(&read(&[folder.path().to_owned()]).expect("files")).await;
        assert_found(&found, &[("", want)]);
    }
}
