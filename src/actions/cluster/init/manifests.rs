//! The manifests with which `ichor init` installs Ichor.
//!
//! The objects of `manifests/base` are embedded in the program. They get the labels and annotations
//! that let a Helm release take them over later.

use kube::api::DynamicObject;
use serde_json::{Value, json};

/// The namespace in the manifests.
pub const NAMESPACE: &str = "ichor-system";
/// The name of the Helm release that may take the objects over.
pub const RELEASE: &str = "ichor";

/// Expands to an array with the contents of the named YAML files in a folder of the repository.
macro_rules! embedded {
    ($folder:literal: $($name:literal),+) => {
        [$(include_str!(concat!("../../../../", $folder, "/", $name, ".yaml"))),+]
    };
}

/// The files, in the order in which they are applied.
const FILES: [&[&str]; 5] = [
    &embedded!("manifests/base": "namespace"),
    &embedded!("crds/yaml": "machinereclaims", "talosaccessrequests", "talosclusters", "talosconfigpatches",
        "talosetcdbackups", "talosmachines", "talosoperations", "talosstorages"),
    &embedded!("manifests/base/rbac": "controller", "people"),
    &embedded!("manifests/base/admission": "approve-policy", "wipe-policy", "bundle-policy", "copy-policy",
        "used-secret-policy", "requester-policy", "reclaim-policy", "status-policy", "owner-policy",
        "delete-policy", "secret-policy", "webhooks"),
    &embedded!("manifests/base": "networkpolicy", "service", "deployment"),
];

/// Returns the objects that install Ichor, with `image` as the image of the controller.
pub fn objects(image: &str) -> Result<Vec<DynamicObject>, serde_json::Error> {
    let mut objects = Vec::new();
    for file in FILES.concat() {
        let documents: Result<Vec<Value>, _> = serde_saphyr::from_multiple(file);
        for mut object in documents.map_err(serde::de::Error::custom)? {
            add_metadata(&mut object);
            if let Some(field) = object.pointer_mut("/spec/template/spec/containers/0/image") {
                *field = json!(image);
            }
            objects.push(serde_json::from_value(object)?);
        }
    }
    Ok(objects)
}

/// Adds the label that the kustomization would add, and the label and annotations that Helm
/// requires to take over an existing object. The Namespace is not marked for Helm, because the
/// chart does not contain it.
fn add_metadata(object: &mut Value) {
    let is_in_chart = object["kind"] != "Namespace";
    let metadata = &mut object["metadata"];
    metadata["labels"]["app.kubernetes.io/name"] = json!("ichor");
    if is_in_chart {
        metadata["labels"]["app.kubernetes.io/managed-by"] = json!("Helm");
        metadata["annotations"]["meta.helm.sh/release-name"] = json!(RELEASE);
        metadata["annotations"]["meta.helm.sh/release-namespace"] = json!(NAMESPACE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::path::Path;

    /// Returns the content of each file of a kustomization.
    fn resources(folder: &Path) -> BTreeSet<String> {
        let read = |path: &Path| std::fs::read_to_string(path).expect("a file");
        let kustomization = read(&folder.join("kustomization.yaml"));
        let kustomization: Value = serde_saphyr::from_str(&kustomization).expect("YAML");
        let names = kustomization["resources"].as_array().expect("resources");
        let paths = names.iter().filter_map(Value::as_str);
        let files = paths.map(|name| folder.join(name)).flat_map(|path| {
            if path.is_dir() {
                return resources(&path);
            }
            BTreeSet::from([read(&path)])
        });
        files.collect()
    }

    #[test]
    fn the_program_contains_the_files_of_the_base() {
        let base = resources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("manifests/base"));
        let embedded: BTreeSet<_> = FILES.concat().into_iter().map(str::to_owned).collect();
        let different: Vec<_> = base
            .symmetric_difference(&embedded)
            .map(|file| file.lines().next())
            .collect();
        assert!(different.is_empty(), "correct FILES: {different:?}");
    }

    #[test]
    fn the_deployment_gets_the_image_and_runs_on_a_control_plane() {
        let objects = objects("registry.internal/ichor:v9").expect("objects");
        let mut pods = objects
            .iter()
            .map(|object| &object.data["spec"]["template"]["spec"]);
        let pod = pods.find(|pod| pod.is_object()).expect("a Deployment");
        assert_eq!(pod["containers"][0]["image"], "registry.internal/ichor:v9");
        let taint = "node-role.kubernetes.io/control-plane";
        assert_eq!(pod["tolerations"][0]["key"], taint);
    }
}
