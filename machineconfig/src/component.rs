//! The components of Kubernetes in a configuration. Each has its settings in the main document or, since v1.14, in one of its own.

use crate::Config;
use crate::schema::MAIN;
use serde_json::Value;

/// Maximum number of places at which the name of an image is looked for. Comments and manifests may have it, too.
const PLACES_MAX: usize = 16;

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
    /// The kubelet, which is the only one on a worker.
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

    /// Returns the name of its program.
    pub fn name(self) -> &'static str {
        match self {
            Self::ApiServer => "kube-apiserver",
            Self::ControllerManager => "kube-controller-manager",
            Self::Scheduler => "kube-scheduler",
            Self::Proxy => "kube-proxy",
            Self::Kubelet => "kubelet",
        }
    }

    /// The kinds of the documents that may have its image, and the places in them.
    pub(crate) fn images(self) -> [(&'static str, &'static str); 2] {
        let (main, kind) = match self {
            Self::ApiServer => ("/cluster/apiServer/image", "KubeAPIServerConfig"),
            Self::ControllerManager => (
                "/cluster/controllerManager/image",
                "KubeControllerManagerConfig",
            ),
            Self::Scheduler => ("/cluster/scheduler/image", "KubeSchedulerConfig"),
            Self::Proxy => ("/cluster/proxy/image", "KubeProxyConfig"),
            Self::Kubelet => ("/machine/kubelet/image", "KubeletConfig"),
        };
        [(MAIN, main), (kind, "/image")]
    }

    /// Returns its settings in both places.
    pub fn settings(self, config: &Config) -> impl Iterator<Item = &Value> {
        self.images().into_iter().filter_map(|(kind, image)| {
            let document = config.documents().iter().find(|it| it.kind() == kind)?;
            document.value().pointer(image.strip_suffix("/image")?)
        })
    }

    /// Returns its image.
    pub fn image(self, config: &Config) -> Option<&str> {
        let mut images = self.settings(config).filter_map(|it| it["image"].as_str());
        images.find(|image| !image.is_empty())
    }

    /// Whether the configuration switches it off.
    pub fn is_disabled(self, config: &Config) -> bool {
        let name = match self {
            Self::ControllerManager => "controllerManager",
            Self::Scheduler => "scheduler",
            _ => "",
        };
        let mut main = config.documents().iter().filter(|it| it.kind() == MAIN);
        main.any(|it| it.value()["machine"]["controlPlane"][name]["disabled"] == true)
            || (self.settings(config)).any(|it| it["disabled"] == true || it["enabled"] == false)
    }

    /// Replaces its image in the text of a configuration, and keeps all other bytes. `None` if the text has no such image, or if a YAML alias
    /// shares it with another setting.
    pub fn with_image(self, text: &str, image: &str) -> Option<String> {
        let mut wanted = Config::parse(text).ok()?;
        let old = self.image(&wanted)?.to_owned();
        self.set_image(&mut wanted, image);
        let places = text.match_indices(&old).take(PLACES_MAX);
        let mut changed =
            places.map(|(at, _)| [&text[..at], image, &text[at + old.len()..]].concat());
        changed.find(|text| Config::parse(text).is_ok_and(|it| it == wanted))
    }

    /// Replaces its image, if the configuration has one.
    pub(crate) fn set_image(self, config: &mut Config, image: &str) {
        for (kind, place) in self.images() {
            let document = config.documents.iter_mut().find(|it| it.kind() == kind);
            if let Some(value) = document.and_then(|it| it.value.pointer_mut(place)) {
                *value = image.into();
            }
        }
    }
}

/// Returns the version in the tag of an image, without the variant of the kubelet, such as `-slim`.
pub fn without_variant(tag: &str) -> &str {
    let mut variants = ["-slim", "-fat"].into_iter();
    variants.find_map(|it| tag.strip_suffix(it)).unwrap_or(tag)
}

/// Returns the version of Kubernetes in the name of an image; `None` if its tag is no version, or if a digest determines its content.
pub fn image_version(image: &str) -> Option<&str> {
    let (_, tag) = image.rsplit_once(':').filter(|_| !image.contains('@'))?;
    numbers(tag).map(|_| without_variant(tag))
}

/// Returns the same image of another version. It keeps its registry and its variant.
pub fn at_version(image: &str, version: &str) -> Option<String> {
    let (repository, tag) = image.rsplit_once(':')?;
    let variant = tag.strip_prefix(image_version(image)?)?;
    Some(format!("{repository}:{version}{variant}"))
}

/// Returns the three numbers of a version.
pub(crate) fn numbers(version: &str) -> Option<[u32; 3]> {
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
            all.retain(|it| it.is_disabled(&config));
            assert_eq!(all, want, "{text}");
        }
    }
}
