//! The calls that change a machine, and the scenarios that interrupt them. Each table is also a `match`, so a new variant of `Order` or of
//! `OperationKind` does not compile without its row. The matrix fails if the scenario of a row does not record and send its call.

use crate::crash::points::Scenario::{self, Deadline, OlderUpgrade, Operation, SilentMember};
use ichor_core::talos::calls::{InstallCall, Order, Power};
use ichor_crds::OperationKind::{
    self, ApplyManifests, CaRotation, CiliumUpgrade, EtcdDefragment, EtcdRestore,
    KubernetesUpgrade, PowerOff, Reboot, Remove, ReplaceControlPlane, Reset, Shutdown,
    TalosUpgrade,
};

/// A scenario, and a call of it by the name in `status.machines[].recordedRequest`.
pub type Recorded = (Scenario, &'static str);

macro_rules! for_each_variant {
    ($table:ident: [$row:ty] of $type:ty { $($pattern:pat => $value:expr,)* }) => {
        const $table: &[$row] = &[$($value),*];
        const _: fn($type) = |variant| match variant {
            $($pattern => {})*
        };
    };
}

for_each_variant!(ORDERS: [Recorded] of Order<()> {
    Order::Power((), Power::Reboot { .. }) => (Scenario::Reboot, "Reboot"),
    Order::Power((), Power::Shutdown { .. }) => (Operation(PowerOff), "Shutdown"),
    Order::Reset { .. } => (Operation(Reset), "Reset"),
    Order::WipeEtcd(..) => (Operation(EtcdRestore), "Reset"),
    Order::RecoverEtcd(()) => (Operation(EtcdRestore), "Bootstrap"),
    Order::Install { call: InstallCall::Lifecycle, .. } => (Operation(TalosUpgrade), INSTALL),
    Order::Install { call: InstallCall::Upgrade { .. }, .. } => (OlderUpgrade, "Upgrade"),
    Order::Configure(..) => (Operation(KubernetesUpgrade), "ApplyConfiguration"),
    Order::RemoveMember(..) => (SilentMember, "EtcdRemoveMemberByID"),
    Order::Defragment { .. } => (Operation(EtcdDefragment), "EtcdDefragment"),
    Order::DisarmAlarms(()) => (Operation(EtcdDefragment), "EtcdAlarmDisarm"),
});

for_each_variant!(KINDS: [Option<Recorded>] of OperationKind {
    Reboot => Some((Operation(Reboot), "Reboot")),
    Shutdown => Some((Operation(Shutdown), "Shutdown")),
    PowerOff => Some((Operation(PowerOff), "Shutdown")),
    Reset => Some((Operation(Reset), "Reset")),
    Remove => Some((Operation(Remove), "Reset")),
    ReplaceControlPlane => Some((Operation(ReplaceControlPlane), "Reset")),
    TalosUpgrade => Some((Operation(TalosUpgrade), INSTALL)),
    KubernetesUpgrade => Some((Operation(KubernetesUpgrade), "ApplyConfiguration")),
    CaRotation => Some((Operation(CaRotation), "ApplyConfiguration")),
    EtcdRestore => Some((Operation(EtcdRestore), "Bootstrap")),
    EtcdDefragment => Some((Operation(EtcdDefragment), "EtcdDefragment")),
    // These change only objects of Kubernetes.
    ApplyManifests | CiliumUpgrade => None,
});

/// The installation from Talos 1.13 on. The older call has the same method in another service.
pub const INSTALL: &str = "LifecycleService.Upgrade";

/// The upload of a snapshot. It is no `Order`, because it may be repeated, but the Bootstrap after it must not start from a part of the file.
pub const UPLOAD: &str = "EtcdRecover";

/// Returns the rows of both tables, and that of the shutdown with a deadline. The first one of a scenario is its main call.
pub fn recorded() -> impl Iterator<Item = Recorded> {
    let rows = KINDS.iter().flatten().chain(ORDERS).copied();
    rows.chain([(Deadline, "Shutdown")])
}

/// Whether a call changes a machine. All others only read it.
pub fn changes_machine(description: &str) -> bool {
    let method = plain(description);
    let is_order = ORDERS.iter().any(|(_, order)| plain(order) == method);
    (is_order || method == UPLOAD) && !description.ends_with("(dry run)")
}

/// Returns the method in the description of a call, without its service.
pub fn plain(description: &str) -> &str {
    let call = description.split(' ').next().unwrap_or_default();
    call.rsplit('.').next().unwrap_or_default()
}
