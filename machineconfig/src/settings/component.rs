//! Reads and changes the settings and images of the Kubernetes components in a configuration.
//!
//! Each component has its settings in the main document or, since Talos 1.14, in a separate
//! document.

use crate::Config;
use crate::talos::schema::MAIN;
use serde_json::Value;

/// Maximum number of occurrences of an image name that [`Component::with_image`] tries to replace.
/// The name may also occur in comments and manifests.
const OCCURRENCES_MAX: usize = 16;

/// A component of Kubernetes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Component {
    /// kube-apiserver.
    ApiServer,
    /// kube-controller-manager.
    ControllerManager,
    /// kube-scheduler.
    Scheduler,
    /// kube-proxy, which runs from a bootstrap manifest.
    Proxy,
    /// The kubelet, which is the only component that a worker's configuration sets up.
    Kubelet,
}

impl Component {
    /// All components, in the order in which they are upgraded.
    pub const ALL: [Self; 5] = [
        Self::ApiServer,
        Self::ControllerManager,
        Self::Scheduler,
        Self::Proxy,
        Self::Kubelet,
    ];

    /// Returns the name of the component's program.
    pub fn name(self) -> &'static str {
        match self {
            Self::ApiServer => "kube-apiserver",
            Self::ControllerManager => "kube-controller-manager",
            Self::Scheduler => "kube-scheduler",
            Self::Proxy => "kube-proxy",
            Self::Kubelet => "kubelet",
        }
    }

    /// Returns where a configuration may set the image of this component: first in the main
    /// document, then in the separate document. Each location is a document kind and a JSON
    /// pointer.
    pub(crate) fn image_locations(self) -> [(&'static str, &'static str); 2] {
        let (main_pointer, kind) = match self {
            Self::ApiServer => ("/cluster/apiServer/image", "KubeAPIServerConfig"),
            Self::ControllerManager => (
                "/cluster/controllerManager/image",
                "KubeControllerManagerConfig",
            ),
            Self::Scheduler => ("/cluster/scheduler/image", "KubeSchedulerConfig"),
            Self::Proxy => ("/cluster/proxy/image", "KubeProxyConfig"),
            Self::Kubelet => ("/machine/kubelet/image", "KubeletConfig"),
        };
        [(MAIN, main_pointer), (kind, "/image")]
    }

    /// Returns the component's settings from the main document and from its separate document, if
    /// they exist.
    pub fn settings(self, config: &Config) -> impl Iterator<Item = &Value> {
        self.image_locations()
            .into_iter()
            .filter_map(|(kind, image_pointer)| {
                let document = config
                    .documents()
                    .iter()
                    .find(|document| document.kind() == kind)?;
                // The image is one of the settings, so its parent object holds all of them.
                document
                    .value()
                    .pointer(image_pointer.strip_suffix("/image")?)
            })
    }

    /// Returns the component's image, if the configuration sets one.
    pub fn image(self, config: &Config) -> Option<&str> {
        self.settings(config)
            .filter_map(|settings| settings["image"].as_str())
            .find(|image| !image.is_empty())
    }

    /// Returns the tag of the component's image, such as `v1.36.1-slim`. Returns `None` unless the
    /// tag begins with `v`.
    pub fn tag(self, config: &Config) -> Option<&str> {
        let image = self.image(config)?.split('@').next()?;
        let tag = image.rsplit_once(':')?.1;
        tag.starts_with('v').then_some(tag)
    }

    /// Gives the component's image another tag, if the configuration sets an image. A digest is
    /// removed, because it would override the tag.
    pub fn set_tag(self, config: &mut Config, tag: &str) {
        let Some(image) = self.image(config) else {
            return;
        };
        let name = image.split_once('@').map_or(image, |(name, _)| name);
        let repository = match name.rsplit_once(':') {
            // A colon before a slash belongs to the port of the registry.
            Some((repository, old_tag)) if !old_tag.contains('/') => repository,
            Some(_) | None => name,
        };
        let image = format!("{repository}:{tag}");
        self.set_image(config, &image);
    }

    /// Whether the configuration disables the component.
    pub fn is_disabled(self, config: &Config) -> bool {
        // Only the controller manager and the scheduler have a key under `machine.controlPlane`.
        // The other components get "", which is no key there, so the lookup below yields null.
        let key = match self {
            Self::ControllerManager => "controllerManager",
            Self::Scheduler => "scheduler",
            _ => "",
        };
        let is_disabled_on_machine = config
            .documents()
            .iter()
            .filter(|document| document.kind() == MAIN)
            .any(|main| main.value()["machine"]["controlPlane"][key]["disabled"] == true);
        is_disabled_on_machine
            || self
                .settings(config)
                .any(|settings| settings["disabled"] == true || settings["enabled"] == false)
    }

    /// Replaces the component's image in the text of a configuration, and keeps all other bytes.
    /// Returns `None` if the text has no such image, or if a YAML alias shares the image with
    /// another setting.
    pub fn with_image(self, text: &str, image: &str) -> Option<String> {
        let mut wanted = Config::parse(text).ok()?;
        let old = self.image(&wanted)?.to_owned();
        self.set_image(&mut wanted, image);
        // Replace one occurrence at a time, until the text parses to the wanted configuration.
        text.match_indices(&old)
            .take(OCCURRENCES_MAX)
            .map(|(at, _)| [&text[..at], image, &text[at + old.len()..]].concat())
            .find(|candidate| Config::parse(candidate).is_ok_and(|parsed| parsed == wanted))
    }

    /// Replaces the component's image, if the configuration sets one.
    pub(crate) fn set_image(self, config: &mut Config, image: &str) {
        for (kind, pointer) in self.image_locations() {
            let document = config
                .documents
                .iter_mut()
                .find(|document| document.kind() == kind);
            if let Some(value) = document.and_then(|document| document.value.pointer_mut(pointer)) {
                *value = image.into();
            }
        }
    }
}

/// Returns the version in the tag of an image, without the variant of the kubelet, such as `-slim`.
pub fn without_variant(tag: &str) -> &str {
    ["-slim", "-fat"]
        .into_iter()
        .find_map(|variant| tag.strip_suffix(variant))
        .unwrap_or(tag)
}

/// Returns the Kubernetes version in the name of an image. Returns `None` if the tag is not a
/// version, or if the image is pinned by a digest.
pub fn image_version(image: &str) -> Option<&str> {
    if image.contains('@') {
        return None;
    }
    let (_, tag) = image.rsplit_once(':')?;
    version_numbers(tag).map(|_| without_variant(tag))
}

/// Returns the name of an image with another version in its tag. The repository and the variant,
/// such as `-slim`, are kept.
pub fn at_version(image: &str, version: &str) -> Option<String> {
    let (repository, tag) = image.rsplit_once(':')?;
    let variant = tag.strip_prefix(image_version(image)?)?;
    Some(format!("{repository}:{version}{variant}"))
}

/// Returns the major, minor and patch numbers of a version such as `v1.35.2`.
pub(crate) fn version_numbers(version: &str) -> Option<[u32; 3]> {
    let mut parts = version.strip_prefix('v')?.split(['.', '-', '+']);
    let mut next = || parts.next()?.parse().ok();
    Some([next()?, next()?, next()?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_keeps_its_registry_and_its_variant() {
        for (image, want) in [
            (
                "r.example:5000/kubelet:v1.35.2",
                Some("r.example:5000/kubelet:v1.36.1"),
            ),
            ("kubelet:v1.35.2-slim", Some("kubelet:v1.36.1-slim")),
            ("kubelet:v1.35.0-rc.1-fat", Some("kubelet:v1.36.1-fat")),
            ("kubelet:v1.35.2@sha256:ab", None),
            ("kubelet:latest", None),
            ("r.example:5000/kubelet", None),
        ] {
            assert_eq!(at_version(image, "v1.36.1").as_deref(), want, "{image}");
        }
    }

    #[test]
    fn only_the_image_changes_in_a_text() {
        for text in [
            "# was k:v1.35.2\r\nmachine:\r\n  kubelet: {image: 'HERE'} # k:v1.35.2\r\n",
            "machine: {}\n---\napiVersion: v1alpha1\nkind: KubeletConfig\nimage: HERE\n",
        ] {
            let changed =
                Component::Kubelet.with_image(&text.replace("HERE", "k:v1.35.2"), "k:v1.36.1");
            assert_eq!(changed, Some(text.replace("HERE", "k:v1.36.1")));
        }
        assert_eq!(
            Component::Kubelet.with_image("machine: {}", "k:v1.36.1"),
            None
        );
    }

    #[test]
    fn a_component_is_switched_off_in_either_form() {
        for (text, want) in [
            ("cluster: {proxy: {disabled: true}}", vec![Component::Proxy]),
            (
                "machine: {controlPlane: {scheduler: {disabled: true}}}",
                vec![Component::Scheduler],
            ),
            (
                "{apiVersion: v1alpha1, kind: KubeProxyConfig, enabled: false}",
                vec![Component::Proxy],
            ),
            ("cluster: {proxy: {disabled: false}}", vec![]),
        ] {
            let config = Config::parse(text).expect("a configuration");
            let mut all = Component::ALL.to_vec();
            all.retain(|component| component.is_disabled(&config));
            assert_eq!(all, want, "{text}");
        }
    }
}
