//! Compares the installer image in a patch with the image that upgrades install. An upgrade never
//! takes its schematic from a patch [keep-what-runs].

use super::installer::{Installer, running_schematic};
use super::source::Source;
use crate::MachineExt as _;
use ichor_crds::{TalosClusterSpec, TalosMachine};

/// Whether the schematic of `image` is known to differ from the schematic that an upgrade would
/// install on any of the `machines`. If there are no machines, `image` is compared with the spec of
/// the cluster.
pub fn has_other_schematic(
    image: &str,
    cluster: &TalosClusterSpec,
    machines: &[&TalosMachine],
) -> bool {
    let Some(patched) = Installer::parse(image).schematic() else {
        return false;
    };
    let differs = |source: Source| match source {
        Source::Image(named) => Installer::parse(&named)
            .schematic()
            .is_some_and(|named| named != patched),
        Source::Schematic(named) => named.schematic.id() != patched,
    };
    // Thousands of machines may share the schematic of the cluster, so it is parsed only once.
    let cluster_differs = Source::of_cluster(cluster).ok().flatten().map(differs);
    if machines.is_empty() {
        return cluster_differs == Some(true);
    }
    machines.iter().any(|machine| {
        let install = machine.spec.install.as_ref();
        if install.is_some_and(|own| own.image.is_some() || own.schematic.is_some()) {
            let own = Source::of(&machine.spec, cluster).ok().flatten();
            return own.is_some_and(differs);
        }
        cluster_differs.unwrap_or_else(|| {
            machine
                .running_image()
                .and_then(running_schematic)
                .is_some_and(|running| running != patched)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::image::Schematic;
    use serde_json::{Value, json};

    const QUIET: &str = "customization: {extraKernelArgs: [quiet]}";

    #[test]
    fn a_patched_installer_is_compared_with_the_specs_or_else_the_machine() {
        let quiet_id = Schematic::parse(QUIET).expect("a schematic").id();
        let other_id = "b".repeat(64);
        let quiet = format!("mirror.example/metal-installer/{quiet_id}:v1.14.0");
        let other = format!("factory.talos.dev/metal-installer/{other_id}:v1.14.0");
        let stock = "mirror.example/siderolabs/installer:v1.13.9";
        let none = Value::Null;
        #[rustfmt::skip]
        let cases = [
            ("nothing is known", quiet.as_str(), None, &none, &none, false),
            ("the schematic of the cluster", &quiet, Some(QUIET), &none, &json!({"schematic": other_id}), false),
            ("another than the cluster's", &other, Some(QUIET), &none, &json!({"schematic": other_id}), true),
            ("the image of the machine's spec", &other, Some(QUIET), &json!({"image": other}), &none, false),
            ("another than the machine's spec", &quiet, Some(QUIET), &json!({"image": other}), &none, true),
            ("what the machine runs", &quiet, None, &none, &json!({"schematic": quiet_id}), false),
            ("another than the machine runs", &quiet, None, &none, &json!({}), true),
            ("a mirror of the stock installer", stock, None, &none, &json!({}), false),
            ("a private image", "r.example/own:v1.14.0", Some(QUIET), &none, &none, false),
            ("a variable", "factory.talos.dev/installer/${ID}:v1.14.0", Some(QUIET), &none, &none, false),
        ];
        for (case, image, schematic, install, running, want) in cases {
            let cluster = json!({
                "endpoint": "https://a:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.35.1",
                "secretsBundleRef": {"name": "a"}, "kubernetesAccess": "bundle", "schematic": schematic,
            });
            let spec =
                json!({"approval": "Approved", "identity": {"uuid": "a"}, "install": install});
            let machine = json!({"metadata": {"name": "a"}, "spec": spec, "status": {"runningImage": running}});
            let cluster = serde_json::from_value(cluster).expect("a spec");
            let machine: TalosMachine = serde_json::from_value(machine).expect("a machine");
            assert_eq!(
                has_other_schematic(image, &cluster, &[&machine]),
                want,
                "{case}"
            );
        }
    }
}
