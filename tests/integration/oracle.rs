//! Checks client certificates and simulated nodes with Talos's own published Go code [let-talos-judge].

use anyhow::{Context, Result, ensure};
use ichor_certs::{ClientCertificate, Role, SecretsBundle, mint::mint_client};
use ichor_ground::{eventually, oracle};
use ichor_simulator::{ClusterSpec, Fleet, FleetSpec, NodeHandle, NodeSpec, Stage, Subnet};
use ichor_talos::{Credential, Dialer, DialerOptions, Kind};
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;

/// Returns the current time of the system clock, which the oracle uses as well.
#[allow(
    clippy::disallowed_methods,
    reason = "the oracle checks certificates against the system clock"
)]
fn now() -> Timestamp {
    Timestamp::now()
}

fn text(path: &Path) -> Result<&str> {
    path.to_str().context("a path that is UTF-8")
}

/// Generates a secrets bundle with Talos's own code.
async fn generated(folder: &TempDir, algorithm: &str) -> Result<PathBuf> {
    let file = folder.path().join(format!("{algorithm}.yaml"));
    // The CA is a day old, because certificates are backdated, but never to a time before their CA.
    let since = now().checked_sub(SignedDuration::from_hours(24))?;
    let since = Timestamp::from_second(since.as_second())?.to_string();
    let (made, output) = oracle::run(&[
        "gen-secrets",
        "--os-ca",
        algorithm,
        "--at",
        &since,
        "--out",
        text(&file)?,
    ])
    .await?;
    ensure!(made, "{output}");
    Ok(file)
}

/// Checks a certificate with Talos's own code. Returns whether it is accepted, and the report.
async fn check_certificate(
    folder: &TempDir,
    ca: &str,
    minted: &ClientCertificate,
    flags: &[&str],
) -> Result<(bool, Value)> {
    let file = |name: &str, text: &str| -> Result<PathBuf> {
        let path = folder.path().join(name);
        std::fs::write(&path, text)?;
        Ok(path)
    };
    let ca = file("ca.pem", ca)?;
    let certificate = file("client.pem", &minted.certificate_pem())?;
    let key = file("client.key", &minted.key_pem())?;
    let args = [
        "check-client-cert",
        "--ca",
        text(&ca)?,
        "--cert",
        text(&certificate)?,
        "--key",
        text(&key)?,
    ];
    oracle::run(&[&args, flags].concat()).await
}

fn failed(report: &Value, check: &str) -> bool {
    let checks = report["checks"].as_array();
    checks.is_some_and(|all| {
        all.iter()
            .any(|one| one["name"] == check && one["ok"] == false)
    })
}

/// [name-bundle-defects] (talos#10668): Ed25519, ECDSA and RSA CAs, for administrators and readers.
#[tokio::test]
async fn talos_accepts_client_certificates_of_every_ca_algorithm() -> Result<()> {
    let folder = TempDir::new()?;
    let golden = ichor_ground::paths::workspace().join("certs/tests/golden");
    let mut bundles = vec![golden.join("v1.9.yaml"), golden.join("v1.14.yaml")];
    for algorithm in ["ed25519", "ecdsa", "rsa"] {
        bundles.push(generated(&folder, algorithm).await?);
    }
    for file in bundles {
        let bundle = SecretsBundle::parse(&std::fs::read(&file)?)?;
        let now = self::now();
        let ca = bundle.os_ca(now)?;
        for (role, name) in [(Role::Admin, "os:admin"), (Role::Reader, "os:reader")] {
            let minted = mint_client(ca, role, now)?;
            let (taken, report) =
                check_certificate(&folder, &ca.certificate_pem(), &minted, &["--role", name])
                    .await?;
            ensure!(
                taken && report["ok"] == true,
                "{} as {name}: {report}",
                file.display()
            );
            ensure!(report["key"] == "Ed25519", "{report}");
        }
    }
    Ok(())
}

/// [post-quantum-tls]: the server is Go's, with the settings of apid.
#[tokio::test]
async fn talos_and_ichor_agree_on_a_post_quantum_key_exchange_with_each_kind_of_ca() -> Result<()> {
    let (folder, subnet) = (TempDir::new()?, Subnet::claim()?);
    let dialer = Dialer::new(DialerOptions {
        allow_local_addresses: true,
        ..DialerOptions::new(Arc::new(now))
    });
    let newer = oracle::CA_KINDS.map(|kind| (kind, &[][..], "X25519MLKEM768"));
    let older = ("ed25519", &["--classical"][..], "X25519");
    for (host, (kind, flags, exchange)) in (1..).zip(newer.into_iter().chain([older])) {
        let (file, address) = (generated(&folder, kind).await?, subnet.address(host));
        let _server = oracle::serve(&file, address, flags).await?;
        let bundle = SecretsBundle::parse(&std::fs::read(&file)?)?;
        let own = bundle.os_ca(now())?;
        let foreign = ichor_certs::bundle::CaPair::create(
            ichor_certs::bundle::Part::TalosApi,
            own.kind(),
            now(),
        )?;
        let foreign = foreign.authority(now())?;
        let call = async |trusted, issuer| {
            let credential =
                Credential::minted(trusted, &mint_client(issuer, Role::Admin, now())?)?;
            let version = async { dialer.connect(address, &credential).await?.version().await };
            anyhow::Ok(version.await.map_err(|error| error.kind()))
        };
        let seen = call(own, own).await?.map(|it| (it.tag, it.platform));
        ensure!(
            seen == Ok(("os:admin".to_owned(), exchange.to_owned())),
            "{kind}: {seen:?}"
        );
        let refusals = [
            call(foreign, own).await?.err(),
            call(own, foreign).await?.err(),
        ];
        ensure!(
            refusals == [Some(Kind::WrongCa), Some(Kind::ClientCa)],
            "{kind}: {refusals:?}"
        );
    }
    Ok(())
}

/// [post-quantum-tls]: Ichor's clients of API servers have the provider of their process.
#[tokio::test]
async fn an_api_server_agrees_on_a_post_quantum_key_exchange() -> Result<()> {
    let plane = &crate::common::world().await?.plane;
    let mut roots = rustls::RootCertStore::empty();
    let certificates = ichor_certs::keys::certificates(plane.ca.certificate.as_bytes());
    roots.add_parsable_certificates(certificates.into_iter().map(Into::into));
    let config = rustls::ClientConfig::builder_with_provider(ichor_certs::crypto_provider().into())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let server: std::net::SocketAddr = plane.url().trim_start_matches("https://").parse()?;
    let stream = tokio_rustls::TlsConnector::from(Arc::new(config))
        .connect(
            server.ip().into(),
            tokio::net::TcpStream::connect(server).await?,
        )
        .await?;
    let group = stream.get_ref().1.negotiated_key_exchange_group();
    ensure!(group.is_some_and(|group| group.name() == rustls::NamedGroup::X25519MLKEM768));
    Ok(())
}

/// The oracle rejects a certificate of another CA, of another role, or expired, and one for a node whose clock is too far behind
/// [tolerate-clock-skew].
#[tokio::test]
async fn talos_rejects_wrong_client_certificates() -> Result<()> {
    let folder = TempDir::new()?;
    let file = generated(&folder, "ed25519").await?;
    let bundle = SecretsBundle::parse(&std::fs::read(&file)?)?;
    let stranger = SecretsBundle::parse(&std::fs::read(generated(&folder, "ecdsa").await?)?)?;
    let now = self::now();
    let minted = mint_client(bundle.os_ca(now)?, Role::Admin, now)?;
    let own = bundle.os_ca(now)?.certificate_pem();
    let at =
        |offset: SignedDuration| -> Result<String> { Ok(now.checked_add(offset)?.to_string()) };

    let other = stranger.os_ca(now)?.certificate_pem();
    let (taken, report) =
        check_certificate(&folder, &other, &minted, &["--role", "os:admin"]).await?;
    ensure!(!taken && failed(&report, "handshake"), "{report}");

    let (taken, report) =
        check_certificate(&folder, &own, &minted, &["--role", "os:reader"]).await?;
    ensure!(!taken && failed(&report, "organisation"), "{report}");

    for offset in [
        SignedDuration::from_mins(61),
        SignedDuration::from_mins(-11),
    ] {
        let clock = at(offset)?;
        let (taken, report) = check_certificate(&folder, &own, &minted, &["--now", &clock]).await?;
        ensure!(!taken && failed(&report, "handshake"), "{offset}: {report}");
    }
    // Certificates are backdated by ten minutes, so a node that is less than that behind accepts them.
    let clock = at(SignedDuration::from_mins(-9))?;
    let (taken, report) = check_certificate(&folder, &own, &minted, &["--now", &clock]).await?;
    ensure!(taken, "{report}");
    Ok(())
}

struct Scene {
    fleet: Fleet,
    member: NodeHandle,
    new: NodeHandle,
    talosconfig: PathBuf,
    bundle: PathBuf,
    folder: TempDir,
}

/// Starts a control plane and a machine in maintenance mode. Talos's own code creates the talosconfig.
async fn scene() -> Result<Scene> {
    let (folder, subnet) = (TempDir::new()?, Subnet::claim()?);
    let node = |name: &str, n| NodeSpec {
        name: name.to_owned(),
        address: subnet.address(n),
        ..NodeSpec::default()
    };
    let bundle = generated(&folder, "ed25519").await?;
    let fleet = Fleet::start(FleetSpec {
        clusters: vec![ClusterSpec {
            name: "prod".to_owned(),
            bundle: Some(std::fs::read_to_string(&bundle)?),
            ..ClusterSpec::default()
        }],
        nodes: vec![
            NodeSpec {
                mode: ichor_simulator::StartMode::Configured,
                cluster: Some("prod".to_owned()),
                ..node("cp-1", 1)
            },
            node("new-1", 2),
        ],
        ..FleetSpec::default()
    })
    .await?;
    let talosconfig = folder.path().join("talosconfig");
    let (made, output) = oracle::run(&[
        "gen-talosconfig",
        "--secrets",
        text(&bundle)?,
        "--cluster",
        "prod",
        "--out",
        text(&talosconfig)?,
    ])
    .await?;
    ensure!(made, "{output}");
    let (member, new) = (fleet.node("cp-1")?, fleet.node("new-1")?);
    Ok(Scene {
        fleet,
        member,
        new,
        talosconfig,
        bundle,
        folder,
    })
}

impl Scene {
    /// Runs one action of Talos's own client with the talosconfig.
    async fn admin(&self, node: &NodeHandle, action: &[&str]) -> Result<Value> {
        let credential = ["--talosconfig", text(&self.talosconfig)?];
        oracle::dial(&credential, node.address(), action).await
    }
}

/// Talos's own Go client reads the machines in both modes.
#[tokio::test]
async fn the_talos_client_reads_simulated_machines_in_both_modes() -> Result<()> {
    let scene = scene().await?;
    let (member, new) = (&scene.member, &scene.new);
    let output = scene.admin(member, &["identity"]).await?;
    let seen = &output["result"];
    ensure!(
        seen["uuid"] == member.uuid()
            && seen["serial"] == member.serial()
            && seen["machineType"] == "controlplane",
        "{output}"
    );
    ensure!(
        seen["clusterID"] == scene.fleet.secrets("prod")?.cluster_id(),
        "{output}"
    );
    ensure!(
        output["peer"]["tls"] == "TLS 1.3" && output["peer"]["alpn"] == "h2",
        "{output}"
    );
    let output = scene.admin(member, &["stage"]).await?;
    ensure!(output["result"]["stage"] == "running", "{output}");
    for list in [
        &["list", "Disks.block.talos.dev", "runtime"],
        &["list", "VolumeStatuses.block.talos.dev", "runtime"],
    ] {
        let output = scene.admin(member, list).await?;
        let items = output["result"].as_array().context("a list")?;
        ensure!(
            !items.is_empty() && items.iter().all(|item| item.get("yaml").is_none()),
            "{output}"
        );
    }
    let output = scene.admin(member, &["members"]).await?;
    ensure!(output.to_string().contains("cp-1"), "{output}");

    let output = oracle::dial(&["--insecure"], new.address(), &["identity"]).await?;
    ensure!(
        output["result"]["uuid"] == new.uuid() && output["result"]["clusterID"].is_null(),
        "{output}"
    );
    let pin = output["peer"]["fingerprint"]
        .as_str()
        .context("a fingerprint")?;
    oracle::dial(
        &["--insecure", "--fingerprint", pin],
        new.address(),
        &["stage"],
    )
    .await?;
    let other = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=";
    let pinned = oracle::dial(
        &["--insecure", "--fingerprint", other],
        new.address(),
        &["stage"],
    )
    .await;
    ensure!(
        pinned.is_err(),
        "the fingerprint of another machine was accepted"
    );

    // Neither mode accepts the credentials of the other.
    ensure!(
        oracle::dial(&["--insecure"], member.address(), &["stage"])
            .await
            .is_err()
    );
    ensure!(scene.admin(new, &["stage"]).await.is_err());
    Ok(())
}

/// Talos's own generator and client add a machine in maintenance mode to the cluster, and wipe it again.
#[tokio::test]
async fn the_talos_client_configures_and_resets_simulated_machines() -> Result<()> {
    let scene = scene().await?;
    let new = &scene.new;
    let config = scene.folder.path().join("worker.yaml");
    let (made, output) = oracle::run(&[
        "gen-config",
        "--secrets",
        text(&scene.bundle)?,
        "--cluster",
        "prod",
        "--endpoint",
        "https://127.0.0.1:6443",
        "--role",
        "worker",
        "--out",
        text(&config)?,
    ])
    .await?;
    ensure!(made, "{output}");
    let apply = ["apply", "--file", text(&config)?];
    oracle::dial(&["--insecure"], new.address(), &apply).await?;
    let joined = eventually("the machine to run its configuration", async || {
        let output = scene.admin(new, &["stage"]).await?;
        Ok((output["result"]["stage"] == "running").then_some(()))
    });
    joined.await?;
    let before = scene.admin(new, &["identity"]).await?;
    ensure!(
        before["result"]["clusterName"] == "prod" && before["result"]["machineType"] == "worker",
        "{before}"
    );

    scene.admin(new, &["reset", "--graceful"]).await?;
    eventually("the machine to be in maintenance mode", async || {
        let output = oracle::dial(&["--insecure"], new.address(), &["identity"]).await?;
        Ok(
            (output["result"]["uuid"] == new.uuid() && new.stage() == Stage::Maintenance)
                .then_some(()),
        )
    })
    .await?;
    ensure!(new.wiped() == ["STATE", "EPHEMERAL"], "{:?}", new.wiped());
    ensure!(
        scene.admin(new, &["stage"]).await.is_err(),
        "the machine still accepts the old credentials"
    );
    Ok(())
}
