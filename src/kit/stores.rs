//! The stores of a process, one for each kind.

use super::keys::Kind;
use super::reflector;
use super::store::Store;
use crate::runtime::supervisor::Supervisor;
use ichor_crds::{
    MachineReclaim, TalosAccessRequest, TalosCluster, TalosConfigPatch, TalosEtcdBackup,
    TalosMachine, TalosOperation, TalosStorage,
};
use ichor_webhook::Caches;
use kube::{Client, Resource};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// A kind that each process watches.
pub trait Watched: Kind {
    /// Returns the store of this kind.
    fn store(stores: &Stores) -> &Store<Self>;
}

macro_rules! stores {
    ($($name:ident: $kind:ident),* $(,)?) => {
        /// The stores of this process.
        #[derive(Clone, Debug)]
        pub struct Stores {
            $( $name: Store<$kind>, )*
        }

        impl Stores {
            /// Creates the stores, and watches their kinds in `namespace` until `stop`. If a kind cannot be watched, only its own store
            /// is affected. If the API server is not heard for `timeout`, the webhook does not use the store.
            pub fn watch(
                client: &Client,
                namespace: &str,
                timeout: Duration,
                supervisor: &mut Supervisor,
                stop: &CancellationToken,
            ) -> Self {
                let stores = Self {
                    $( $name: Store::new(timeout), )*
                };
                $(
                    let watch = reflector::run(
                        stores.$name.clone(),
                        client.clone(),
                        namespace.to_owned(),
                        stop.clone(),
                    );
                    supervisor.spawn(format!("watch {}", $kind::plural(&())), watch);
                )*
                stores
            }

            /// Returns the stores for the webhook.
            pub fn caches(&self) -> Caches {
                Caches::default()$( .with(self.$name.clone()) )*
            }
        }

        $(
            impl Watched for $kind {
                fn store(stores: &Stores) -> &Store<Self> {
                    &stores.$name
                }
            }
        )*
    };
}

stores! {
    clusters: TalosCluster,
    machines: TalosMachine,
    reclaims: MachineReclaim,
    operations: TalosOperation,
    patches: TalosConfigPatch,
    storages: TalosStorage,
    access: TalosAccessRequest,
    backups: TalosEtcdBackup,
}
