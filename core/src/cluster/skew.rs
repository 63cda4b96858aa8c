//! Decides to which versions of Talos and Kubernetes the machines of a cluster can be upgraded
//! [no-skipped-minors].
//!
//! An upgrade skips the machines that already run a newer minor release than its target. So a
//! cluster with mixed versions can always continue with the next minor release of its oldest
//! machines.

use crate::MachineExt as _;
use crate::common::version::NEWEST_TALOS;
use crate::common::version::{Minor, is_older, numbers};
use ichor_crds::TalosMachine;
use ichor_machineconfig::talos::releases::{self, TestStatus};
use ichor_machineconfig::without_variant;

/// The versions that a machine runs, as far as they are known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Running<'a> {
    /// The version of Talos.
    pub talos: Option<&'a str>,
    /// The version of the kubelet.
    pub kubernetes: Option<&'a str>,
}

/// What an upgrade changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Product {
    /// Talos.
    Talos,
    /// Kubernetes.
    Kubernetes,
}

impl<'a> Running<'a> {
    /// Reads the versions from the status of a machine.
    pub fn of(machine: &'a TalosMachine) -> Self {
        Self {
            talos: machine.talos_version(),
            kubernetes: machine.kubernetes_version().map(without_variant),
        }
    }

    /// Reads the versions of a machine that has joined its cluster. Returns `None` for any other
    /// machine, because its status has only the version that it happened to boot.
    pub fn joined(machine: &'a TalosMachine) -> Option<Self> {
        let has_joined = machine.node_name().is_some() && machine.stage() != Some("maintenance");
        (has_joined && machine.talos_version().is_some()).then(|| Self::of(machine))
    }

    /// Returns the version of a product.
    pub fn version(&self, product: Product) -> Option<&'a str> {
        match product {
            Product::Talos => self.talos,
            Product::Kubernetes => self.kubernetes,
        }
    }

    fn minor(&self, product: Product) -> Option<Minor> {
        Minor::of(self.version(product)?)
    }

    /// Whether the machine runs a newer minor release than `version`, so that an upgrade to
    /// `version` skips the machine.
    pub fn has_newer_minor(&self, product: Product, version: &str) -> bool {
        let both = self.minor(product).zip(Minor::of(version));
        both.is_some_and(|(own, target)| own > target)
    }
}

impl Product {
    /// Returns the name of the product for messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Talos => "Talos",
            Self::Kubernetes => "Kubernetes",
        }
    }
}

/// Whether Ichor's support for a version of Talos, such as `v1.15.0`, is only a preview.
pub fn is_talos_preview(version: &str) -> bool {
    Minor::of(version).is_some_and(|minor| match releases::of(minor) {
        Some(release) => release.status == TestStatus::Preview,
        None => minor > NEWEST_TALOS,
    })
}

/// Warns if Ichor's support for a version of Talos is only a preview.
pub fn preview_warning(version: &str) -> Option<String> {
    let release = Minor::of(version)?;
    is_talos_preview(version).then(|| format!("Ichor's support for Talos {release} is a preview"))
}

/// Returns the reasons why these machines cannot be upgraded to `target`, or an empty list if they
/// can.
pub fn refusals(product: Product, machines: &[Running<'_>], target: Minor) -> Vec<String> {
    let name = product.name();
    let oldest = oldest_minor(product, machines);
    let wrong_step = oldest.and_then(|oldest| {
        if target < oldest {
            return Some(downgrade_refusal(name, oldest));
        }
        oldest
            .skips_minor(target)
            .then(|| skipped_minor_refusal(name, oldest))
    });
    // An unknown version (`None`) compares as older, so such a machine is checked, too.
    let mut upgraded = machines
        .iter()
        .filter(|machine| machine.minor(product) <= Some(target));
    let incompatibility = upgraded.find_map(|machine| match product {
        Product::Talos => kubelet_too_old(target, machine),
        Product::Kubernetes => unsupported_kubernetes(target, machine),
    });
    wrong_step.into_iter().chain(incompatibility).collect()
}

fn oldest_minor(product: Product, machines: &[Running<'_>]) -> Option<Minor> {
    machines
        .iter()
        .filter_map(|machine| machine.minor(product))
        .min()
}

/// Returns the refusal for a version that is older than the running minor release. `name` is the
/// name of the product. The text has no subject, and begins with "is older".
pub fn downgrade_refusal(name: &str, runs: Minor) -> String {
    let rule = if name == Product::Talos.name() {
        "a downgrade goes back one minor release at most, and needs ichor upgrade talos --downgrade"
    } else {
        "a downgrade to an earlier minor release is not supported"
    };
    format!("is older than the running {name} {runs}: {rule}")
}

/// Returns the refusal for a version that skips a minor release. `name` is the name of the product.
/// The text has no subject, and begins with "skips".
pub fn skipped_minor_refusal(name: &str, runs: Minor) -> String {
    let next = runs.next();
    let known = releases::of(next)
        .filter(|_| name == Product::Talos.name())
        .map(|release| release.last_patch);
    let version = known.map_or_else(|| format!("{next}.0"), str::to_owned);
    format!(
        "skips a minor release after the running {name} {runs}: upgrade one minor release at a time, first to {version} or a later patch release"
    )
}

/// Refuses an upgrade to a Talos that no longer supports the machine's kubelet.
///
/// A kubelet that is too new is not refused. A machine that has joined with an old Talos can have
/// such a kubelet, and each upgrade of Talos narrows the gap.
fn kubelet_too_old(talos: Minor, machine: &Running<'_>) -> Option<String> {
    let kubernetes = machine.minor(Product::Kubernetes)?;
    let (oldest, newest) = talos.kubernetes();
    (kubernetes < oldest).then(|| {
        format!(
            "Talos {talos} supports Kubernetes {oldest} to {newest}, but the cluster runs {kubernetes}: upgrade Kubernetes first"
        )
    })
}

/// Refuses an upgrade to a Kubernetes that the machine's Talos does not support.
fn unsupported_kubernetes(kubernetes: Minor, machine: &Running<'_>) -> Option<String> {
    let talos = machine
        .minor(Product::Talos)
        .filter(|talos| !talos.runs(kubernetes))?;
    let (oldest, newest) = talos.kubernetes();
    let remedy = if kubernetes > newest {
        "upgrade Talos first"
    } else {
        "choose a newer Kubernetes"
    };
    Some(format!(
        "the cluster runs Talos {talos}, which supports Kubernetes {oldest} to {newest}: {remedy}"
    ))
}

/// Returns the intermediate version for the oldest machines, if `target` would skip a minor release
/// for them. It is the newest patch release of their next minor release that Ichor knows or that a
/// machine already runs.
pub(crate) fn next_step(
    product: Product,
    machines: &[Running<'_>],
    target: &str,
) -> Option<String> {
    let oldest = oldest_minor(product, machines)?;
    let target = Minor::of(target)?;
    if target < oldest || !oldest.skips_minor(target) {
        return None;
    }
    let next = oldest.next();
    let known_step = match product {
        Product::Talos => releases::of(next).map(|release| release.last_patch),
        Product::Kubernetes => None,
    };
    let newest = machines
        .iter()
        .filter_map(|machine| machine.version(product))
        .chain(known_step)
        .filter(|version| Minor::of(version) == Some(next) && !version.contains('-'))
        .max_by_key(|version| numbers(version));
    Some(newest.map_or_else(|| format!("{next}.0"), str::to_owned))
}

/// Returns the `offered` versions of Talos that would upgrade at least one machine and downgrade
/// none, newest first. Pre-releases are left out.
pub fn talos_choices(machines: &[Running<'_>], mut offered: Vec<String>) -> Vec<String> {
    offered.retain(|version| {
        let is_release = version
            .chars()
            .all(|character| character.is_ascii_digit() || "v.".contains(character));
        let Some(target) = Minor::of(version).filter(|minor| is_release && minor.is_known_talos())
        else {
            return false;
        };
        let running: Vec<&str> = machines
            .iter()
            .filter(|machine| !machine.has_newer_minor(Product::Talos, version))
            .filter_map(|machine| machine.talos)
            .collect();
        running.iter().any(|current| current != version)
            && !running.iter().any(|current| is_older(version, current))
            && refusals(Product::Talos, machines, target).is_empty()
    });
    offered.sort_by_key(|version| std::cmp::Reverse(numbers(version)));
    offered
}

/// A minor release of Kubernetes, as a candidate for an upgrade.
#[derive(Debug, PartialEq, Eq)]
pub struct Release {
    /// The minor release, such as v1.36.
    pub minor: Minor,
    /// The reasons why the cluster cannot be upgraded to this release. Empty if it can.
    pub refusals: Vec<String>,
}

/// Returns the only two candidates for an upgrade of Kubernetes [no-skipped-minors]: the minor
/// release after that of the oldest kubelet, and that kubelet's own. Machines with an upgrade hold
/// are ignored.
pub fn kubernetes_releases<'a>(
    machines: impl IntoIterator<Item = &'a TalosMachine>,
) -> Option<[Release; 2]> {
    let running: Vec<_> = machines
        .into_iter()
        .filter(|machine| !machine.has_upgrade_hold())
        .filter_map(Running::joined)
        .collect();
    let oldest = oldest_minor(Product::Kubernetes, &running)?;
    Some([oldest.next(), oldest].map(|minor| Release {
        minor,
        refusals: refusals(Product::Kubernetes, &running, minor),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_support_for_talos_1_15_is_a_preview() {
        assert_eq!(preview_warning("v1.14.3"), None);
        assert_eq!(
            preview_warning("v1.15.1").as_deref(),
            Some("Ichor's support for Talos v1.15 is a preview")
        );
    }

    #[test]
    fn the_next_kubernetes_must_fit_the_talos_of_every_machine() {
        for (talos, kubernetes, want) in [
            ("v1.14.3", "v1.36.1", "v1.37 v1.36"),
            ("v1.14.3", "v1.35.1", "v1.36 v1.35"),
            ("v1.13.9", "v1.36.1", "v1.36"),
        ] {
            let machines = [("v1.14.3", "v1.36.1"), (talos, kubernetes)].map(|(talos, kubernetes)| {
                let status = serde_json::json!({"nodeName": "a", "talosVersion": talos, "kubernetesVersion": kubernetes});
                let machine = serde_json::json!({"metadata": {}, "spec": {"identity": {"uuid": "a"}, "approval": "Approved"}, "status": status});
                serde_json::from_value(machine).expect("a machine")
            });
            let all = kubernetes_releases(&machines).into_iter().flatten();
            let fitting: Vec<_> = all
                .filter(|release| release.refusals.is_empty())
                .map(|release| release.minor.to_string())
                .collect();
            assert_eq!(fitting.join(" "), want, "{talos} {kubernetes}");
        }
    }

    /// The minor releases of Talos and Kubernetes of each machine.
    type Mixture = Vec<[u32; 2]>;

    /// Makes the first admitted upgrade towards `spec`. Returns false if there is none.
    fn advance(mixture: &mut Mixture, spec: [u32; 2]) -> bool {
        let texts: Vec<_> = mixture
            .iter()
            .map(|minors| minors.map(|minor| format!("v1.{minor}.1")))
            .collect();
        let machines: Vec<_> = texts
            .iter()
            .map(|[talos, kubernetes]| Running {
                talos: Some(talos),
                kubernetes: Some(kubernetes),
            })
            .collect();
        for (at, product) in [Product::Talos, Product::Kubernetes]
            .into_iter()
            .enumerate()
        {
            let wanted = format!("v1.{}.1", spec[at]);
            let version = next_step(product, &machines, &wanted).unwrap_or(wanted);
            let target = Minor::of(&version).expect("a version");
            let number = Minor::new(1, 0).behind(target);
            let is_needed = mixture.iter().any(|minors| minors[at] < number);
            if is_needed && refusals(product, &machines, target).is_empty() {
                for machine in mixture.iter_mut().filter(|minors| minors[at] < number) {
                    assert_eq!(machine[at] + 1, number, "a minor release is skipped");
                    machine[at] = number;
                }
                return true;
            }
        }
        false
    }

    /// A machine that was on hold runs a Kubernetes that its Talos supports. A machine that joins
    /// late runs the Kubernetes of the cluster.
    #[test]
    fn admitted_upgrades_lead_from_every_mixture_to_the_spec() {
        let pairs = (9..=14)
            .flat_map(|talos| (talos + 18..=talos + 23).map(move |kubernetes| [talos, kubernetes]));
        let pairs: Vec<[u32; 2]> = pairs.collect();
        for &spec in &pairs {
            let older = pairs
                .iter()
                .filter(|pair| pair[0] <= spec[0] && pair[1] <= spec[1]);
            for &held in older {
                for late in 9..=spec[0] {
                    let start = vec![spec, held, [late, spec[1]]];
                    let mut mixture = start.clone();
                    while advance(&mut mixture, spec) {}
                    assert_eq!(mixture, [spec; 3], "from {start:?}");
                }
            }
        }
    }

    #[test]
    fn only_releases_that_fit_are_offered() {
        let offered = "v1.11.6 v1.12.8 v1.12.11 v1.13.8 v1.13.9 v1.13.10 v1.14.0-rc.1 v1.14.3 v1.15.0 v1.16.0";
        for (talos, kubernetes, want) in [
            (vec!["v1.13.9"], "v1.35.0", "v1.14.3 v1.13.10"),
            (vec!["v1.13.9"], "v1.31.0", "v1.13.10"),
            (vec!["v1.14.3"], "v1.35.0", "v1.15.0"),
            (vec!["v1.15.0"], "v1.35.0", ""),
            (vec!["v1.14.3", "v1.11.6"], "v1.33.0", "v1.12.11 v1.12.8"),
        ] {
            let running = |talos| Running {
                talos: Some(talos),
                kubernetes: Some(kubernetes),
            };
            let machines: Vec<_> = talos.iter().copied().map(running).collect();
            let offered = offered.split(' ').map(str::to_owned).collect();
            assert_eq!(
                talos_choices(&machines, offered).join(" "),
                want,
                "{talos:?}"
            );
        }
    }
}
