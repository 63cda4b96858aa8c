//! Measures how many client certificates are issued per second, by the algorithm of the cluster's CA.

use crate::admission::Ground;
use crate::figures::median;
use crate::process::{output, repeat};
use anyhow::Result;
use ichor_certs::mint::mint_client;
use ichor_certs::{CertificateAuthority, Role};
use ichor_simulator::pki::{Algorithm, Authority};
use std::collections::BTreeMap;

const ALGORITHMS: [(&str, Algorithm); 3] = [
    ("Ed25519", Algorithm::Ed25519),
    ("ECDSA P-256", Algorithm::Ecdsa),
    ("RSA", Algorithm::Rsa),
];

/// Issues certificates on one thread, and prints their number per second of CPU time by algorithm.
pub fn mint() -> Result<()> {
    let mut minted = BTreeMap::new();
    for (name, algorithm) in ALGORITHMS {
        let made = Authority::new(algorithm, Some("talos"))?;
        let ca = CertificateAuthority::from_pem(made.certificate.as_bytes(), made.key.as_bytes())?;
        let now = ca.not_before() + jiff::SignedDuration::from_hours(1);
        let rate = repeat(|| {
            mint_client(&ca, Role::Admin, now)?;
            Ok(())
        });
        minted.insert(name, rate?);
    }
    println!("{}", serde_json::to_string(&minted)?);
    Ok(())
}

/// Returns the certificates per second of one core by algorithm: the median of several runs.
pub async fn measure(ground: &Ground) -> Result<Vec<(&'static str, f64)>> {
    let mut runs: Vec<BTreeMap<String, f64>> = Vec::new();
    for _ in 0..ground.rounds {
        runs.push(output(&mut ground.alone("mint")).await?);
    }
    Ok(ALGORITHMS
        .iter()
        .map(|(name, _)| {
            (
                *name,
                median(runs.iter().filter_map(|run| run.get(*name).copied())),
            )
        })
        .collect())
}
