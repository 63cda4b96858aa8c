//! Plans the upgrade of Talos.

use super::{Cluster, Planner, rollout};
use crate::procedure::Step::{self, Drain, Install, PullImage, Reboot, Uncordon, Verify};
use crate::procedure::Upgrade;
use crate::version::Minor;
use ichor_crds::{MachineOperationStatus, TalosCluster, TalosMachine, TalosUpgrade};

impl Planner for &TalosUpgrade {
    /// A machine that is not known to run the version and the schematic is selected, and its first step finds out.
    fn batches<'a>(&self, cluster: &Cluster<'a>) -> Vec<Vec<&'a TalosMachine>> {
        rollout::batches(cluster, self.max_unavailable, |machine| {
            let runs = machine
                .status
                .as_ref()
                .and_then(|it| it.talos_version.as_ref().zip(it.running_image.as_ref()));
            let upgrade = self.upgrade(cluster.object, machine).ok().flatten();
            let is_reached = upgrade
                .zip(runs)
                .is_some_and(|(it, (version, image))| it.is_reached(version, image));
            !is_reached
        })
    }

    fn steps(&self) -> Vec<Step> {
        if self.no_drain == Some(true) {
            return vec![PullImage, Install, Reboot, Verify];
        }
        vec![PullImage, Drain, Install, Reboot, Verify, Uncordon]
    }

    fn hold(&self, machine: &TalosMachine) -> Option<String> {
        rollout::hold(machine)
    }

    fn upgrade(
        &self,
        cluster: &TalosCluster,
        machine: &TalosMachine,
    ) -> Result<Option<Upgrade>, String> {
        goal(self, cluster, machine).map(Some)
    }

    fn result(&self, machines: &[MachineOperationStatus], _: Option<&str>) -> String {
        rollout::result(&format!("upgraded to {}", self.version), machines)
    }
}

/// The image is the operation's, else the machine's, else the cluster's. The specs may still have the tag of the last version.
pub fn goal(
    block: &TalosUpgrade,
    cluster: &TalosCluster,
    machine: &TalosMachine,
) -> Result<Upgrade, String> {
    let own = machine
        .spec
        .install
        .as_ref()
        .and_then(|it| it.image.as_ref());
    let image = match (&block.image, own.or(cluster.spec.install_image.as_ref())) {
        (Some(image), _) => Some(requested(image, &block.version)?),
        (None, Some(image)) => Some(retagged(image, &block.version)?),
        (None, None) => None,
    };
    let version = block.version.clone();
    Ok(Upgrade { version, image })
}

/// Returns the repository and the tag of an image. A colon before the last slash belongs to a port.
fn split(image: &str) -> (&str, Option<&str>) {
    let name = image.split('@').next().unwrap_or(image);
    let tagged = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
    tagged.map_or((name, None), |(repository, tag)| (repository, Some(tag)))
}

fn requested(image: &str, version: &str) -> Result<String, String> {
    match split(image).1 {
        None if !image.contains('@') => Ok(format!("{image}:{version}")),
        Some(tag)
            if tag != version
                && Minor::of(tag).is_some()
                && !tag.starts_with(&format!("{version}-")) =>
        {
            Err(format!(
                "the image has the tag {tag}, but the version is {version}; remove the tag"
            ))
        }
        _ => Ok(image.to_owned()),
    }
}

/// Whether a tag is only a version. Another suffix, as in `v1.13.9-nvidia`, names a variant.
fn is_release(tag: &str) -> bool {
    let is_preview = |suffix: &str| {
        ["alpha.", "beta.", "rc."]
            .iter()
            .any(|it| suffix.starts_with(it))
    };
    Minor::of(tag).is_some()
        && tag
            .split_once('-')
            .is_none_or(|(_, suffix)| is_preview(suffix))
}

fn retagged(image: &str, version: &str) -> Result<String, String> {
    match split(image) {
        (_, Some(tag)) if tag == version || tag.starts_with(&format!("{version}-")) => {
            Ok(image.to_owned())
        }
        (repository, tag) if !image.contains('@') && tag.is_none_or(is_release) => {
            Ok(format!("{repository}:{version}"))
        }
        _ => Err(format!(
            "the installer image {image} is pinned by a digest or by a tag that is no plain version. Change it in the spec, or pass the image of {version} with --image"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_gets_the_tag_of_the_version() {
        let same = Some("");
        for (image, in_request, in_spec) in [
            (
                "r.example:5000/installer",
                Some("r.example:5000/installer:v1.14.3"),
                Some("r.example:5000/installer:v1.14.3"),
            ),
            ("r.example/installer:v1.14.3", same, same),
            (
                "r.example/installer:v1.13.9",
                None,
                Some("r.example/installer:v1.14.3"),
            ),
            ("r.example/installer:v1.14.3@sha256:ab", same, same),
            ("r.example/installer:v1.13.9@sha256:ab", None, None),
            ("r.example/installer@sha256:ab", same, None),
            ("r.example/installer:latest", same, None),
            ("r.example/installer:v1.14.3-nvidia", same, same),
            ("r.example/installer:v1.13.9-nvidia", None, None),
            (
                "r.example/installer:v1.14.0-rc.1",
                None,
                Some("r.example/installer:v1.14.3"),
            ),
        ] {
            let want =
                |it: Option<&str>| it.map(|it| if it.is_empty() { image } else { it }.to_owned());
            assert_eq!(
                requested(image, "v1.14.3").ok(),
                want(in_request),
                "{image}"
            );
            assert_eq!(retagged(image, "v1.14.3").ok(), want(in_spec), "{image}");
        }
    }
}
