//! The public items of the released libraries. This module does not compile if one of them is gone, or if an exhaustive struct, enum or
//! variant gains a member. Either would break the programs of users, so undo the change, and do not edit these lists.
//!
//! `, ..` marks a type that was released as `non_exhaustive` or with a private field. Only such a type may grow.

#![allow(
    deprecated,
    unused_imports,
    reason = "an import is enough to show that a name exists"
)]

macro_rules! fields {
    ($type:ty, ..: $($name:tt)*) => { const _: fn(&$type) = |value| { $(let _ = &value.$name;)* }; };
    ($type:ident $(<$argument:tt>)?: $($name:tt)*) => {
        const _: fn(&$type $(<$argument>)?) = |$type { $($name: _),* }| {};
    };
}

macro_rules! variants {
    ($type:ident, ..: $($name:ident $(($($field:tt)*))?)*) => {
        const _: fn(&$type) -> bool = |value| matches!(value, $($type::$name { $($($field: _),*)? })|*);
    };
    ($type:ident $(<$argument:tt>)?: $($name:ident $(($($field:tt)*))?)*) => {
        const _: fn(&$type $(<$argument>)?) = |value| match value { $($type::$name { $($($field: _),*)? })|* => {} };
    };
}

/// Also for constants.
macro_rules! methods {
    ($type:ty: $($name:ident)*) => { const _: fn() = || { $(let _ = <$type>::$name;)* }; };
}

#[rustfmt::skip]
mod certs;
#[rustfmt::skip]
mod crds;
#[rustfmt::skip]
mod machineconfig;
#[rustfmt::skip]
mod talos;
#[rustfmt::skip]
mod webhook;

/// The deprecated items of the client that have logic of their own.
#[tokio::test]
async fn a_pool_reuses_a_connection_until_it_is_closed() -> anyhow::Result<()> {
    use ichor_ground::{ensure_eq, promptly};
    use ichor_simulator::{ClusterSpec, Fleet, FleetSpec, NodeSpec, Role, Subnet};
    use ichor_talos::{Pool, RebootMode};

    let address = Subnet::claim()?.address(1);
    let fleet = Fleet::start(FleetSpec {
        clusters: vec![ClusterSpec {
            name: "pool".to_owned(),
            ..ClusterSpec::default()
        }],
        nodes: vec![NodeSpec::member(
            "worker",
            &address.to_string(),
            "pool",
            Role::Worker,
        )?],
        ..FleetSpec::default()
    })
    .await?;
    let (node, (dialer, admin)) = (
        fleet.node("worker")?,
        super::site::talos_client(&fleet, "pool")?,
    );
    let now = ichor::runtime::clock::now();
    anyhow::ensure!((admin.not_before()..admin.not_after()).contains(&now));
    let pool = Pool::new(dialer);
    let first = pool.get(address, &admin).await?;
    first.version().await?;
    pool.get(address, &admin).await?.version().await?;
    node.drop_connections().await?;
    promptly("the connection to be closed", || !first.is_usable()).await?;
    let second = pool.get(address, &admin).await?;
    second.reboot_with(RebootMode::PowerCycle).await?;
    let calls = node.calls();
    let is_first = calls
        .iter()
        .map(|call| call.connection == calls[0].connection);
    ensure_eq!(is_first.collect::<Vec<_>>(), [true, true, false]);
    ensure_eq!(calls[2].request["mode"], "POWERCYCLE");
    ensure_eq!(pool.len(), 1);
    Ok(())
}
