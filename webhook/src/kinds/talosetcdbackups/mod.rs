//! Admission of talosetcdbackups.

mod recipient;
mod schedule;
mod shape;
#[cfg(test)]
mod tests;

use crate::lookups::{ClusterLookup, Lookups, Secret};
use crate::paths::{Paths, paths};
use crate::request::{AdmissionKind, FieldRule, Rule, WarningRule, warnings};
use crate::review::denial::FailedLookup;
use crate::rules::applied_annotations;
use crate::rules::common::cluster_missing;
use ichor_core::git::source::Replacement;
use ichor_crds::{TalosEtcdBackup, TalosEtcdBackupSpec};
use tokio::try_join;

type Facts = crate::request::Facts<TalosEtcdBackup>;

/// The findings for the rules.
#[derive(Default)]
pub(crate) struct Findings {
    cluster: Option<ClusterLookup>,
    /// The Secret with the credentials of the destination, and its type.
    credentials: Option<Secret<Option<String>>>,
    /// The secrets bundle that the caller may not get; an empty name if the cluster does not exist, and they may not get every Secret.
    forbidden_bundle: Option<String>,
}

impl AdmissionKind for TalosEtcdBackup {
    const KIND: &'static str = "TalosEtcdBackup";
    const PATHS: Paths = paths!("talosetcdbackups");
    const IS_DECLARATION: bool = true;
    const REPLACEMENTS: &'static [Replacement] = &[Replacement {
        added: "encryption",
        replaced: "noEncryption",
    }];
    type Findings = Findings;

    const FIELDS: &'static [FieldRule<Self>] = &[
        shape::references,
        schedule::schedule,
        schedule::time_zone,
        shape::retention,
        shape::destination,
        shape::encryption,
        recipient::recipients,
        applied_annotations::of_backup,
    ];
    const RULES: &'static [Rule<Self>] = &[shape::credentials, shape::bundle];
    const WARNINGS: &'static [WarningRule<Self>] = warnings![
        shape::unencrypted,
        recipient::example_key,
        shape::backup_now,
        shape::credentials_missing,
        schedule::often,
        cluster_missing,
    ];

    /// The Secret is looked up again when the destination changes, because the new destination then uses its
    /// credentials.
    async fn gather(facts: &Facts, lookups: &Lookups<'_>) -> Result<Findings, FailedLookup> {
        let is_same = |new: &&TalosEtcdBackupSpec| {
            facts.old().is_some_and(|old| {
                old.destination == new.destination && old.encryption == new.encryption
            })
        };
        let cluster = facts
            .spec()
            .filter(|it| !is_same(it))
            .map(|spec| &spec.cluster_ref);
        let destination = facts.spec().map(|spec| &spec.destination);
        let same = facts.old().map(|old| &old.destination) == destination;
        let s3 = destination.filter(|_| !same).and_then(|it| it.s3.as_ref());
        let (cluster, credentials) = try_join!(
            lookups.cluster(cluster),
            lookups.secret_type(s3.map(|s3| &s3.credentials_secret_ref))
        )?;
        let bundle = cluster
            .as_ref()
            .map(|it| it.found().map_or("", |it| &it.spec.secrets_bundle_ref.name));
        let forbidden_bundle = match bundle {
            Some(name) if !lookups.may_get_secret(name).await? => Some(name.to_owned()),
            _ => None,
        };
        Ok(Findings {
            cluster,
            credentials,
            forbidden_bundle,
        })
    }

    fn cluster(findings: &Findings) -> Option<&ClusterLookup> {
        findings.cluster.as_ref()
    }

    async fn has_original(facts: &Facts, lookups: &Lookups<'_>) -> Result<bool, FailedLookup> {
        crate::rules::copies::has_original(facts, lookups).await
    }

    fn audit(facts: &Facts) -> Vec<(&'static str, String)> {
        let Some(spec) = facts.spec() else {
            return Vec::new();
        };
        let destination = &spec.destination;
        let s3 = destination
            .s3
            .as_ref()
            // Remove the user info of a URL that will be rejected for it.
            .map(|s3| match s3.endpoint.rsplit_once('@') {
                Some((_, host)) => format!("{host}/{}", s3.bucket),
                None => format!("{}/{}", s3.endpoint, s3.bucket),
            });
        let volume = destination
            .volume
            .as_ref()
            .map(|volume| format!("volume {}", volume.claim_name));
        vec![
            ("cluster", spec.cluster_ref.name.clone()),
            ("destination", s3.or(volume).unwrap_or_default()),
            ("encrypted", spec.encryption.is_some().to_string()),
        ]
    }
}
