//! Rewrites the TalosConfigPatches in the API server in the configuration format of a contract,
//! and raises the cluster's `spec.versionContract` to match.

use super::command_lines::lost_argument_warnings;
use crate::actions::api::cluster::find_cluster;
use crate::actions::api::error::bounded;
use crate::actions::api::object;
use crate::actions::config::store::write_patch;
use crate::actions::config::{read_cluster, read_secrets};
use anyhow::{Context as _, Result};
use ichor_core::migration::{Options, Origin, Report, Subject, plan};
use ichor_crds::{TalosCluster, TalosConfigPatch};
use ichor_talos::Dialer;
use kube::api::Patch;
use kube::{Client, ResourceExt as _};
use serde_json::json;

/// The objects that a migration writes.
pub struct Stored {
    /// Each patch to write, with the stored patch that it replaces. New patches come first.
    patches: Vec<(TalosConfigPatch, Option<TalosConfigPatch>)>,
    /// `None` if the cluster keeps its contract.
    contract_raise: Option<ContractRaise>,
}

/// The change that gives a TalosCluster the new contract.
struct ContractRaise {
    cluster: TalosCluster,
    contract: String,
    /// The value for `spec.contractPatches`.
    patch_count: usize,
}

impl Stored {
    /// Reads the objects of a cluster, and plans the migration. Nothing is written.
    pub async fn plan(
        client: &Client,
        namespace: &str,
        name: &str,
        dialer: &Dialer,
        options: &Options,
        report: &mut Report,
    ) -> Result<Self> {
        let cluster = find_cluster(client, namespace, Some(name)).await?;
        let objects = read_cluster(client, cluster).await?;
        let mut patches_with_texts = objects.patches.clone();
        let unread = read_secrets(client, namespace, &mut patches_with_texts).await?;
        report.notes.extend(unread.iter().map(ToString::to_string));
        let labelled: Vec<_> = patches_with_texts
            .into_iter()
            .map(|patch| (format!("TalosConfigPatch {}", patch.name_any()), patch))
            .collect();
        let subject = Subject {
            name,
            cluster: Some(&objects.cluster),
            machines: &objects.machines,
            patches: &labelled,
            origin: Origin::Stored,
        };
        let plan = plan(&subject, options, report);
        if report.changes_command_line {
            let compared =
                lost_argument_warnings(client, &objects.cluster, &objects.machines, dialer);
            report.warnings.extend(Box::pin(compared).await);
        }
        let added = plan.added.into_iter().map(|mut patch| {
            patch.metadata.namespace = Some(namespace.to_owned());
            (patch, None)
        });
        let changed = plan.changes.into_iter().map(|change| {
            let stored = &objects.patches[change.index];
            let mut patch = stored.clone();
            patch.spec.contract = Some(options.contract.clone());
            if patch.spec.secret_ref.is_none() {
                patch.spec.patch = change.text;
            }
            (patch, Some(stored.clone()))
        });
        Ok(Self {
            patches: added.chain(changed).collect(),
            contract_raise: plan.raises_contract.map(|patch_count| ContractRaise {
                cluster: objects.cluster,
                contract: options.contract.clone(),
                patch_count,
            }),
        })
    }

    /// Tests every object with a dry run, and then writes the objects. Returns their number.
    ///
    /// The cluster is written last, so the machines keep their configuration until all patches are
    /// stored [contract-with-patches].
    pub async fn write(&self, client: &Client) -> Result<usize> {
        let dry_run = true;
        for (patch, stored) in &self.patches {
            let tested = match stored {
                Some(_) => merge_spec(client, patch, json!(patch.spec), dry_run).await,
                None => object::create(client, patch, dry_run)
                    .await
                    .map(drop)
                    .map_err(Into::into),
            };
            tested.with_context(|| {
                format!(
                    "TalosConfigPatch {} would be rejected; nothing was changed",
                    patch.name_any()
                )
            })?;
        }
        let tested = self.raise_contract(client, dry_run).await;
        tested.context("the new contract would be rejected; nothing was changed")?;
        let incomplete =
            "the move is incomplete, and machines keep their configuration; run the command again";
        for (patch, stored) in &self.patches {
            write_patch(client, patch, stored.as_ref())
                .await
                .context(incomplete)?;
        }
        let dry_run = false;
        self.raise_contract(client, dry_run)
            .await
            .context(incomplete)?;
        Ok(self.patches.len() + usize::from(self.contract_raise.is_some()))
    }

    /// Sets the new contract in the TalosCluster, if the plan calls for that.
    async fn raise_contract(&self, client: &Client, dry_run: bool) -> Result<()> {
        let Some(ContractRaise {
            cluster,
            contract,
            patch_count,
        }) = &self.contract_raise
        else {
            return Ok(());
        };
        let spec = json!({"versionContract": contract, "contractPatches": patch_count});
        merge_spec(client, cluster, spec, dry_run).await
    }
}

/// Changes an object's spec with a merge patch. Unlike a replacement, a merge patch does not
/// conflict with a status that the controller has written in the meantime.
async fn merge_spec<K: object::Namespaced>(
    client: &Client,
    target: &K,
    spec: serde_json::Value,
    dry_run: bool,
) -> Result<()> {
    let mut parameters = object::patch_params();
    parameters.dry_run = dry_run;
    let api = object::siblings(client, target);
    let name = target.name_any();
    let change = Patch::Merge(json!({"spec": spec}));
    bounded(
        "changing the object",
        api.patch(&name, &parameters, &change),
    )
    .await?;
    Ok(())
}
