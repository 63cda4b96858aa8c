//! Finds the settings and APIs that a cluster uses and that the next Kubernetes release removes.

use crate::common::text::remote;
use crate::common::version::Minor;
use ichor_machineconfig::{Component, Config};
use serde_json::Value;

/// The start of the metric lines in which an API server lists the deprecated APIs that were
/// requested since it started.
pub(crate) const METRIC: &str = "apiserver_requested_deprecated_apis{";

/// What each Kubernetes release removes. The header of the file describes its format.
const TABLE: &str = include_str!("removed.txt");

/// Warns if `version` of Kubernetes, such as `v1.39.0`, is newer than the table.
pub fn unchecked_warning(version: &str) -> Option<String> {
    let release = Minor::of(version)?;
    let newest = TABLE
        .lines()
        .filter_map(|line| Minor::of_release(line.split_once(' ')?.0))
        .max()?;
    (release > newest).then(|| {
        format!(
            "Ichor does not check for feature gates, flags and admission plugins that were removed after Kubernetes {newest}. Compare your patches with the changelog of {release}"
        )
    })
}

/// Returns the names that `release` removes. `what` is the second column of the table: `plugin`,
/// `api`, or the name of a component for its flags.
fn removed_names(release: Minor, what: &str) -> impl Iterator<Item = &'static str> {
    let prefix = format!("{release} {what} ");
    TABLE
        .lines()
        .filter_map(move |line| line.strip_prefix(&prefix))
        .flat_map(str::split_whitespace)
}

/// Returns the feature gates that `release` or an earlier release removes. No gate in the table
/// comes back in a later release.
fn gates_removed_by(release: Minor) -> impl Iterator<Item = &'static str> {
    TABLE
        .lines()
        .filter_map(|line| line.split_once(" gate "))
        .filter(move |(version, _)| {
            Minor::of_release(version).is_some_and(|minor| minor <= release)
        })
        .flat_map(|(_, gates)| gates.split_whitespace())
}

/// Describes the flags, feature gates and admission plugins that `config` sets for a component and
/// that `release` no longer has. Any of them would keep the component from starting.
pub(crate) fn settings(component: Component, config: &Config, release: Minor) -> Vec<String> {
    let mut found = Vec::new();
    for settings in component.settings(config) {
        let flags = &settings["extraArgs"];
        let gate_maps = ["extraConfig", "config"].map(|field| &settings[field]["featureGates"]);
        let has_gate = |name: &&str| {
            flag_contains(&flags["feature-gates"], name)
                || gate_maps.iter().any(|gates| !gates[name].is_null())
        };
        found.extend(
            removed_names(release, component.name())
                .filter(|flag| !flags[flag].is_null())
                .map(|flag| format!("the flag --{flag}")),
        );
        found.extend(
            gates_removed_by(release)
                .filter(has_gate)
                .map(|gate| format!("the feature gate {gate}")),
        );
        found.extend(
            removed_names(release, "plugin")
                .filter(|plugin| flag_contains(&flags["enable-admission-plugins"], plugin))
                .map(|plugin| format!("the admission plugin {plugin}")),
        );
    }
    found
}

/// Whether the value of a flag, such as `A=true,B=false`, contains `name`. The value may also be a
/// list of such strings.
fn flag_contains(flag: &Value, name: &str) -> bool {
    match flag {
        Value::String(text) => text.split([',', '=']).any(|part| part.trim() == name),
        Value::Array(values) => values.iter().any(|value| flag_contains(value, name)),
        _ => false,
    }
}

/// Returns the paths of the alpha APIs that `release` removes. Their stored objects cannot be read
/// after the upgrade.
pub fn stored_apis(release: Minor) -> impl Iterator<Item = &'static str> {
    removed_names(release, "api")
}

/// Parses a line of [`METRIC`], and returns its API as `group/version/resource` if `release`
/// removes that API.
pub fn requested_api(line: &str, release: Minor) -> Option<String> {
    let label = |name: &str| {
        line.strip_prefix(METRIC)?.split(',').find_map(|pair| {
            pair.strip_prefix(name)?
                .strip_prefix("=\"")?
                .split('"')
                .next()
        })
    };
    let is_removed = format!("v{}", label("removed_release")?) == release.to_string();
    let path = [label("group")?, label("version")?, label("resource")?].join("/");
    is_removed.then(|| remote(path.trim_start_matches('/')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_after_the_table_gets_a_warning() {
        assert_eq!(unchecked_warning("v1.38.2"), None);
        let warning = unchecked_warning("v1.39.0").expect("a warning");
        assert!(warning.contains("after Kubernetes v1.38."), "{warning}");
    }

    #[test]
    fn a_removed_setting_is_found_in_each_of_its_forms() {
        use Component::{ApiServer, Kubelet};
        for (component, minor, text, want) in [
            (
                ApiServer,
                33,
                "cluster: {apiServer: {extraArgs: {cloud-config: x}}}",
                "the flag --cloud-config",
            ),
            (
                ApiServer,
                34,
                "cluster: {apiServer: {extraArgs: {cloud-config: x}}}",
                "",
            ),
            (
                Kubelet,
                33,
                "cluster: {apiServer: {extraArgs: {cloud-config: x}}}",
                "",
            ),
            (
                ApiServer,
                32,
                "cluster: {apiServer: {extraArgs: {feature-gates: 'A=true, KMSv2KDF=true'}}}",
                "the feature gate KMSv2KDF",
            ),
            (
                ApiServer,
                30,
                "cluster: {apiServer: {extraArgs: {enable-admission-plugins: 'A,SecurityContextDeny'}}}",
                "the admission plugin SecurityContextDeny",
            ),
            (
                Kubelet,
                33,
                "machine: {kubelet: {extraConfig: {featureGates: {AppArmor: false}}}}",
                "the feature gate AppArmor",
            ),
            (
                Kubelet,
                33,
                "{apiVersion: v1alpha1, kind: KubeletConfig, extraArgs: {feature-gates: [A=true, AppArmor=true]}}",
                "the feature gate AppArmor",
            ),
        ] {
            let config = Config::parse(text).expect("a configuration");
            assert_eq!(
                settings(component, &config, Minor::new(1, minor)).concat(),
                want,
                "{text}"
            );
        }
    }

    #[test]
    fn a_gate_is_found_from_the_release_that_removes_it() {
        // Columns: the gate, the minor release of Kubernetes, whether that release lacks the gate.
        for (gate, minor, is_removed) in [
            ("ElasticIndexedJob", 33, false),
            ("ElasticIndexedJob", 34, true),
            ("ElasticIndexedJob", 35, true),
            ("StatefulSetStartOrdinal", 34, true),
            ("StatefulSetStartOrdinal", 35, true),
            ("AllowServiceLBStatusOnNonLB", 34, false),
            ("AllowServiceLBStatusOnNonLB", 35, true),
            ("DeclarativeValidationTakeover", 37, false),
            ("NodeSwap", 37, false),
            ("NodeSwap", 38, true),
            // Patch releases have added it to 1.30, 1.31 and 1.32.
            ("OrderedNamespaceDeletion", 32, false),
            // It was in k8s.io/component-base.
            ("ComponentSLIs", 35, true),
            // Its constant has another name.
            ("ExperimentalHostUserNamespaceDefaulting", 30, true),
        ] {
            let text =
                format!("cluster: {{apiServer: {{extraArgs: {{feature-gates: {gate}=true}}}}}}");
            let config = Config::parse(&text).expect("a configuration");
            let found = settings(Component::ApiServer, &config, Minor::new(1, minor));
            assert_eq!(found.len(), usize::from(is_removed), "{gate} {minor}");
        }
    }

    #[test]
    fn a_requested_api_counts_for_the_release_that_removes_it() {
        let line = |release: &str| {
            format!(
                "{METRIC}group=\"flowcontrol.apiserver.k8s.io\",removed_release=\"{release}\",resource=\"flowschemas\",subresource=\"\",version=\"v1beta3\"}} 1"
            )
        };
        for (release, want) in [
            (
                "1.32",
                Some("flowcontrol.apiserver.k8s.io/v1beta3/flowschemas"),
            ),
            ("1.33", None),
            ("", None),
        ] {
            assert_eq!(
                requested_api(&line(release), Minor::new(1, 32)).as_deref(),
                want
            );
        }
    }
}
