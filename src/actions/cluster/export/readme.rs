//! Writes the README of an export, which shows how to manage each machine with talosctl.

use crate::actions::text::shell_quoted;
use ichor_core::MachineExt as _;
use ichor_core::config::configuration::Objects;
use ichor_core::config::image::Upgrade;
use ichor_core::config::patch_text::contract_of;
use ichor_core::config::recipe::Recipe;
use ichor_crds::{MachineRole, NodeAddress, TalosCluster};
use kube::ResourceExt as _;

/// Returns the whole README. `sections` has the result of [`section`] for each machine.
pub(super) fn text(cluster: &TalosCluster, sections: &[String]) -> String {
    format!(
        "# Cluster {}

**These files have the keys of the cluster, and are not encrypted.** Encrypt them, for example with SOPS, before you commit or copy them.
A SOPS rule with `encrypted_regex: ^(data|stringData)$` leaves their keys readable.

| file | content |
|---|---|
| `secrets.yaml` | the secrets bundle, with the CAs in use |
| `talosconfig` | the role `os:admin`, for one year |
| `machines/` | the whole configuration of each machine |
| `patches/` | your patches, with their comments |
| `settings/` | a patch for each machine with the rest, such as its host name, disk, addresses and volumes |
| `schematics/` | the schematics for the Image Factory, if the objects have any |
| `objects.yaml` | Ichor's objects, which talosctl does not need |

Run the commands in this folder:

```sh
export TALOSCONFIG=$PWD/talosconfig
talosctl version
talosctl kubeconfig
```

Each section has the command that makes the configuration again from the patches, and the one that compares it with what the machine runs.
The first writes a new file in `generated/`, and never replaces one. The second may print keys. Remove `--dry-run` to apply it, and after an edit of a patch, give it the new file. After an upgrade of Kubernetes, raise `--kubernetes-version`, or the next apply would undo the upgrade. Keep `--talos-version` as it is.
{}",
        cluster.name_any(),
        sections.concat()
    )
}

/// Returns the README's section about one machine. `name` is the name of the machine's files.
pub(super) fn section(name: &str, objects: &Objects, recipe: Option<&Recipe<'_>>) -> String {
    let address = objects
        .machine
        .dial_endpoint()
        .and_then(|endpoint| endpoint.parse::<NodeAddress>().ok())
        .map_or("ADDRESS".to_owned(), |address| address.to_string());
    let (remark, command) = match recipe {
        Some(recipe) if recipe.patches.is_empty() && !objects.patches.is_empty() => (
            "With talosctl, your patches do not give this configuration, so one patch has all settings.\n\n",
            gen_config_command(name, objects, recipe),
        ),
        Some(recipe) => ("", gen_config_command(name, objects, recipe)),
        None => (
            "talosctl cannot generate this configuration, so edit its file, and copy that for a new machine.\n\n",
            String::new(),
        ),
    };
    format!(
        "\n## {name}\n\n{remark}```sh\n{command}talosctl apply-config --nodes {address} --file machines/{name}.yaml --dry-run\n```\n\n{}\n",
        installer_advice(objects)
    )
}

/// Returns the paragraph that names the machine's installer image. The user needs the image for
/// upgrades, because without `--image`, talosctl installs a Talos without extensions.
fn installer_advice(objects: &Objects) -> String {
    let Some(image) = installer_image(objects) else {
        return "Its installer is not known. Before `talosctl upgrade`, find its schematic with `talosctl get extensions`.".to_owned();
    };
    format!(
        "Its installer is `{}`. Pass it with a newer tag to `talosctl upgrade --image`, or the machine loses its extensions.",
        shell_quoted(&image)
    )
}

/// Returns the installer image that Ichor would choose for the Talos version that the machine runs.
fn installer_image(objects: &Objects) -> Option<String> {
    let machine = &objects.machine;
    let upgrade = Upgrade::new(
        machine.talos_version()?,
        None,
        machine,
        &objects.cluster.spec,
    )
    .ok()?;
    Some(upgrade.choose(machine.running_image()?).ok()?.image)
}

/// Returns the `talosctl gen config` command that reproduces the machine's configuration.
fn gen_config_command(name: &str, objects: &Objects, recipe: &Recipe<'_>) -> String {
    let cluster = &objects.cluster;
    // talosctl always generates the configurations of both roles, and applies `--config-patch` to
    // both. So use the flag that patches only this machine's role.
    let (role, flag) = match objects.machine.spec.role {
        Some(MachineRole::ControlPlane) => ("controlplane", "--config-patch-control-plane"),
        Some(MachineRole::Worker) | None => ("worker", "--config-patch-worker"),
    };
    let mut lines = vec![
        format!(
            "talosctl gen config {} {} --with-secrets secrets.yaml",
            cluster.name_any(),
            shell_quoted(&cluster.spec.endpoint)
        ),
        format!(
            "--talos-version {} --kubernetes-version {} --install-disk {} --install-image ''",
            shell_quoted(contract_of(&cluster.spec)),
            shell_quoted(&recipe.kubernetes_version),
            shell_quoted(recipe.disk)
        ),
    ];
    if !recipe.own.is_empty() {
        lines.push(format!("{flag} @settings/{name}.yaml"));
    }
    for patch in &recipe.patches {
        lines.push(format!("{flag} @patches/{}.yaml", patch.name_any()));
    }
    lines.push(format!("--output-types {role} --output generated/{name}.yaml --with-docs=false --with-examples=false"));
    lines.join(" \\\n  ") + "\n"
}
