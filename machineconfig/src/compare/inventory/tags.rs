//! Describes the tags of the Kubernetes images as parts of a change [one-gate].
//!
//! The parts of an [`Inventory`](crate::Inventory) leave out the Kubernetes version. A tag is an
//! additional part, whose place depends only on its component, and so is the same in all formats of
//! a configuration. A version is no secret, so its digest has no key, and can be compared with a
//! version from a status.

use super::{Part, digest};
use crate::talos::schema::MAIN;
use crate::{Component, Config};

impl Component {
    /// Returns the digest by which a [`Part`] names this tag of the component's image. Statuses
    /// store it, so its computation must not change.
    pub fn tag_digest(self, tag: &str) -> u64 {
        digest(&[], self.tag_place(), tag)
    }

    fn tag_place(self) -> u64 {
        digest(&[], 0, &format!("tag of {}", self.name()))
    }

    /// Returns the path of the component's image, if the configuration sets one.
    fn image_path(self, config: &Config) -> Option<String> {
        let (kind, pointer) = self.image_locations().into_iter().find(|(kind, pointer)| {
            config.documents().iter().any(|document| {
                document.kind() == *kind && document.value().pointer(pointer).is_some()
            })
        })?;
        let field = pointer.trim_start_matches('/').replace('/', ".");
        Some(if kind == MAIN {
            field
        } else {
            format!("{kind}: {field}")
        })
    }
}

impl Part {
    /// Returns a part for each Kubernetes image that has another tag in `after` than in `before`.
    pub fn of_tags(before: &Config, after: &Config) -> Vec<Self> {
        Component::ALL
            .into_iter()
            .filter(|component| component.tag(before) != component.tag(after))
            .filter_map(|component| {
                let value = |config| component.tag(config).map(|tag| component.tag_digest(tag));
                Some(Self {
                    path: component
                        .image_path(after)
                        .or_else(|| component.image_path(before))?,
                    place: component.tag_place(),
                    before: value(before),
                    after: value(after),
                    is_item: false,
                })
            })
            .collect()
    }

    /// Returns the component whose tag this part changes. Returns `None` for any other part.
    pub fn tagged_component(&self) -> Option<Component> {
        Component::ALL
            .into_iter()
            .find(|component| component.tag_place() == self.place)
    }

    /// Whether this part changes the tag of a Kubernetes image.
    pub fn is_tag(&self) -> bool {
        self.tagged_component().is_some()
    }
}

/// Returns the place and the digest of each tag in a configuration.
pub(super) fn digests(config: &Config) -> impl Iterator<Item = (u64, u64)> {
    Component::ALL.into_iter().filter_map(|component| {
        let tag = component.tag(config)?;
        Some((component.tag_place(), component.tag_digest(tag)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Inventory;

    fn old_format(image: &str) -> Config {
        Config::parse(&format!("machine: {{kubelet: {{image: '{image}'}}}}")).expect("parsed")
    }

    fn new_format(image: &str) -> Config {
        let document = format!("{{apiVersion: v1alpha1, kind: KubeletConfig, image: '{image}'}}");
        Config::parse(&format!("machine: {{}}\n---\n{document}")).expect("parsed")
    }

    #[test]
    fn another_tag_is_a_part_beside_those_of_the_inventory() {
        let before = old_format("k:v1.36.1");
        for (image, settings, tags) in [
            ("k:v1.36.1", 0, 0),
            ("k:v1.36.2", 0, 1),
            ("mirror/k:v1.36.1", 1, 0),
            ("k:v1.36.1-slim", 1, 1),
            ("k:v1.36.2@sha256:ab", 1, 1),
            ("k:latest", 1, 1),
        ] {
            let after = old_format(image);
            let inventory = Inventory::of(&after);
            let parts = Part::of_tags(&before, &after);
            let others = inventory.since(&Inventory::of(&before));
            assert_eq!((others.len(), parts.len()), (settings, tags), "{image}");
            assert!(!others.iter().any(Part::is_tag), "{image}");
            for part in parts {
                assert_eq!(part.tagged_component(), Some(Component::Kubelet));
                assert_eq!(inventory.value(&part), part.after, "{image}");
            }
        }
    }

    #[test]
    fn the_stored_digests_of_a_tag_stay_the_same_in_both_formats() {
        for (format, path) in [
            (old_format as fn(&str) -> Config, "machine.kubelet.image"),
            (new_format, "KubeletConfig: image"),
        ] {
            let parts = Part::of_tags(&format("k:v1.36.1"), &format("k:v1.36.2"));
            assert_eq!(
                parts[0].to_string(),
                format!("{path} e0399bdb1689 b39573e0680e>2d32eb2168d0")
            );
        }
    }

    #[test]
    fn a_new_tag_keeps_the_repository() {
        for image in [
            "",
            ":v1.36.2",
            ":latest",
            ":v1.36.2@sha256:ab",
            "@sha256:ab",
        ] {
            let mut config = new_format(&format!("r.example:5000/k{image}"));
            Component::Kubelet.set_tag(&mut config, "v1.36.1");
            assert_eq!(config, new_format("r.example:5000/k:v1.36.1"), "{image}");
        }
    }
}
