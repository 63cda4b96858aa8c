//! Measures the minting of a client certificate, and a dial with one call, by the kind of the cluster's CA.
//! The peer is Talos's Go client, and both dial the same Go server with the same certificate.

use crate::admission::Ground;
use crate::figures::median;
use crate::process::{output, repeat};
use crate::report::{Table, thousands};
use anyhow::{Result, ensure};
use ichor_certs::mint::mint_client;
use ichor_certs::{Role, SecretsBundle};
use ichor_ground::{oracle, paths};
use ichor_simulator::Subnet;
use ichor_talos::{Credential, Dialer, DialerOptions};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

/// The same flags as those of `oracle client-speed`.
#[derive(clap::Args)]
pub struct Args {
    /// The secrets bundle.
    #[arg(long)]
    secrets: PathBuf,
    /// The address of the server.
    #[arg(long)]
    node: IpAddr,
    /// The file to which the client certificate and its key are written, for the peer.
    #[arg(long)]
    cert: PathBuf,
}

/// Completions per second of CPU time.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Rates {
    mint: f64,
    dial: f64,
}

#[allow(
    clippy::disallowed_methods,
    reason = "the server checks certificates against the system clock"
)]
fn now() -> Timestamp {
    Timestamp::now()
}

/// Mints and dials on one thread, and prints the rates.
pub fn mint(args: &Args, runtime: &tokio::runtime::Runtime) -> Result<()> {
    let bundle = SecretsBundle::parse(&std::fs::read(&args.secrets)?)?;
    let ca = bundle.os_ca(now())?;
    let mint = repeat(|| {
        mint_client(ca, Role::Admin, now())?;
        Ok(())
    })?;
    let client = mint_client(ca, Role::Admin, now())?;
    std::fs::write(&args.cert, client.certificate_pem() + &client.key_pem())?;
    let credential = Credential::minted(ca, &client)?;
    let dialer = Dialer::new(DialerOptions {
        allow_local_addresses: true,
        ..DialerOptions::new(Arc::new(now))
    });
    let dial = repeat(|| {
        runtime.block_on(async {
            let connection = dialer.connect(args.node, &credential).await?;
            connection.version().await?;
            Ok(())
        })
    })?;
    println!("{}", serde_json::to_string(&Rates { mint, dial })?);
    Ok(())
}

/// Runs both clients in turn for each kind of CA, and returns the medians.
pub async fn measure(ground: &Ground) -> Result<Table> {
    let (folder, subnet) = (tempfile::tempdir()?, Subnet::claim()?);
    let secrets = folder.path().join("secrets.yaml");
    let out = format!("--out={}", secrets.display());
    let mut rows = Vec::new();
    for (host, kind) in (1..).zip(oracle::CA_KINDS) {
        let (is_created, reply) = oracle::run(&["gen-secrets", "--os-ca", kind, &out]).await?;
        ensure!(is_created, "{reply}");
        let node = subnet.address(host);
        let _server = oracle::serve(&secrets, node, &[]).await?;
        let flags = [
            format!("--secrets={}", secrets.display()),
            format!("--node={node}"),
            format!("--cert={}", folder.path().join("client.pem").display()),
        ];
        let mut runs: Vec<(Rates, Rates)> = Vec::new();
        for _ in 0..ground.rounds {
            let ichor = output(ground.alone("mint").args(&flags)).await?;
            let mut peer = ground.pinned(&paths::oracle()?);
            runs.push((ichor, output(peer.arg("client-speed").args(&flags)).await?));
        }
        let cells = |rate: fn(&Rates) -> f64| {
            let ichor = median(runs.iter().map(|(ichor, _)| rate(ichor)));
            let go = median(runs.iter().map(|(_, go)| rate(go)));
            [
                thousands(ichor),
                thousands(go),
                format!("{:.2}", go / ichor),
            ]
        };
        let figures = [cells(|rates| rates.mint), cells(|rates| rates.dial)].concat();
        rows.push([kind.to_owned()].into_iter().chain(figures).collect());
    }
    Ok(Table {
        title: "Client certificates and connections".to_owned(),
        summary: "Each ratio is the CPU time of Ichor, divided by that of Talos's Go client."
            .to_owned(),
        head: vec![
            "CA",
            "Ichor, certificates per CPU second",
            "Go",
            "ratio",
            "Ichor, dials per CPU second",
            "Go",
            "ratio",
        ],
        rows,
    })
}
