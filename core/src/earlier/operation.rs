//! Recognises operations that were stored while their kind had no effect.

use ichor_crds::OperationKind::{
    CiliumUpgrade, EtcdRestore, KubernetesUpgrade, ReplaceControlPlane, TalosUpgrade,
};
use ichor_crds::{OperationKind, TalosOperation, TalosOperationStatus};
use k8s_openapi::jiff::Timestamp;

/// The kinds that the first releases stored, but did not carry out.
const ONCE_WITHOUT_EFFECT: [OperationKind; 5] = [
    TalosUpgrade,
    KubernetesUpgrade,
    CiliumUpgrade,
    ReplaceControlPlane,
    EtcdRestore,
];

/// Returns a failure message if an operation may have been stored under a release that did not carry
/// out its kind, so that nobody expects it to start [consent-expires].
///
/// `first_led_at` is when a release that carries out all kinds first led. The leader's Lease has
/// that time.
pub(crate) fn doubt_about_start(
    operation: &TalosOperation,
    first_led_at: Timestamp,
) -> Option<&'static str> {
    let created = operation.metadata.creation_timestamp.as_ref()?;
    let is_in_doubt = created.0.as_second() < first_led_at.as_second()
        && ONCE_WITHOUT_EFFECT.contains(&operation.spec.kind)
        && operation
            .status
            .as_ref()
            .is_none_or(TalosOperationStatus::is_empty);
    is_in_doubt.then_some(
        "the operation was created before this controller started, perhaps when its kind had no effect. Cancel the operation, or resume it",
    )
}
