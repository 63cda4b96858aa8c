//! The flags and the help text of `ichor cluster create`.

use crate::cli::connect::KubeArgs;
use crate::cli::dry_run::DryRun;
use crate::cli::output::OutputFormat;
use crate::runtime::{file, names};
use ichor_core::common::version::Feature;
use ichor_crds::{
    AccessMode, Cidr, CiliumSettings, CniProvider, CniSettings, Discovery, LocalReference, Network,
    NodeAddress, TalosCluster, TalosClusterSpec,
};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use std::path::PathBuf;

/// The description of the command in its help text.
pub const LONG_ABOUT: &str = "\
Create a cluster with its secrets.

This command creates the keys and tokens of a new cluster, like \"talosctl gen secrets\", and stores them in a
Secret. Then it creates the TalosCluster, whose machines Ichor configures after their approval.

For an existing cluster, pass its secrets with --bundle. Ichor then only monitors its machines. To let Ichor
manage them, use ichor adopt.

You need the role ichor-admin. If the TalosCluster is refused, the Secret is deleted. If a cluster with
this name exists, nothing is changed.

No secret is printed. With -o, the output contains only the TalosCluster.";

/// Arguments of `ichor cluster create`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  # A new cluster whose control planes share a virtual IP address
  ichor cluster create prod --endpoint https://10.5.1.10:6443 --discovery-cidrs 10.5.1.0/24

  # The existing cluster in which Ichor runs, with its secrets from talosctl gen secrets
  ichor cluster create prod --endpoint https://10.5.0.10:6443 --bundle secrets.yaml --kubernetes-access self

  # Only print the TalosCluster
  ichor cluster create prod --endpoint https://10.5.0.10:6443 --dry-run=client -o yaml

Exit codes: 0 created, 1 refused or failed, or the cluster exists, 2 wrong usage.
129, 130, 143: stopped by a signal (HUP, Ctrl-C, TERM); the output lists anything left behind, and how to delete it.")]
pub struct CreateArgs {
    /// Name of the cluster.
    #[arg(value_name = "NAME", value_parser = names::object)]
    pub name: String,
    /// URL of the cluster's Kubernetes API, with the name of a load balancer or a virtual IP address. In a new cluster, a virtual IP address
    /// requires a TalosConfigPatch (see docs/guides/create-cluster.md).
    #[arg(long, value_name = "URL")]
    endpoint: String,
    /// Use this secrets bundle instead of a new one: a file from "talosctl gen secrets", or "-" for standard input.
    #[arg(long, value_name = "FILE", conflicts_with = "with_pqc")]
    pub bundle: Option<PathBuf>,
    /// Bootstrap a new, empty etcd, although --bundle gives existing secrets. Never use this for a running cluster.
    #[arg(long)]
    bootstrap: bool,
    #[command(flatten)]
    pub settings: SettingsArgs,
    /// Addresses where Ichor looks for new machines.
    #[arg(long, value_name = "ADDRESS,...", value_delimiter = ',')]
    discovery_addresses: Vec<NodeAddress>,
    /// Networks where Ichor looks for new machines.
    #[arg(long, value_name = "CIDR,...", value_delimiter = ',')]
    discovery_cidrs: Vec<Cidr>,
    /// "self" if Ichor runs in this cluster; otherwise "bundle", which connects to the endpoint with a certificate from the secrets bundle.
    #[arg(
        long,
        value_enum,
        value_name = "self|bundle",
        hide_possible_values = true,
        default_value_t = Access::Bundle
    )]
    kubernetes_access: Access,
    /// "client" sends nothing, "server" lets the API server validate the objects without storing them. With "server", expect a warning that the Secret does not exist.
    #[arg(long, value_enum, value_name = "none|client|server", hide_possible_values = true, default_value_t = DryRun::None,
          num_args = 0..=1, require_equals = true, default_missing_value = "client")]
    pub dry_run: DryRun,
    /// Print the TalosCluster in this format.
    #[arg(
        short,
        long,
        value_name = "json|yaml|name",
        hide_possible_values = true
    )]
    pub output: Option<OutputFormat>,
    /// Flags of the connection.
    #[command(flatten)]
    pub kube: KubeArgs,
}

/// The settings of a new cluster, which `ichor init` has as well.
#[derive(Clone, Debug, clap::Args)]
pub struct SettingsArgs {
    /// Expected Talos version. Without an installer image, a machine installs the version it booted [default: v1.14.0, or v1.15.0 with an ML-DSA CA; ichor init takes a later release that all machines have booted].
    #[arg(long, value_name = "VERSION")]
    talos_version: Option<String>,
    /// Give the CA of the Talos API a post-quantum ML-DSA key. Machines and talosctl then need Talos 1.15.
    #[arg(long)]
    pub with_pqc: bool,
    /// Kubernetes version of the cluster.
    #[arg(long, value_name = "VERSION", default_value = "v1.37.0")]
    kubernetes_version: String,
    /// Installer image for new machines and upgrades.
    #[arg(long, value_name = "IMAGE")]
    install_image: Option<String>,
    /// Additional names and addresses in the certificate of the Kubernetes API.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    cert_sans: Vec<String>,
    /// Pod networks. They cannot change once the cluster has machines [default: 10.244.0.0/16, as in Talos].
    #[arg(long, value_name = "CIDR,...", value_delimiter = ',')]
    pod_cidrs: Vec<Cidr>,
    /// Service networks. They cannot change once the cluster has machines [default: 10.96.0.0/12, as in Talos].
    #[arg(long, value_name = "CIDR,...", value_delimiter = ',')]
    service_cidrs: Vec<Cidr>,
    /// DNS domain of the cluster [default: cluster.local, as in Talos].
    #[arg(long, value_name = "DOMAIN")]
    dns_domain: Option<String>,
    /// Let workloads run on control planes.
    #[arg(long)]
    allow_scheduling_on_control_planes: bool,
    /// Give etcd a partition of this size, such as 10GiB, so that a restore keeps the data of Pods. Needs Talos v1.14.
    #[arg(long, value_name = "SIZE")]
    etcd_partition: Option<String>,
    /// The pod network [default: flannel, as in Talos; cilium if you pass a --cilium-* flag].
    #[arg(long, value_name = "flannel|cilium|none", value_parser = ["flannel", "cilium", "none"], hide_possible_values = true)]
    cni: Option<String>,
    /// Version of Cilium [default: v1.20.0].
    #[arg(long, value_name = "VERSION", value_parser = crate::actions::view::plan::parse_version)]
    cilium_version: Option<String>,
    /// File with values for Cilium's chart, in addition to the values that Ichor sets for Talos.
    #[arg(long, value_name = "FILE", value_parser = values)]
    cilium_values: Option<String>,
    /// URL of a Helm repository with Cilium's chart, or the chart's oci:// reference [default: Cilium's repository].
    #[arg(long, value_name = "URL")]
    cilium_chart: Option<String>,
    /// Image with Helm 4 for the Job that installs Cilium.
    #[arg(long, value_name = "IMAGE")]
    cilium_helm_image: Option<String>,
}

fn values(path: &str) -> Result<String, String> {
    let text = file::input(path.as_ref(), "values").map_err(|it| format!("{it:#}"))?;
    if text.chars().count() > 65_536 {
        return Err("it has more than 65536 characters; keep only the values that differ from those of the chart".to_owned());
    }
    if let Some(found) = ichor_core::config::credential::Credential::first_in(&text) {
        return Err(format!(
            "it has {found}, which everyone who can read the TalosCluster would see; put it into a Secret, and refer to that Secret in the values"
        ));
    }
    let settings = CiliumSettings {
        values: Some(text.clone()),
        ..CiliumSettings::default()
    };
    match ichor_core::cilium::values_error(&settings, &CiliumSettings::default()) {
        Some(why) => Err(format!("it {why}")),
        None => Ok(text),
    }
}

/// The value of `--kubernetes-access`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Access {
    #[value(name = "self")]
    OwnCluster,
    Bundle,
}

impl From<Access> for AccessMode {
    fn from(access: Access) -> Self {
        match access {
            Access::OwnCluster => Self::OwnCluster,
            Access::Bundle => Self::Bundle,
        }
    }
}

impl CreateArgs {
    /// Whether Ichor creates the cluster from scratch.
    pub(crate) fn is_new(&self) -> bool {
        self.bootstrap || self.bundle.is_none()
    }

    /// Builds the TalosCluster that uses this Secret. An ML-DSA CA in its bundle counts as `--with-pqc`.
    pub fn cluster(&self, secret: &Secret, is_post_quantum: bool) -> anyhow::Result<TalosCluster> {
        let settings = SettingsArgs {
            with_pqc: is_post_quantum,
            ..self.settings.clone()
        };
        settings.check()?;
        let discovery = Discovery {
            addresses: texts(&self.discovery_addresses),
            cidrs: texts(&self.discovery_cidrs),
            interval: None,
        };
        let spec = TalosClusterSpec {
            discovery: (discovery != Discovery::default()).then_some(discovery),
            bootstrap: self.is_new(),
            kubernetes_access: self.kubernetes_access.into(),
            ..settings.spec(self.endpoint.clone(), secret.name_any())
        };
        let mut cluster = TalosCluster::new(&self.name, spec);
        cluster.metadata.namespace = secret.namespace();
        Ok(cluster)
    }
}

impl SettingsArgs {
    /// Refuses flags that contradict each other.
    pub fn check(&self) -> anyhow::Result<()> {
        let is_mixed = self
            .cni()
            .is_some_and(|it| it.cilium.is_some() && it.provider != Some(CniProvider::Cilium));
        anyhow::ensure!(
            !is_mixed,
            "the flags for Cilium need --cni cilium; remove them, or change --cni"
        );
        let feature = Feature::PostQuantumCa;
        anyhow::ensure!(
            !self.with_pqc || feature.is_in(&self.talos_version()),
            "an ML-DSA CA, from --with-pqc or --bundle, needs Talos {} or later; change --talos-version",
            feature.since()
        );
        Ok(())
    }

    fn cni(&self) -> Option<CniSettings> {
        let mut cilium = CiliumSettings {
            version: self.cilium_version.clone(),
            values: self.cilium_values.clone().filter(|it| !it.is_empty()),
            chart: self.cilium_chart.clone(),
            helm_image: self.cilium_helm_image.clone(),
        };
        let has_settings = cilium != CiliumSettings::default() || self.cilium_values.is_some();
        let provider = match self.cni.as_deref().or(has_settings.then_some("cilium"))? {
            "flannel" => CniProvider::Flannel,
            "cilium" => CniProvider::Cilium,
            _ => CniProvider::None,
        };
        cilium.version.get_or_insert_with(|| "v1.20.0".to_owned());
        Some(CniSettings {
            provider: Some(provider),
            handover: None,
            cilium: (has_settings || provider == CniProvider::Cilium).then_some(cilium),
        })
    }

    /// Returns the version of Talos, with its `v`.
    pub fn talos_version(&self) -> String {
        let default = if self.with_pqc { "v1.15.0" } else { "v1.14.0" };
        version(self.talos_version.as_deref().unwrap_or(default))
    }

    /// Whether the user has named a version of Talos.
    pub fn has_talos_version(&self) -> bool {
        self.talos_version.is_some()
    }

    /// Builds the spec of a new cluster whose bundle is in the named Secret.
    pub fn spec(&self, endpoint: String, secret: String) -> TalosClusterSpec {
        let network = Network {
            pod_cidrs: texts(&self.pod_cidrs),
            service_cidrs: texts(&self.service_cidrs),
            dns_domain: self.dns_domain.clone(),
        };
        TalosClusterSpec {
            endpoint,
            talos_version: self.talos_version(),
            version_contract: None,
            contract_patches: None,
            maintenance_windows: Vec::new(),
            health_checks: Vec::new(),
            kubernetes_version: version(&self.kubernetes_version),
            secrets_bundle_ref: LocalReference::new(secret),
            install_image: self.install_image.clone(),
            schematic: None,
            image_factory: None,
            cert_sans: self.cert_sans.clone(),
            network: (network != Network::default()).then_some(network),
            allow_scheduling_on_control_planes: self
                .allow_scheduling_on_control_planes
                .then_some(true),
            control_plane: self.etcd_partition.clone().map(|size| {
                ichor_crds::ControlPlaneSettings {
                    max: None,
                    etcd_partition_size: Some(size),
                }
            }),
            wait_for_storage: None,
            external_storage_drivers: Vec::new(),
            drift_policy: None,
            reboot_policy: None,
            upgrade_policy: None,
            defragment_policy: None,
            power_cut: None,
            drain: Some(ichor_crds::DrainSettings::of_new_cluster()),
            paused: None,
            accept: Vec::new(),
            discovery: None,
            cni: self.cni(),
            bootstrap: true,
            manage: false,
            kubernetes_access: AccessMode::Bundle,
        }
    }
}

/// Adds the "v" that talosctl does not require.
fn version(typed: &str) -> String {
    let number = typed.trim().trim_start_matches(['v', 'V']);
    if number.starts_with(|first: char| first.is_ascii_digit()) {
        return format!("v{number}");
    }
    typed.to_owned()
}

fn texts(values: &[impl ToString]) -> Vec<String> {
    values.iter().map(ToString::to_string).collect()
}

#[cfg(test)]
mod tests {
    use crate::actions::api::bundle::bundle_secret;
    use crate::cli::{Cli, ClusterCommand, Command};
    use clap::Parser as _;
    use clap::error::ErrorKind;
    use serde_json::{Value, json};

    fn spec(flags: &str) -> Result<Value, ErrorKind> {
        let words = ["ichor", "cluster", "create"].into_iter();
        let cli = Cli::try_parse_from(words.chain(flags.split(' '))).map_err(|error| error.kind());
        let Command::Cluster(command) = cli?.command else {
            panic!("{flags}");
        };
        let ClusterCommand::Create(args) = *command else {
            panic!("{flags}");
        };
        let mut secret = bundle_secret("prod", "ichor-system", "");
        secret.metadata.name = Some("prod-bundle".to_owned());
        let cluster = args.cluster(&secret, false).expect("a cluster");
        assert_eq!(cluster.metadata.namespace.as_deref(), Some("ichor-system"));
        Ok(serde_json::to_value(cluster.spec).expect("JSON"))
    }

    #[test]
    fn flags_are_converted_to_a_spec() {
        let minimal = json!({
            "endpoint": "https://10.5.0.10:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.37.0",
            "secretsBundleRef": {"name": "prod-bundle"}, "kubernetesAccess": "bundle", "bootstrap": true,
            "drain": {"deleteEmptyDirData": true},
        });
        let own = "prod --endpoint https://10.5.0.10:6443";
        assert_eq!(spec(own), Ok(minimal));
        let all = json!({
            "endpoint": "https://10.5.0.10:6443", "talosVersion": "v1.13.5", "kubernetesVersion": "v1.36.1",
            "secretsBundleRef": {"name": "prod-bundle"}, "kubernetesAccess": "self", "drain": {"deleteEmptyDirData": true},
            "installImage": "registry.internal/installer", "certSANs": ["api.example", "10.5.0.9"],
            "network": {"podCIDRs": ["10.1.0.0/16", "fd00:1::/56"], "serviceCIDRs": ["10.2.0.0/16"], "dnsDomain": "prod.local"},
            "allowSchedulingOnControlPlanes": true, "bootstrap": true,
            "discovery": {"addresses": ["10.5.0.31", "fc00:22::2"], "cidrs": ["10.5.1.0/24"]},
        });
        let flags = "--talos-version v1.13.5 --kubernetes-version v1.36.1 --kubernetes-access self \
            --install-image registry.internal/installer --cert-sans api.example,10.5.0.9 \
            --pod-cidrs 10.1.0.0/16,fd00:1::/56 --service-cidrs 10.2.0.0/16 --dns-domain prod.local \
            --allow-scheduling-on-control-planes --discovery-addresses 10.5.0.31,FC00:22::2 --discovery-cidrs 10.5.1.0/24";
        assert_eq!(spec(&format!("{own} {flags}")), Ok(all));
    }

    #[test]
    fn a_cluster_with_existing_secrets_is_new_only_on_request() {
        let with = |flags: &str| {
            let spec = spec(&format!("prod --endpoint https://10.5.0.10:6443 {flags}"));
            spec.map(|spec| spec["bootstrap"] == true)
        };
        assert_eq!(with("--bundle secrets.yaml"), Ok(false));
        assert_eq!(with("--bundle secrets.yaml --bootstrap"), Ok(true));
    }

    #[test]
    fn a_version_gets_its_v() {
        for (typed, want) in [
            ("1.14.0", "v1.14.0"),
            ("1.37.0-rc.1", "v1.37.0-rc.1"),
            ("V1.13.5", "v1.13.5"),
            ("latest", "latest"),
        ] {
            let flags = format!("--talos-version {typed} --kubernetes-version {typed}");
            let spec = spec(&format!("prod --endpoint https://a {flags}")).expect(typed);
            assert_eq!(
                [&spec["talosVersion"], &spec["kubernetesVersion"]],
                [want; 2]
            );
        }
    }

    #[test]
    fn wrong_usage_is_rejected() {
        for (flags, want) in [
            ("prod", ErrorKind::MissingRequiredArgument),
            ("Prod --endpoint https://a", ErrorKind::ValueValidation),
            (
                "prod --endpoint https://a --pod-cidrs 10.1.0.1/16",
                ErrorKind::ValueValidation,
            ),
            (
                "prod --endpoint https://a --discovery-addresses cp-1",
                ErrorKind::ValueValidation,
            ),
            (
                "prod --endpoint https://a --kubernetes-access other",
                ErrorKind::InvalidValue,
            ),
            ("prod --endpoint https://a -o wide", ErrorKind::InvalidValue),
        ] {
            assert_eq!(spec(flags), Err(want), "{flags}");
        }
    }
}
