//! Checks the Kubernetes images that a patch sets against the version skew policy
//! [no-skipped-minors]. A patch changes an image at once, without the order that an upgrade
//! follows.

use crate::common::version::Minor;
use crate::config::harmful::Harm;
use crate::config::image::Installer;
use ichor_machineconfig::{Component, Config, image_version};

/// What is wrong with an image.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Problem {
    pub text: String,
    /// Whether the image certainly breaks the version skew policy. Otherwise this is a warning.
    pub is_refused: bool,
}

/// Checks each component whose image changes its minor release from `before` to `after`.
/// `running_release` is the Kubernetes release of the oldest control plane.
pub(super) fn problems(before: &Config, after: &Config, running_release: Minor) -> Vec<Problem> {
    Component::ALL
        .into_iter()
        .filter_map(|component| check_component(component, before, after, running_release))
        .collect()
}

fn check_component(
    component: Component,
    before: &Config,
    after: &Config,
    running_release: Minor,
) -> Option<Problem> {
    let name = component.name();
    let image = component.image(after)?;
    let old = component.image(before).and_then(minor_of_image);
    let Some(new) = minor_of_image(image) else {
        // Warn only about the change that removes the version from the tag.
        return old.is_some().then(|| Problem {
            text: format!(
                "the image of {name} has no version in its tag, so Ichor can neither check nor upgrade it"
            ),
            is_refused: false,
        });
    };
    if old == Some(new) {
        return None;
    }
    // The newest release that the skew policy allows for this component.
    let newest = match component {
        Component::ApiServer => running_release.next(),
        Component::Kubelet => running_release,
        _ => {
            let own_api_server = Component::ApiServer.image(after).and_then(minor_of_image);
            own_api_server
                .unwrap_or(running_release)
                .max(running_release)
        }
    };
    // The render raises an older tag to the running version, so an older tag is usually harmless.
    // It cannot raise a tag that has a digest or lacks the `v`.
    let is_pinned = image_version(image).is_none();
    let from = if component == Component::Kubelet {
        old.unwrap_or(running_release)
    } else {
        running_release
    };
    let why = if from.skips_minor(new) {
        format!("would go from {from} to {new}, which skips a minor release")
    } else if new > newest {
        format!("would be at {new}, which is newer than the API server at {newest}")
    } else if new < from && is_pinned {
        format!("would go back from {from} to {new}")
    } else {
        return None;
    };
    Some(Problem {
        text: format!(
            "the image of {name} {why}; give it the version that runs, and use ichor upgrade kubernetes"
        ),
        is_refused: true,
    })
}

/// Returns the components of a control plane that are newer than its API server. Admission refuses such a
/// patch, but not the deletion of another patch that has raised the API server.
pub(super) fn newer_than_api_server(config: &Config) -> Vec<Harm> {
    let release_of = |component: Component| component.image(config).and_then(minor_of_image);
    let Some(api_server) = release_of(Component::ApiServer) else {
        return Vec::new();
    };
    let harm_of = |component: Component| {
        let release = release_of(component).filter(|release| *release > api_server)?;
        let name = component.name();
        Some(Harm {
            text: format!(
                "the image of {name} would be at {release}, which is newer than the API server at {api_server}; \
                 remove this image, and use ichor upgrade kubernetes"
            ),
            identity: ("version skew", name.to_owned()),
        })
    };
    [
        Component::ControllerManager,
        Component::Scheduler,
        Component::Proxy,
    ]
    .into_iter()
    .filter_map(harm_of)
    .collect()
}

/// Reads the minor release from the tag of an image. The tag may lack the `v`, and a digest may
/// follow it.
fn minor_of_image(image: &str) -> Option<Minor> {
    let tag = Installer::parse(image).tag?;
    Minor::of(&format!("v{}", tag.trim_start_matches('v')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_an_image_is_checked_in_both_directions() {
        let config = |[kubelet, api_server]: [&str; 2]| {
            let text = format!(
                "version: v1alpha1\nmachine: {{kubelet: {{image: 'r:5000/k{kubelet}'}}}}\ncluster: {{apiServer: {{image: 'a{api_server}'}}}}"
            );
            Config::parse(&text).expect("a configuration")
        };
        let same = ":v1.33.1";
        // The tags of the kubelet and the API server before and after the change, a part of the
        // expected problem (empty for none), and whether the problem is a refusal.
        for (before, after, want, is_refused) in [
            ([same; 2], [":v1.33.4@sha256:ab", same], "", false),
            (
                [same; 2],
                [":v1.34.0", same],
                "newer than the API server at v1.33",
                true,
            ),
            ([same; 2], [":v1.35.0", same], "skips a minor release", true),
            (
                [same; 2],
                [":v1.35.0-slim@sha256:ab", same],
                "skips a minor release",
                true,
            ),
            ([same; 2], [":1.35.0", same], "skips a minor release", true),
            (
                [same; 2],
                [":v1.32.0@sha256:ab", same],
                "would go back",
                true,
            ),
            ([same; 2], [":1.29.0", same], "would go back", true),
            ([same; 2], [":v1.29.0", same], "", false),
            ([same; 2], [":latest", same], "no version in its tag", false),
            (
                [same; 2],
                ["@sha256:ab", same],
                "no version in its tag",
                false,
            ),
            ([same; 2], [same, ":v1.34.0"], "", false),
            (
                [same; 2],
                [same, ":v1.35.0@sha256:ab"],
                "skips a minor release",
                true,
            ),
            (
                [same; 2],
                [same, ":v1.32.0@sha256:ab"],
                "would go back",
                true,
            ),
            // A patch that has broken the skew can be corrected.
            ([same, ":v1.30.0@sha256:ab"], [same; 2], "", false),
            ([":v1.36.0@sha256:ab", same], [same; 2], "", false),
        ] {
            let found = problems(&config(before), &config(after), Minor::new(1, 33));
            assert_eq!(
                found.len(),
                usize::from(!want.is_empty()),
                "{after:?}: {found:?}"
            );
            let is_right =
                |problem: &Problem| problem.text.contains(want) && problem.is_refused == is_refused;
            assert!(found.iter().all(is_right), "{after:?}: {found:?}");
        }
    }
}
