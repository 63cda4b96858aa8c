//! Serves the reads of a CA rotation: reads the CAs from their Secrets, and connects to machines.
//!
//! A rotation goes over the machines in several passes, and each pass changes which CAs a machine
//! accepts or issues from. A step can ask for the credentials of any pass.

use super::{Deadline, StepReader};
use crate::access::keychain::{self, part};
use crate::access::{Fresh, Managed, ReadError};
use crate::controller::runner::look::address;
use crate::runtime::clock;
use async_trait::async_trait;
use ichor_certs::bundle::CaPair;
use ichor_core::operations::steps::{
    Connection, Contact, Credentials, Keychain, NewCa, NewCas, StepError, Task,
};
use ichor_core::talos::calls::Cause;
use ichor_crds::conditions::reclaim::CREDENTIAL_UNAVAILABLE;
use ichor_crds::{BUNDLE_KEY, CaRotation, ClusterCa, RotatedCas};
use jiff::Timestamp;
use std::time::Duration;
use zeroize::Zeroizing;

/// Time limit for all visits of one step. A pass dials its machine with up to three sets of
/// credentials.
const VISITS_TIMEOUT: Duration = Duration::from_mins(2);

/// The current and the new CAs of a cluster. This type does not implement `Debug`, because it holds
/// private keys [never-show-secrets].
pub(super) struct Keys<'a> {
    reader: &'a StepReader<'a>,
    keychain: keychain::Keychain,
    new_cas: NewCas,
    new_pairs: Vec<(ClusterCa, CaPair)>,
    deadline: Deadline,
}

/// The cluster with the credentials of one pass.
struct PassCredentials<'a> {
    keys: &'a Keys<'a>,
    cluster: Managed,
}

impl<'a> Keys<'a> {
    /// Reads the cluster's current CAs, and the new CAs from the rotation's Secret. The step waits
    /// if that Secret is missing, and fails if a CA is unusable.
    pub(super) async fn read(
        reader: &'a StepReader<'a>,
        rotation: &CaRotation,
    ) -> Result<Self, StepError> {
        let clusters = &reader.runner.services.clusters;
        let cluster = clusters
            .latest(reader.runner.cluster)
            .await
            .map_err(StepError::retry)?;
        let cluster = cluster.ok_or_else(|| {
            ReadError::new(Cause::ClusterNotFound, "the TalosCluster no longer exists")
        })?;
        let secret = rotation.secret_ref.name.clone();
        let mut keychain = clusters.keychain(&cluster).await?;
        let stored = clusters.find_secret(&secret).await?;
        keychain.add(stored.as_ref());
        let Some(file) = stored.and_then(|stored| stored.data?.remove(BUNDLE_KEY)) else {
            let text =
                format!("there is no Secret {secret} with the new CAs in its key {BUNDLE_KEY:?}");
            return Err(StepError::wait(CREDENTIAL_UNAVAILABLE, text));
        };
        let unusable = |name: &str, defect| StepError::Fail(format!("Secret {name}: {defect}"));
        let bundle = &cluster.spec.secrets_bundle_ref.name;
        let mut cas = Vec::new();
        let mut new_pairs = Vec::new();
        for ca in rotation.cas() {
            let new =
                CaPair::read(&file.0, part(ca)).map_err(|defect| unusable(&secret, defect))?;
            new.authority(clock::now())
                .map_err(|defect| unusable(&secret, defect))?;
            let in_bundle = keychain
                .in_bundle(ca)
                .map_err(|defect| unusable(bundle, defect))?;
            let wanted = keychain::wanted(ca, (&new, &secret), &in_bundle, cluster.rotated_cas());
            let current = keychain.find(ca, &wanted.trusting_both_cas().previous);
            cas.push(NewCa {
                is_post_quantum: new.kind().is_post_quantum(),
                is_weaker: current.is_some_and(|current| new.kind().is_weaker_than(current.kind())),
                ca,
                certificate: new.certificate().to_owned(),
                in_bundle: in_bundle.certificate().to_owned(),
            });
            new_pairs.push((ca, new));
        }
        let has_begun = |(ca, new): &(ClusterCa, CaPair)| {
            let last = cluster.rotated_cas().get(*ca);
            last.is_some_and(|last| new.is(&last.certificate))
        };
        // Each machine's step comes here, and must not copy all other machines.
        let machines = if new_pairs.iter().all(has_begun) {
            Vec::new()
        } else {
            reader
                .runner
                .services
                .machines
                .approved(reader.runner.cluster)
        };
        Ok(Self {
            reader,
            keychain,
            new_cas: NewCas {
                cluster,
                secret,
                cas,
                machines,
            },
            new_pairs,
            deadline: Deadline::after(VISITS_TIMEOUT),
        })
    }
}

#[async_trait]
impl Keychain<Fresh> for Keys<'_> {
    fn new_cas(&self) -> &NewCas {
        &self.new_cas
    }

    fn key(&self, ca: ClusterCa, certificate: &str) -> Option<Zeroizing<String>> {
        self.keychain
            .find(ca, certificate)
            .map(|pair| Zeroizing::new(pair.key().to_owned()))
    }

    fn can_issue(&self, ca: ClusterCa, certificate: &str) -> bool {
        self.keychain
            .find(ca, certificate)
            .is_some_and(|pair| pair.authority(clock::now()).is_ok())
    }

    async fn shared_ca(&self) -> Result<Option<(ClusterCa, String)>, StepError> {
        let runner = self.reader.runner;
        let now = clock::now();
        let (clusters, _) = runner.services.clusters.readable(now).await?;
        let mut others = clusters.iter().filter(|other| other.name != runner.cluster);
        Ok(others.find_map(|other| {
            let shared = self
                .new_pairs
                .iter()
                .find(|(_, new)| has_ca(other, new, now));
            shared.map(|(ca, _)| (*ca, other.name.clone()))
        }))
    }

    async fn credentials(
        &self,
        rotated: RotatedCas,
    ) -> Result<Box<dyn Credentials<Fresh> + '_>, StepError> {
        let mut object = self.new_cas.cluster.clone();
        object.status.get_or_insert_default().rotated_cas = Some(Box::new(rotated));
        let clusters = &self.reader.runner.services.clusters;
        let cluster = clusters.with_keychain(object, &self.keychain).await?;
        Ok(Box::new(PassCredentials {
            keys: self,
            cluster,
        }))
    }
}

#[async_trait]
impl Credentials<Fresh> for PassCredentials<'_> {
    async fn connect(
        &self,
        task: &Task,
    ) -> Result<Contact<Box<dyn Connection<Fresh> + '_>>, StepError> {
        self.keys
            .reader
            .visit(self.cluster.clone(), task, self.keys.deadline)
            .await
    }

    async fn api_server_problem(&self, task: &Task) -> Result<Option<String>, StepError> {
        let machines = &self.keys.reader.runner.services.machines;
        Ok(machines
            .api_server_problem(&self.cluster, &task.machine, address(&task.machine)?)
            .await)
    }

    async fn heartbeat(&self, node: &str) -> Result<Option<Timestamp>, StepError> {
        let machines = &self.keys.reader.runner.services.machines;
        Ok(machines.heartbeat(&self.cluster, node).await?)
    }
}

/// Whether a cluster uses this CA, or is rotating to it.
fn has_ca(cluster: &Managed, ca: &CaPair, now: Timestamp) -> bool {
    let in_use = [cluster.bundle.os_ca(now), cluster.bundle.kubernetes_ca(now)];
    let mut rotated = cluster.object.rotated_cas().all();
    rotated.any(|(_, record)| ca.is(&record.certificate))
        || cluster
            .bundle
            .etcd_certificate()
            .is_some_and(|own| ca.is(own))
        || in_use
            .iter()
            .flatten()
            .any(|own| ca.is(&own.certificate_pem()))
}
