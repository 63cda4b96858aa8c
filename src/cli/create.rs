//! `kubectl create machinereclaim ADDRESS --cluster NAME`. It only creates the request, and has the same output as `kubectl create`.

use super::connect::KubeArgs;
use super::dry_run::DryRun;
use super::errors;
use super::interrupt::Interrupts;
use super::objects::remark;
use super::outcome::Outcome;
use super::output::{self, OutputFormat, resource_name};
use crate::actions::api::creation::Caller as _;
use crate::actions::api::error::ActionError;
use crate::actions::api::object;
use crate::actions::config::validate::check_object;
use crate::actions::machine::reclaim::ReclaimRequest;
use crate::runtime::names;
use anyhow::Context as _;
use clap::Parser;
use ichor_crds::{MachineReclaim, NodeAddress};
use std::io::Write as _;
use std::process::ExitCode;

/// Ask Ichor to wipe a machine, so that it comes back in maintenance mode.
///
/// This command only creates the request. Ichor then dials the machine, and the status of the request shows its
/// identity and what a wipe would destroy. Ichor wipes the machine when you have written its UUID to
/// spec.confirmUUID. "ichor machine reclaim" does all of this. Requires the verb "reclaim" on
/// machinereclaims.ichor.maesh.dev, which the role ichor-operator has.
#[derive(Debug, Parser)]
#[command(
    name = "kubectl-create-machinereclaim",
    bin_name = "kubectl create machinereclaim",
    version,
    after_long_help = "Examples:
  # An orphan of the managed cluster prod, dialled with the cluster's own credentials
  kubectl create machinereclaim 10.5.0.7 --cluster prod
  kubectl get machinereclaims -n ichor-system
  kubectl patch machinereclaim NAME -n ichor-system --type merge -p '{\"spec\":{\"confirmUUID\":\"UUID\"}}'

  # A machine of another cluster, dialled with the talosconfig in a Secret
  kubectl create machinereclaim 10.5.0.7 --credential-secret lab-talosconfig

  # Check whether the request would be admitted, without creating it
  kubectl create machinereclaim 10.5.0.7 --cluster prod --dry-run=server

kubectl takes no flag before a plugin's name: write -n, --context, --as and all others after it.

Exit codes: 0 created, 1 refused or failed, 2 wrong usage.
129, 130, 143: stopped by a signal (HUP, Ctrl-C, TERM) before the API server responded."
)]
pub struct CreateCli {
    /// IP address of the machine.
    #[arg(value_name = "ADDRESS")]
    address: NodeAddress,
    /// TalosCluster whose configuration the machine has; its credentials are used unless --credential-secret is given.
    #[arg(
        long,
        value_name = "NAME",
        value_parser = names::object,
        required_unless_present = "credential_secret"
    )]
    cluster: Option<String>,
    /// Secret of type ichor.maesh.dev/talosconfig with the talosconfig to dial the machine; you must be allowed to get it.
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    credential_secret: Option<String>,
    /// Wipe even if etcd loses its quorum or its last control plane; requires the name of the cluster in spec.confirmClusterName.
    #[arg(long)]
    force: bool,
    /// Wipe a control plane that cannot leave etcd first, because its cluster does not respond.
    #[arg(long)]
    force_ungraceful: bool,
    /// Name of the request [default: reclaim- and five characters that the API server chooses].
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    name: Option<String>,
    /// "client" prints the object without sending it, "server" lets the API server validate it without storing it.
    #[arg(long, value_enum, value_name = "none|client|server", hide_possible_values = true, default_value_t = DryRun::None,
          num_args = 0..=1, require_equals = true, default_missing_value = "client")]
    dry_run: DryRun,
    /// Print the object in this format.
    #[arg(
        short,
        long,
        value_name = "json|yaml|name",
        hide_possible_values = true
    )]
    output: Option<OutputFormat>,
    #[command(flatten)]
    kube: KubeArgs,
}

/// Creates the request.
pub fn main(args: &CreateCli) -> ExitCode {
    match create(args) {
        Ok(outcome) => super::exit_code(Ok(outcome)),
        Err(error) => {
            errors::print_with_paths(&error);
            ExitCode::FAILURE
        }
    }
}

fn create(args: &CreateCli) -> anyhow::Result<Outcome> {
    let wanted = args.request();
    if args.dry_run == DryRun::Client {
        super::block_on(check_object(&wanted))?;
        return report(args, &wanted);
    }
    super::block_on(async {
        let (client, namespace) = (args.kube.client().await?, args.kube.namespace());
        let mut interrupts = Interrupts::new()?;
        let sent = object::create(&client, &wanted, args.dry_run == DryRun::Server);
        let answer = interrupts.await_response(sent).await;
        let (Err(ActionError::Unanswered), Some(stop)) = (&answer, interrupts.stop()) else {
            return report(args, &answer?);
        };
        remark(&format!(
            "{}; it is not known whether the request was created. To check: kubectl get machinereclaims -n {namespace}",
            stop.word()
        ));
        Ok(Outcome::Stopped(stop))
    })
}

fn report(args: &CreateCli, created: &MachineReclaim) -> anyhow::Result<Outcome> {
    if let Some(format) = args.output {
        output::print(created, format)?;
    } else {
        let name = resource_name(created);
        writeln!(std::io::stdout(), "{name} created{}", args.dry_run.suffix())
            .with_context(|| format!("{name} was created, but the output could not be written"))?;
    }
    Ok(Outcome::Done)
}

impl CreateCli {
    fn request(&self) -> MachineReclaim {
        ReclaimRequest {
            address: self.address,
            cluster: self.cluster.clone(),
            credential_secret: self.credential_secret.clone(),
            force: self.force,
            force_ungraceful: self.force_ungraceful,
            name: self.name.clone(),
        }
        .build(self.kube.namespace())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::error::ErrorKind;
    use serde_json::json;

    fn parse(line: &str) -> Result<CreateCli, clap::Error> {
        let words = std::iter::once("kubectl-create-machinereclaim").chain(line.split(' '));
        CreateCli::try_parse_from(words)
    }

    #[test]
    fn flags_are_converted_to_a_request() {
        for (line, want) in [
            (
                "10.5.0.7 --cluster prod",
                json!({"address": "10.5.0.7", "clusterRef": {"name": "prod"}, "clusterCredentials": true}),
            ),
            (
                "FC00:22::2 --credential-secret lab",
                json!({"address": "fc00:22::2", "credentialSecretRef": {"name": "lab"}}),
            ),
            (
                "10.5.0.7 --cluster prod --force --force-ungraceful -n other",
                json!({"address": "10.5.0.7", "clusterRef": {"name": "prod"}, "clusterCredentials": true,
                       "force": true, "forceUngraceful": true}),
            ),
        ] {
            let request = parse(line).expect(line).request();
            assert_eq!(
                serde_json::to_value(request.spec).expect("JSON"),
                want,
                "{line}"
            );
        }
    }

    #[test]
    fn wrong_usage_is_rejected() {
        for (line, kind) in [
            ("10.5.0.7", ErrorKind::MissingRequiredArgument),
            ("worker-7 --cluster prod", ErrorKind::ValueValidation),
            ("10.5.0.7:50000 --cluster prod", ErrorKind::ValueValidation),
            (
                "10.5.0.7 --cluster prod --as-group g",
                ErrorKind::MissingRequiredArgument,
            ),
            (
                "10.5.0.7 --cluster prod --dry-run=maybe",
                ErrorKind::InvalidValue,
            ),
            ("10.5.0.7 --cluster prod -o wide", ErrorKind::InvalidValue),
        ] {
            let error = parse(line).expect_err(line);
            assert_eq!((error.kind(), error.exit_code()), (kind, 2), "{line}");
        }
    }

    #[test]
    fn dry_run_has_the_same_values_as_in_kubectl() {
        for (line, want) in [
            ("10.5.0.7 --cluster prod", DryRun::None),
            ("10.5.0.7 --cluster prod --dry-run=none", DryRun::None),
            ("10.5.0.7 --cluster prod --dry-run=server", DryRun::Server),
            ("10.5.0.7 --cluster prod --dry-run=client", DryRun::Client),
            ("10.5.0.7 --cluster prod --dry-run", DryRun::Client),
        ] {
            assert_eq!(parse(line).expect(line).dry_run, want, "{line}");
        }
    }
}
