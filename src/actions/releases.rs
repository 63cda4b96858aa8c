//! Says to which releases of Kubernetes a cluster can be upgraded. Ichor has no list of their patch releases.

use super::cluster::approved_machines;
use anyhow::Context as _;
use ichor_core::cluster::skew::{Product, Running, refusals};
use ichor_core::support::version::Minor;
use ichor_crds::TalosCluster;
use kube::Client;

/// A minor release of Kubernetes.
#[derive(Debug, PartialEq, Eq)]
pub struct Release {
    /// Its numbers.
    pub minor: Minor,
    /// Why the cluster cannot be upgraded to it; empty if it fits.
    pub refusals: Vec<String>,
}

/// Returns the next minor release, and the one that the oldest kubelet runs. No other can fit [no-skipped-minors].
pub async fn kubernetes_releases(
    client: &Client,
    cluster: &TalosCluster,
) -> anyhow::Result<[Release; 2]> {
    let machines = approved_machines(client, cluster).await?;
    let free = machines
        .iter()
        .filter(|machine| !machine.has_upgrade_hold());
    let running: Vec<_> = free.filter_map(Running::joined).collect();
    candidates(&running).context("no machine of the cluster reports a version of Kubernetes yet")
}

fn candidates(machines: &[Running<'_>]) -> Option<[Release; 2]> {
    let versions = machines.iter().filter_map(|machine| machine.kubernetes);
    let oldest = versions.filter_map(Minor::of).min()?;
    Some([oldest.next(), oldest].map(|minor| Release {
        minor,
        refusals: refusals(Product::Kubernetes, machines, minor),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_fits_if_it_skips_none_and_talos_supports_it() {
        for (talos, kubelets, want) in [
            ("v1.14.0", vec!["v1.36.1"], "v1.37 v1.36"),
            ("v1.13.9", vec!["v1.36.1"], "v1.36"),
            ("v1.14.0", vec!["v1.36.1", "v1.35.4"], "v1.36 v1.35"),
            ("v1.14.0", vec![], ""),
        ] {
            let running = |kubelet| Running {
                talos: Some(talos),
                kubernetes: Some(kubelet),
            };
            let machines: Vec<_> = kubelets.iter().copied().map(running).collect();
            let all = candidates(&machines).into_iter().flatten();
            let fitting = all.filter(|release| release.refusals.is_empty());
            let fitting: Vec<_> = fitting.map(|release| release.minor.to_string()).collect();
            assert_eq!(fitting.join(" "), want, "{talos} {kubelets:?}");
        }
    }
}
