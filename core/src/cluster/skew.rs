//! Which upgrades the machines of a cluster can take [no-skipped-minors].
//!
//! An upgrade leaves machines alone that run a newer minor release than its target. So a cluster whose machines differ can always go on: with the
//! next minor release of its oldest machines.

use crate::common::version::{Minor, is_older, numbers};
use ichor_crds::TalosMachine;
use ichor_machineconfig::without_variant;

/// The newest known patch release of each Talos that a machine may pass on its way to a newer one.
const TALOS_STEPS: [&str; 4] = ["v1.10.9", "v1.11.6", "v1.12.11", "v1.13.9"];

/// The versions that a machine runs, as far as they are known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Running<'a> {
    /// The version of Talos.
    pub talos: Option<&'a str>,
    /// The version of its kubelet.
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
    /// Reads the status of a machine.
    pub fn of(machine: &'a TalosMachine) -> Self {
        let status = machine.status.as_ref();
        let kubernetes = status.and_then(|it| it.kubernetes_version.as_deref());
        Self {
            talos: status.and_then(|it| it.talos_version.as_deref()),
            kubernetes: kubernetes.map(without_variant),
        }
    }

    /// Does the same for a machine that has joined its cluster. Any other reports the version that it has booted.
    pub fn joined(machine: &'a TalosMachine) -> Option<Self> {
        let status = machine.status.as_ref()?;
        let has_joined =
            status.node_name.is_some() && status.stage.as_deref() != Some("maintenance");
        (has_joined && status.talos_version.is_some()).then(|| Self::of(machine))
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

    /// Whether an upgrade to this version leaves the machine alone.
    pub fn is_beyond(&self, product: Product, version: &str) -> bool {
        let both = self.minor(product).zip(Minor::of(version));
        both.is_some_and(|(own, target)| own > target)
    }
}

impl Product {
    /// Returns its name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Talos => "Talos",
            Self::Kubernetes => "Kubernetes",
        }
    }
}

/// Says why these machines cannot be upgraded to a release; empty if they can.
pub fn refusals(product: Product, machines: &[Running<'_>], target: Minor) -> Vec<String> {
    let name = product.name();
    let oldest = machines.iter().filter_map(|it| it.minor(product)).min();
    let step = oldest.and_then(|oldest| {
        if target < oldest {
            return Some(downgrade(name, oldest));
        }
        oldest.skips_minor(target).then(|| skip(name, oldest))
    });
    let mut upgraded = machines
        .iter()
        .filter(|it| it.minor(product) <= Some(target));
    let support = upgraded.find_map(|machine| match product {
        Product::Talos => unsupported_by(target, machine),
        Product::Kubernetes => unsupported_on(target, machine),
    });
    step.into_iter().chain(support).collect()
}

/// Says that a version is older than the minor release that runs.
pub fn downgrade(name: &str, runs: Minor) -> String {
    let rule = if name == Product::Talos.name() {
        "a downgrade goes back one minor release at most, and needs ichor upgrade talos --downgrade"
    } else {
        "a downgrade to an earlier minor release is not supported"
    };
    format!("is older than the running {name} {runs}: {rule}")
}

/// Says that a version is too far ahead of the minor release that runs.
pub fn skip(name: &str, runs: Minor) -> String {
    let next = runs.next();
    let known = TALOS_STEPS
        .into_iter()
        .find(|step| name == Product::Talos.name() && Minor::of(step) == Some(next));
    let version = known.map_or_else(|| format!("{next}.0"), str::to_owned);
    format!(
        "skips a minor release after the running {name} {runs}: upgrade one minor release at a time, first to {version} or a later patch release"
    )
}

/// A machine that has joined with an old Talos may have a kubelet that is too new for it. Each upgrade of Talos makes that better.
fn unsupported_by(talos: Minor, machine: &Running<'_>) -> Option<String> {
    let kubernetes = machine.minor(Product::Kubernetes)?;
    let (oldest, newest) = talos.kubernetes();
    (kubernetes < oldest).then(|| {
        format!(
            "Talos {talos} supports Kubernetes {oldest} to {newest}, but the cluster runs {kubernetes}: upgrade Kubernetes first"
        )
    })
}

fn unsupported_on(kubernetes: Minor, machine: &Running<'_>) -> Option<String> {
    let talos = machine
        .minor(Product::Talos)
        .filter(|it| !it.runs(kubernetes))?;
    let (oldest, newest) = talos.kubernetes();
    let first = if kubernetes > newest {
        "upgrade Talos first"
    } else {
        "choose a newer Kubernetes"
    };
    Some(format!(
        "the cluster runs Talos {talos}, which supports Kubernetes {oldest} to {newest}: {first}"
    ))
}

/// Returns the version to which the oldest machines go first, if `target` would skip a minor release for them. No machine runs a newer patch
/// release of it.
pub fn next_step(product: Product, machines: &[Running<'_>], target: &str) -> Option<String> {
    let oldest = machines.iter().filter_map(|it| it.minor(product)).min()?;
    let target = Minor::of(target)?;
    if target < oldest || !oldest.skips_minor(target) {
        return None;
    }
    let running = machines.iter().filter_map(|it| it.version(product));
    let known = TALOS_STEPS
        .into_iter()
        .filter(|_| product == Product::Talos);
    let releases = running.chain(known);
    let releases = releases.filter(|it| Minor::of(it) == Some(oldest.next()) && !it.contains('-'));
    let newest = releases.max_by_key(|it| numbers(it));
    Some(newest.map_or_else(|| format!("{}.0", oldest.next()), str::to_owned))
}

/// Returns those of the `offered` versions of Talos that upgrade one of these machines and downgrade none, the newest first. Previews are left out.
pub fn talos_choices(machines: &[Running<'_>], mut offered: Vec<String>) -> Vec<String> {
    offered.retain(|version| {
        let is_release = version
            .chars()
            .all(|it| it.is_ascii_digit() || "v.".contains(it));
        let Some(target) = Minor::of(version).filter(|it| is_release && it.is_known_talos()) else {
            return false;
        };
        let upgraded = machines
            .iter()
            .filter(|it| !it.is_beyond(Product::Talos, version));
        let running: Vec<&str> = upgraded.filter_map(|it| it.talos).collect();
        running.iter().any(|it| it != version)
            && !running.iter().any(|it| is_older(version, it))
            && refusals(Product::Talos, machines, target).is_empty()
    });
    offered.sort_by_key(|it| std::cmp::Reverse(numbers(it)));
    offered
}

/// A minor release of Kubernetes.
#[derive(Debug, PartialEq, Eq)]
pub struct Release {
    /// Its numbers.
    pub minor: Minor,
    /// Why the cluster cannot be upgraded to it; empty if it fits.
    pub refusals: Vec<String>,
}

/// Returns the next minor release of Kubernetes, and the one that the oldest kubelet runs. No other can fit [no-skipped-minors].
pub fn kubernetes_releases<'a>(
    machines: impl IntoIterator<Item = &'a TalosMachine>,
) -> Option<[Release; 2]> {
    let free = machines
        .into_iter()
        .filter(|machine| !machine.has_upgrade_hold());
    let running: Vec<_> = free.filter_map(Running::joined).collect();
    let oldest = running
        .iter()
        .filter_map(|machine| machine.minor(Product::Kubernetes))
        .min()?;
    Some([oldest.next(), oldest].map(|minor| Release {
        minor,
        refusals: refusals(Product::Kubernetes, &running, minor),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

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
            .map(|it| it.map(|it| format!("v1.{it}.1")))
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
            let is_needed = mixture.iter().any(|it| it[at] < number);
            if is_needed && refusals(product, &machines, target).is_empty() {
                for machine in mixture.iter_mut().filter(|it| it[at] < number) {
                    assert_eq!(machine[at] + 1, number, "a minor release is skipped");
                    machine[at] = number;
                }
                return true;
            }
        }
        false
    }

    /// A machine that was on hold has a Kubernetes that its Talos supports. One that joins late has the Kubernetes of the cluster.
    #[test]
    fn admitted_upgrades_lead_from_every_mixture_to_the_spec() {
        let pairs = (9..=14).flat_map(|talos| (talos + 18..=talos + 23).map(move |it| [talos, it]));
        let pairs: Vec<[u32; 2]> = pairs.collect();
        for &spec in &pairs {
            let older = pairs
                .iter()
                .filter(|it| it[0] <= spec[0] && it[1] <= spec[1]);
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
