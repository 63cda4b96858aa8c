//! Builds a new backup, for the command line and the page.

use super::Url;
use ichor_crds::{
    BackupDestination, BackupEncryption, BackupRetention, LocalReference, S3Destination,
    TalosEtcdBackup, TalosEtcdBackupSpec, VolumeDestination,
};

/// What a person chooses for a backup.
#[derive(Debug)]
pub struct NewBackup {
    /// The cluster.
    pub cluster: String,
    /// The bucket, and the Secret with its keys.
    pub bucket: Option<(Url, String)>,
    /// The region of the bucket.
    pub region: Option<String>,
    /// The CA of the service.
    pub ca_bundle: Option<String>,
    /// The claim, instead of a bucket.
    pub claim: Option<String>,
    /// The public keys that can decrypt the snapshots; `None` for no encryption.
    pub recipients: Option<Vec<String>>,
    /// The schedule in the format of cron.
    pub schedule: String,
    /// The time zone of the schedule.
    pub time_zone: Option<String>,
    /// Which snapshots are kept.
    pub retention: BackupRetention,
}

impl NewBackup {
    /// Returns the object. It refuses a recipient that may be a private key, which the API server would repeat in its error.
    pub fn build(self, name: &str, namespace: &str) -> Result<TalosEtcdBackup, &'static str> {
        let encryption = self.recipients.map(|keys| BackupEncryption {
            recipients: keys.iter().map(|key| key.trim().to_owned()).collect(),
        });
        let mut recipients = encryption.iter().flat_map(|all| &all.recipients);
        if !recipients.all(|key| key.starts_with("age1")) {
            return Err("must be a public key of age (age1...), which age-keygen -y FILE prints");
        }
        let s3 = self.bucket.map(|(url, secret)| S3Destination {
            endpoint: url.endpoint,
            bucket: url.bucket,
            prefix: Some(url.prefix).filter(|prefix| !prefix.is_empty()),
            region: self.region,
            path_style: Some(true),
            credentials_secret_ref: LocalReference::new(&secret),
            ca_bundle: self.ca_bundle,
        });
        let volume = self.claim.map(|claim_name| VolumeDestination {
            claim_name,
            path: None,
        });
        let spec = TalosEtcdBackupSpec {
            cluster_ref: LocalReference::new(&self.cluster),
            schedule: self.schedule,
            time_zone: self.time_zone,
            suspend: None,
            retention: Some(self.retention),
            destination: BackupDestination { s3, volume },
            encryption,
        };
        let mut backup = TalosEtcdBackup::new(name, spec);
        backup.metadata.namespace = Some(namespace.to_owned());
        Ok(backup)
    }
}
