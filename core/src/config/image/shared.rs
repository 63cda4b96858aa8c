//! Finds the schematic to start from when a user edits the extensions of a cluster. Starting from
//! what the machines run means that the edit removes nothing by accident [keep-what-runs].

use super::{EMPTY_SCHEMATIC, Schematic, running_schematic};
use crate::MachineExt as _;
use ichor_crds::{TalosClusterSpec, TalosMachine};

/// Returns the schematic in the cluster's spec, or else the schematic that all the approved
/// `machines` run. Machines whose spec has its own image or schematic are ignored. Fails if the
/// other machines differ, or if the schematic of one is unknown.
pub fn shared_schematic(
    cluster: &TalosClusterSpec,
    machines: &[&TalosMachine],
) -> Result<Schematic, String> {
    if let Some(text) = &cluster.schematic {
        return Schematic::parse(text).map_err(|why| format!("spec.schematic {why}"));
    }
    if cluster.install_image.is_some() {
        return Err("the cluster names its installer in spec.installImage. To choose extensions here, replace that with spec.schematic".to_owned());
    }
    let has_own_image = |machine: &TalosMachine| {
        let mut install = machine.spec.install.iter();
        install.any(|install| install.image.is_some() || install.schematic.is_some())
    };
    let mut first: Option<(String, Schematic)> = None;
    for machine in machines.iter().filter(|machine| !has_own_image(machine)) {
        let name = machine.label();
        let Some(runs) = running_content(machine) else {
            return Err(format!(
                "Ichor does not know all that the image of {name} has. Write spec.schematic of the cluster yourself"
            ));
        };
        match &first {
            None => first = Some((name, runs)),
            Some((_, shared)) if shared.id() == runs.id() => {}
            Some((other, _)) => {
                return Err(format!(
                    "{other} and {name} run different schematics, so one of them would lose something. Write spec.schematic of the cluster yourself, \
                     and spec.install.schematic of the machines that differ"
                ));
            }
        }
    }
    Ok(first.map_or_default(|(_, shared)| shared))
}

/// Returns the schematic that a machine runs, if its content is known.
fn running_content(machine: &TalosMachine) -> Option<Schematic> {
    let image = machine.running_image()?;
    if running_schematic(image)? == EMPTY_SCHEMATIC {
        return Some(Schematic::default());
    }
    Schematic::parse(image.definition.as_deref()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    const GPU: &str = "customization: {extraKernelArgs: [quiet], systemExtensions: {officialExtensions: [siderolabs/i915]}}";

    #[test]
    fn an_added_extension_takes_nothing_away() {
        let gpu = || json!({"schematic": "ab", "definition": GPU});
        let both = Ok("i915, iscsi-tools, kernel argument quiet");
        let none = Value::Null;
        // The spec of the cluster, the images that two machines run, `spec.install` of the second
        // machine, and the expected parts after adding iscsi-tools.
        #[rustfmt::skip]
        let cases = [
            (json!({}), [json!({}), json!({"schematic": EMPTY_SCHEMATIC})], &none, Ok("iscsi-tools")),
            (json!({}), [gpu(), gpu()], &none, both),
            (json!({"schematic": GPU}), [json!({}), Value::Null], &none, both),
            (json!({}), [gpu(), json!({})], &json!({"image": "r.example/board"}), both),
            (json!({}), [gpu(), json!({})], &none, Err("run different schematics")),
            (json!({}), [gpu(), json!({"schematic": "cd"})], &none, Err("the image of b")),
            (json!({}), [gpu(), json!({"extensions": ["own"]})], &none, Err("the image of b")),
            (json!({}), [gpu(), Value::Null], &none, Err("the image of b")),
            (json!({"installImage": "r.example/all"}), [gpu(), gpu()], &none, Err("spec.installImage")),
        ];
        for (mut spec, [first, second], install, want) in cases {
            let required = json!({"endpoint": "https://a:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.35.1", "secretsBundleRef": {"name": "a"}, "kubernetesAccess": "bundle"});
            for (key, value) in required.as_object().expect("a map") {
                spec[key] = value.clone();
            }
            let machine = |name: &str, image: Value, install: &Value| -> TalosMachine {
                let spec = json!({"approval": "Approved", "hostname": name, "identity": {"uuid": name}, "install": install});
                let machine = json!({"metadata": {"name": name}, "spec": spec, "status": {"runningImage": image}});
                serde_json::from_value(machine).expect("a machine")
            };
            let machines = [&machine("a", first, &none), &machine("b", second, install)];
            let spec = serde_json::from_value(spec).expect("a spec");
            let parts = shared_schematic(&spec, &machines).map(|shared| {
                let mut names = vec!["siderolabs/iscsi-tools".to_owned()];
                names.extend_from_slice(shared.extensions());
                shared.with_extensions(&names).parts().join(", ")
            });
            match want {
                Ok(want) => assert_eq!(parts.as_deref(), Ok(want)),
                Err(want) => assert!(
                    parts.as_ref().is_err_and(|why| why.contains(want)),
                    "{parts:?}"
                ),
            }
        }
    }
}
