//! Builds a new TalosEtcdBackup, for the command line and the web UI.

use super::Url;
use ichor_crds::{
    BackupDestination, BackupEncryption, BackupRetention, LocalReference, S3Destination,
    TalosEtcdBackup, TalosEtcdBackupSpec, VolumeDestination,
};

/// The S3 bucket that a user chooses for a new backup.
#[derive(Debug)]
pub struct ChosenBucket {
    /// The URL of the bucket.
    pub url: Url,
    /// The name of the Secret with the credentials for the bucket.
    pub secret: String,
}

/// The settings that a user chooses for a new backup.
#[derive(Debug)]
pub struct NewBackup {
    /// The name of the cluster to back up.
    pub cluster: String,
    /// The bucket that stores the snapshots.
    pub bucket: Option<ChosenBucket>,
    /// The region of the bucket.
    pub region: Option<String>,
    /// The CA of the S3 service, in PEM.
    pub ca_bundle: Option<String>,
    /// The name of a PVC that stores the snapshots instead of a bucket.
    pub claim: Option<String>,
    /// The public keys for which the snapshots are encrypted; `None` for no encryption.
    pub recipients: Option<Vec<String>>,
    /// The schedule in the format of cron.
    pub schedule: String,
    /// The time zone of the schedule.
    pub time_zone: Option<String>,
    /// Which snapshots are kept.
    pub retention: BackupRetention,
}

impl NewBackup {
    /// Builds the TalosEtcdBackup. Fails if a recipient is not a public key of age. Such a value
    /// may be a private key, and the API server would quote it in its error.
    pub fn build(self, name: &str, namespace: &str) -> Result<TalosEtcdBackup, &'static str> {
        let encryption = self.recipients.map(|keys| BackupEncryption {
            recipients: keys.iter().map(|key| key.trim().to_owned()).collect(),
        });
        let mut recipients = encryption
            .iter()
            .flat_map(|encryption| &encryption.recipients);
        if !recipients.all(|key| key.starts_with("age1")) {
            return Err("must be a public key of age (age1...), which age-keygen -y FILE prints");
        }
        let s3 = self
            .bucket
            .map(|ChosenBucket { url, secret }| S3Destination {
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
            no_encryption: encryption.is_none().then_some(true),
            encryption,
        };
        let mut backup = TalosEtcdBackup::new(name, spec);
        backup.metadata.namespace = Some(namespace.to_owned());
        Ok(backup)
    }
}
