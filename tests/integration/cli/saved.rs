//! Tests bundles, talosconfigs and patches as people save them, in files and in Secrets.

use crate::cli::terminal::{check_output, one_line, run};
use crate::common::world;
use anyhow::{Context as _, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use ichor_crds::{TALOSCONFIG_KEY, TALOSCONFIG_SECRET_TYPE};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::{ClusterSetup, Kubectl, Request};
use ichor_simulator::Bundle;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

const ENDPOINT: &str = "https://10.9.0.10:6443";
const ENCRYPTED: &str = "ENC[AES256_GCM,data:c2VjcmV0,iv:aXY=,tag:dGFn,type:str]";
const SECRETBOX: &str = "/secrets/secretboxencryptionsecret";
const SOPS: &str = "encrypted with SOPS; decrypt it";

/// Returns a text as `>` of Windows PowerShell saves it, between empty documents.
fn windows(text: &str) -> Vec<u8> {
    let text = format!("\u{feff}---\n# generated\n---\n{text}\n---\n").replace('\n', "\r\n");
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// Returns a bundle with another value in one field.
fn with(bundle: &Bundle, field: &str, value: &str) -> Result<String> {
    let mut bundle = serde_json::to_value(bundle)?;
    *bundle.pointer_mut(field).context("the field")? = value.into();
    Ok(serde_saphyr::to_string(&bundle)?)
}

/// Runs a command whose last word is a flag for a file with this content.
async fn run_with(person: &Kubectl, command: &str, content: &[u8]) -> Result<CommandOutput> {
    let file = NamedTempFile::new()?;
    std::fs::write(&file, content)?;
    let path = file.path().to_str().context("UTF-8")?;
    run(
        person,
        &command.split(' ').chain([path]).collect::<Vec<_>>(),
        "",
    )
    .await
}

fn secret(name: &str, key: &str, content: &[u8]) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "namespace": NAMESPACE},
        "data": {key: BASE64_STANDARD.encode(content)},
    })
}

#[tokio::test]
async fn the_command_and_admission_refuse_the_same_bundles() -> Result<()> {
    let (admin, bundle) = (world().await?.plane.kubectl(), Bundle::generate()?);
    let changed = |field, value| with(&bundle, field, value).map(String::into_bytes);
    let create = format!(
        "cluster create saved --endpoint {ENDPOINT} --talos-version 1.14.0 --kubernetes-version 1.37.0"
    );
    let create = format!("{create} --dry-run=server --bootstrap --bundle");
    let malformed =
        "secrets.secretboxencryptionsecret of the secrets bundle is not a key of 32 bytes";
    let created = "created (server dry run)";
    // The exit codes are those for a new cluster, and for an existing one.
    for (content, [code, existing], want) in [
        (changed(SECRETBOX, "${SECRETBOX}")?, [1, 0], malformed),
        (
            windows(&with(&bundle, "/trustdinfo/token", "${SECRETBOX}")?),
            [1, 0],
            "trustdinfo.token of the secrets bundle is not",
        ),
        (changed("/secrets/bootstraptoken", ENCRYPTED)?, [1, 1], SOPS),
        (changed("/certs/os/key", ENCRYPTED)?, [1, 1], SOPS),
        (b"# Z\xfcrich".to_vec(), [1, 1], "save it as UTF-8"),
        ((bundle.yaml()? + "---\n").into_bytes(), [0, 0], created),
        (windows(&bundle.yaml()?), [0, 0], created),
    ] {
        let mut outputs = vec![(run_with(&admin, &create, &content).await?, code)];
        admin
            .apply(&secret("saved", "bundle", &content).to_string())
            .await?;
        for (is_new, code) in [(true, code), (false, existing)] {
            let cluster = json!({
                "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosCluster", "metadata": {"name": "saved", "namespace": NAMESPACE},
                "spec": {"endpoint": ENDPOINT, "talosVersion": "v1.14.0", "kubernetesVersion": "v1.37.0",
                    "secretsBundleRef": {"name": "saved"}, "kubernetesAccess": "bundle", "bootstrap": is_new},
            });
            let create = ["create", "--dry-run=server", "-f", "-"];
            outputs.push((admin.pipe(&create, &cluster.to_string()).await?, code));
        }
        for (output, code) in outputs {
            check_output(&output, code, &[want])?;
            ensure!(!one_line(&output).contains("SECRETBOX"), "{output:?}");
        }
    }
    let output = run(
        &admin,
        &create.split(' ').chain(["/dev/zero"]).collect::<Vec<_>>(),
        "",
    )
    .await?;
    check_output(&output, 1, &["larger than 16 MiB"])
}

/// The bundle has a wrong value, which matters only for new machines.
#[tokio::test]
async fn the_controller_uses_files_from_windows() -> Result<()> {
    let setup = ClusterSetup {
        workers: 1,
        orphans: 2,
        ..ClusterSetup::new("windows")
    };
    let cluster = world().await?.cluster(&setup).await?;
    let admin = cluster.kubectl();
    let bundle = windows(&with(&cluster.bundle, SECRETBOX, "${SECRETBOX}")?);
    admin
        .apply(&secret("windows-bundle", "bundle", &bundle).to_string())
        .await?;
    let orphan = cluster.node("orphan-1")?;
    let request = Request::create(admin, orphan.address(), "windows").await?;
    request.inspected().await?;
    request.confirm_and_finish(orphan.uuid()).await?;
    ensure!(cluster.resets() == 1);

    let talosconfig = windows(&cluster.fleet.admin_talosconfig("windows")?);
    let mut pasted = secret("windows-talosconfig", TALOSCONFIG_KEY, &talosconfig);
    pasted["type"] = TALOSCONFIG_SECRET_TYPE.into();
    admin.apply(&pasted.to_string()).await?;
    let address = cluster.node("orphan-2")?.address();
    let spec = json!({"address": address, "credentialSecretRef": {"name": "windows-talosconfig"}});
    Request::create_with_spec(admin, &spec)
        .await?
        .inspected()
        .await?;

    let uuid = cluster.node("worker-1")?.uuid().to_uppercase();
    let output = run(admin, &["machine", "show", &uuid], "").await?;
    check_output(&output, 0, &[&uuid.to_lowercase()])?;
    let output = run(admin, &["config", "render", &uuid], "").await?;
    check_output(
        &output,
        0,
        &["type: worker", "installs no machine with these secrets"],
    )?;
    let render = format!("config render {uuid} --talosconfig");
    check_output(
        &run_with(admin, &render, &talosconfig).await?,
        0,
        &["type: worker"],
    )?;
    let encrypted = format!("contexts:\n  a:\n    key: {ENCRYPTED}");
    check_output(
        &run_with(admin, &render, encrypted.as_bytes()).await?,
        1,
        &[SOPS],
    )
}

#[tokio::test]
async fn patches_are_read_as_kubectl_reads_them() -> Result<()> {
    let setup = ClusterSetup {
        workers: 1,
        ..ClusterSetup::new("filed")
    };
    let cluster = world().await?.cluster(&setup).await?;
    let admin = cluster.kubectl();
    let patch = |name: &str, cluster: &str, target: Value| {
        json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": {"name": format!("filed-{name}")},
            "spec": {"clusterRef": {"name": cluster}, "target": target, "patch": format!("machine: {{sysctls: {{vm.{name}: 1}}}}")},
        })
    };
    let (a, b) = (
        patch("a", "filed", json!({})),
        patch("b", "filed", json!({"role": "worker"})),
    );
    let list = json!({"apiVersion": "v1", "kind": "List", "items": [a, patch("c", "other", json!({})), b]});
    let wrong = patch("a", "filed", json!({"roles": ["worker"]})).to_string();
    let render = format!(
        "config render {} --patch",
        cluster.node("worker-1")?.hostname()
    );
    for (command, found) in [("config diff --cluster filed --patch", 1), (&render, 0)] {
        for (content, code, want) in [
            (windows(&a.to_string()), found, &["vm.a"][..]),
            (
                windows("machine:\n  sysctls:\n    vm.d: 1"),
                found,
                &["vm.d"],
            ),
            (
                format!("{a}\n---\n{b}\n---\n").into_bytes(),
                found,
                &["vm.a", "vm.b"],
            ),
            (
                list.to_string().into_bytes(),
                found,
                &["vm.a", "vm.b", "filed-c is skipped"],
            ),
            (
                wrong.clone().into_bytes(),
                2,
                &["unknown field \"spec.target.roles\""],
            ),
        ] {
            let output = run_with(admin, command, &content).await?;
            check_output(&output, code, want)?;
            ensure!(!output.out.contains("vm.c"), "{output:?}");
        }
    }
    Ok(())
}
