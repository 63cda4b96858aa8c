//! [trust-before-serving] (cert-controller#342, #305; gatekeeper#462): tests rotations with a wall clock that the test changes, because the
//! processes have no setting for it.

use crate::rotation::fleet::{Fleet, Replica, first, is_signed_by};
use anyhow::{Result, ensure};
use ichor_certs::keys;
use ichor_ground::handshake::{TlsSettings, connect};
use ichor_ground::{MovedClock, eventually};

const DAY: i64 = 24 * 3600;

/// The CAs expire before the certificates of the test's control plane do.
const DAYS: [(&str, &str); 5] = [
    ("--serving-ca-lifetime", "24h"),
    ("--serving-ca-renew-before", "8h"),
    ("--serving-cert-lifetime", "6h"),
    ("--serving-cert-renew-before", "2h"),
    ("--serving-propagation", "1s"),
];

/// Waits until the Secret, the `caBundle` and all replicas agree. Each replica is ready and serves the stored leaf, which a client accepts
/// with the stored bundle and a clock that is `ahead`.
async fn agree(fleet: &Fleet, replicas: &[Replica], ahead: i64) -> Result<Vec<u8>> {
    eventually("Secret, leaf and caBundle to agree", async || {
        let tls = TlsSettings {
            bundle: fleet.bundle().await?,
            ahead,
            ..TlsSettings::default()
        };
        ensure!(
            tls.bundle == fleet.stored("ca.crt").await?,
            "the caBundle differs from the Secret"
        );
        let stored = first(&fleet.stored("tls.crt").await?)?;
        for replica in replicas {
            let (_, shown) = connect(replica.webhook, &tls, "h2").await?;
            ensure!(shown == stored, "{} serves another leaf", replica.webhook);
            let (code, why) = replica.controller.get("/readyz").await?;
            ensure!(code == 200, "{why}");
        }
        Ok(Some(stored))
    })
    .await
}

/// Two replicas find at the same time that their CA has expired, three times. Then the clock advances by hours, first while one of them is
/// suspended and then through a complete rotation, and is set back.
#[tokio::test(flavor = "multi_thread")]
async fn replicas_agree_after_every_change_of_the_clock() -> Result<()> {
    let mut fleet = Fleet::start(&DAYS).await?;
    let clock = MovedClock::new(fleet.plane.folder())?;
    fleet.options.env = clock.environment();
    let replicas = fleet.replicas(2).await?;
    let mut leaves = vec![agree(&fleet, &replicas, 0).await?];
    let mut authorities = vec![first(&fleet.bundle().await?)?];

    for round in 1..=3 {
        let ahead = round * (DAY + 3600);
        clock.set(ahead)?;
        eventually("a new CA", async || {
            let newest = first(&fleet.stored("ca.crt").await?)?;
            Ok((authorities.last() != Some(&newest)).then_some(()))
        })
        .await?;
        leaves.push(agree(&fleet, &replicas, ahead).await?);
        authorities.push(first(&fleet.bundle().await?)?);
        let bundle = keys::certificates(&fleet.bundle().await?);
        ensure!(
            bundle.len() == 1,
            "the expired CAs were not removed: {} CAs",
            bundle.len()
        );
    }

    // At 5 h, the leaf expires in less than 2 h. One of the replicas is suspended meanwhile and must recognise the new leaf later.
    let ahead = 3 * (DAY + 3600) + 5 * 3600;
    replicas[0].controller.pause().await?;
    clock.set(ahead)?;
    eventually("a new leaf", async || {
        let newest = first(&fleet.stored("tls.crt").await?)?;
        Ok((leaves.last() != Some(&newest)).then_some(()))
    })
    .await?;
    replicas[0].controller.resume().await?;
    leaves.push(agree(&fleet, &replicas, ahead).await?);
    ensure!(
        first(&fleet.bundle().await?)? == authorities[3],
        "the CA changed"
    );

    // At 17 h, the CA expires in less than 8 h. A second one is added, which signs certificates once all clients know it.
    let ahead = ahead + 12 * 3600;
    clock.set(ahead)?;
    let pair = eventually("a second CA that signs", async || {
        let all = keys::certificates(&fleet.bundle().await?);
        let signs = all.len() == 2 && is_signed_by(&fleet.stored("tls.crt").await?, &all[0])?;
        Ok(signs.then_some(all))
    })
    .await?;
    ensure!(pair[1] == authorities[3], "the old CA was removed");
    leaves.push(agree(&fleet, &replicas, ahead).await?);
    // At 26 h, the old CA has expired.
    let ahead = ahead + 9 * 3600;
    clock.set(ahead)?;
    eventually("the removal of the old CA", async || {
        Ok((keys::certificates(&fleet.bundle().await?) == pair[..1]).then_some(()))
    })
    .await?;
    leaves.push(agree(&fleet, &replicas, ahead).await?);
    authorities.push(pair[0].clone());

    // The clock is set back to a time before the CA. There must be a new CA that is valid now, and the other one stays in the bundle.
    clock.set(0)?;
    eventually("a CA that is valid now", async || {
        let newest = first(&fleet.stored("ca.crt").await?)?;
        Ok((newest != authorities[4]).then_some(()))
    })
    .await?;
    leaves.push(agree(&fleet, &replicas, 0).await?);
    ensure!(keys::certificates(&fleet.bundle().await?).contains(&authorities[4]));

    authorities.push(first(&fleet.bundle().await?)?);
    let all = [leaves.len(), authorities.len()];
    leaves.sort();
    leaves.dedup();
    authorities.sort();
    authorities.dedup();
    ensure!(
        all == [leaves.len(), authorities.len()],
        "two leaves or two CAs are the same"
    );
    Ok(())
}
