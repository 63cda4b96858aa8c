//! Certificates in mounted files (`--tls-cert-file`, `--tls-key-file`, `--client-ca-file`). They change like those of a kubelet: it creates
//! a new folder and replaces one symbolic link.

use crate::rotation::fleet::{Fleet, first};
use crate::rotation::load::request;
use anyhow::{Result, ensure};
use ichor_certs::serving::{Injected, Lifetimes, ServingSecret, Step, Wanted, carry_out};
use ichor_crds::MachineReclaim;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::handshake::{NAME, TlsSettings, connect};
use ichor_ground::pki::KubernetesCa;
use ichor_ground::{ClusterSetup, GroundCluster, eventually};
use kube::Api;
use kube::api::PostParams;
use std::path::{Path, PathBuf};

/// A Secret or ConfigMap that is mounted like by a kubelet.
struct Mount {
    folder: PathBuf,
    written: usize,
}

impl Mount {
    fn new(folder: &Path, name: &str) -> Result<Self> {
        let folder = folder.join(name);
        std::fs::create_dir(&folder)?;
        Ok(Self { folder, written: 0 })
    }

    /// `NAME -> ..data/NAME`, `..data -> ..N`: replacing `..data` changes all files at once.
    fn write(&mut self, files: &[(&str, &[u8])]) -> Result<()> {
        use std::os::unix::fs::symlink;
        self.written += 1;
        let version = format!("..{}", self.written);
        let folder = self.folder.join(&version);
        std::fs::create_dir(&folder)?;
        for (name, content) in files {
            std::fs::write(folder.join(name), content)?;
            let link = self.folder.join(name);
            if !link.is_symlink() {
                symlink(Path::new("..data").join(name), link)?;
            }
        }
        let new = self.folder.join("..data_tmp");
        symlink(&version, &new)?;
        std::fs::rename(new, self.folder.join("..data"))?;
        if self.written > 1 {
            let old = self.folder.join(format!("..{}", self.written - 1));
            std::fs::remove_dir_all(old)?;
        }
        Ok(())
    }

    fn path(&self, name: &str) -> String {
        self.folder.join(name).display().to_string()
    }
}

/// A CA with a leaf, like those of cert-manager.
struct Pair(ServingSecret);

impl Pair {
    fn new() -> Result<Self> {
        Self::step(Step::MakeAll, None)
    }

    /// Returns another leaf of the same CA.
    fn renewed(&self) -> Result<Self> {
        let same = ServingSecret::from_data(&self.0.to_data())?;
        Self::step(Step::IssueLeaf, Some(same))
    }

    fn step(step: Step, from: Option<ServingSecret>) -> Result<Self> {
        let wanted = Wanted {
            names: vec![NAME.to_owned()],
            lifetimes: Lifetimes::default(),
        };
        let nothing = Injected {
            bundle: b"",
            settled: b"",
        };
        let now = ichor::runtime::clock::now();
        Ok(Self(carry_out(step, from, nothing, now, &wanted)?))
    }

    fn crt(&self) -> Vec<u8> {
        self.0.certificate_pem().into_bytes()
    }

    fn key(&self) -> Vec<u8> {
        self.0.key_pem().as_bytes().to_vec()
    }
}

/// [stay-up-when-unready] and [rotate-without-loss] with certificates from files, which are missing, then created, renewed, incomplete,
/// invalid, and from a new CA. The served certificate always verifies, and open connections continue.
#[tokio::test(flavor = "multi_thread")]
async fn mounted_certificates_are_served_and_reloaded() -> Result<()> {
    let mut fleet = Fleet::start(&[("--serving-propagation", "1s")]).await?;
    let mut mount = Mount::new(fleet.plane.folder(), "serving")?;
    fleet.options = fleet
        .options
        .with("--tls-cert-file", &mount.path("tls.crt"))
        .with("--tls-key-file", &mount.path("tls.key"));
    let mut replica = fleet.spawn().await?;
    let unready = async |replica: &crate::rotation::fleet::Replica, text: &str| {
        eventually(text, async || {
            let (code, why) = replica.controller.get("/readyz").await?;
            Ok((code == 503 && why.contains(text)).then_some(()))
        })
        .await
    };
    unready(&replica, "tls.crt cannot be read").await?;
    let pair = Pair::new()?;
    mount.write(&[("tls.crt", &pair.crt()), ("tls.key", &pair.key())])?;
    unready(&replica, "does not verify").await?;
    crate::rotation::secret::inject(&fleet, &pair.0.ca_bundle()).await?;
    replica.controller.ready().await?;
    ensure!(
        fleet.stored("tls.crt").await?.is_empty(),
        "Ichor created its own certificate"
    );

    let serves = async |pair: &Pair, bundle: Vec<u8>| {
        let (webhook, leaf) = (replica.webhook, first(&pair.crt())?);
        let tls = TlsSettings {
            bundle,
            ..TlsSettings::default()
        };
        eventually("the leaf from the files", async || {
            let (_, shown) = connect(webhook, &tls, "h2").await?;
            Ok((shown == leaf).then_some(()))
        })
        .await
    };
    let old = pair.0.ca_bundle();
    serves(&pair, old.clone()).await?;
    let renewed = pair.renewed()?;
    mount.write(&[("tls.crt", &renewed.crt()), ("tls.key", &renewed.key())])?;
    serves(&renewed, old.clone()).await?;

    // Invalid files are not used: an incomplete renewal, a missing key, and a leaf of an unknown CA.
    let next = Pair::new()?;
    let refused = |text: &'static str| {
        let controller = &replica.controller;
        async move {
            eventually(text, async || {
                Ok(controller.log().contains(text).then_some(()))
            })
            .await
        }
    };
    mount.write(&[("tls.crt", &next.crt()), ("tls.key", &renewed.key())])?;
    refused("do not match").await?;
    mount.write(&[("tls.crt", &next.crt()), ("tls.key", b"")])?;
    refused("is not PEM text").await?;
    mount.write(&[("tls.crt", &next.crt()), ("tls.key", &next.key())])?;
    refused("no CA in the caBundle issued it").await?;
    serves(&renewed, old.clone()).await?;
    replica.controller.ready().await?;

    // The injector of cert-manager adds the new CA to the old one or replaces it.
    let both = [next.0.ca_bundle(), old].concat();
    crate::rotation::secret::inject(&fleet, &both).await?;
    serves(&next, both).await?;
    crate::rotation::secret::inject(&fleet, &next.0.ca_bundle()).await?;
    replica.controller.ready().await?;
    ensure!(replica.controller.ended()?.is_none());
    Ok(())
}

/// The API server presents its client certificate (see its `AdmissionConfiguration`). With `--client-ca-file`, the webhook rejects other
/// clients. The file can be replaced like any certificate. TLS 1.2 is rejected.
#[tokio::test(flavor = "multi_thread")]
async fn only_the_client_certificate_of_the_api_server_is_accepted() -> Result<()> {
    let mut fleet = Fleet::start(&[]).await?;
    let setup = ClusterSetup::new("clients");
    // Another replica without `--client-ca-file` admits the objects of the test.
    let open = fleet.replicas(1).await?;
    let cluster = GroundCluster::start(&fleet.plane, &fleet.plane, &setup).await?;
    drop(open);
    let request = request("clients", &cluster.node("orphan-1")?.address().to_string())?;
    let mut mount = Mount::new(fleet.plane.folder(), "clients")?;
    fleet.options = fleet
        .options
        .with("--client-ca-file", &mount.path("ca.crt"));
    let replica = fleet.spawn().await?;
    eventually("the replica to be unready", async || {
        let (code, why) = replica.controller.get("/readyz").await?;
        Ok((code == 503 && why.contains("ca.crt cannot be read")).then_some(()))
    })
    .await?;
    let own = fleet.plane.ca.certificate.clone();
    mount.write(&[("ca.crt", own.as_bytes())])?;
    replica.controller.ready().await?;

    let requests: Api<MachineReclaim> = Api::namespaced(fleet.client.clone(), NAMESPACE);
    let dry = PostParams {
        dry_run: true,
        ..PostParams::default()
    };
    let admitted = async || {
        eventually("the API server to be accepted", async || {
            Ok(Some(requests.create(&dry, &request).await?))
        })
        .await
    };
    admitted().await?;
    let tls = TlsSettings {
        bundle: fleet.bundle().await?,
        ..TlsSettings::default()
    };
    ensure!(
        !is_answered(&replica, &tls).await,
        "a client without a certificate was accepted"
    );
    let old = TlsSettings {
        old: true,
        ..tls.clone()
    };
    ensure!(
        connect(replica.webhook, &old, "h2").await.is_err(),
        "TLS 1.2"
    );

    // The new CA applies only to new connections, so the replica is replaced as well.
    let other = KubernetesCa::generate()?;
    mount.write(&[("ca.crt", other.certificate.as_bytes())])?;
    eventually("the replica to load the other CA", async || {
        let log = replica.controller.log();
        Ok((log
            .matches("the CA for client certificates was reloaded")
            .count()
            == 2)
            .then_some(()))
    })
    .await?;
    drop(replica);
    let replica = fleet.replicas(1).await?.remove(0);
    eventually("the API server to be rejected", async || {
        let refused = requests.create(&dry, &request).await.err();
        let refused = refused.map_or_default(|error| error.to_string());
        Ok(refused.contains("failed calling webhook").then_some(()))
    })
    .await?;
    mount.write(&[("ca.crt", [own, other.certificate].concat().as_bytes())])?;
    admitted().await?;
    drop(replica);
    Ok(())
}

/// Returns whether a client gets a response. In TLS 1.3, the client learns only after its part of the handshake that it was rejected.
async fn is_answered(replica: &crate::rotation::fleet::Replica, tls: &TlsSettings) -> bool {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let Ok((mut stream, _)) = connect(replica.webhook, tls, "http/1.1").await else {
        return false;
    };
    let request = b"GET / HTTP/1.1\r\nHost: webhook\r\nConnection: close\r\n\r\n";
    let mut answer = Vec::new();
    stream.write_all(request).await.is_ok()
        && stream.read_to_end(&mut answer).await.is_ok()
        && !answer.is_empty()
}
