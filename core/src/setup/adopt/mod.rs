//! Plans the adoption of running machines: finds the objects whose render equals what each machine runs [adopt-what-runs].
//!
//! The specs say what they can. The rest becomes patches, which machines share where their settings are equal. Each machine is then rendered
//! from these objects as the controller does it, and is blocked if anything differs.

mod blocked;
mod bundle;
mod cluster;
mod image;
mod notes;
mod own;
mod patches;
mod remedies;
mod render;
mod secrecy;
mod sizes;
mod specs;
#[cfg(test)]
mod tests;
mod topics;

pub use blocked::{Blocked, Cause};
pub use bundle::{NoBundle, bundle_of};
pub use own::OwnFile;
pub use patches::Derived;
pub use secrecy::{Reason, SecretText};

use crate::common::version::Minor;
use crate::config::lifetime::Lifetime;
use crate::talos::identity::new_uuid_advice;
use ichor_crds::{
    ADOPTED, Acceptance, AccessMode, BootImage, IdentityMatch, MachineIdentity, MachineRole,
    TalosCluster, TalosConfigPatch, TalosMachine, TalosStorage,
};
use ichor_machineconfig::{Config, Keys, Secrets, Setting, network};
use kube::ResourceExt;
use own::Kept;
use render::Renderer;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::IpAddr;

/// A running machine, as it was read.
#[derive(Clone, Debug)]
pub struct Member {
    /// Its host name, or else its address.
    pub name: String,
    /// The address at which it answered.
    pub address: IpAddr,
    /// Its addresses, without those that Pods have added.
    pub addresses: Vec<IpAddr>,
    /// Its identity.
    pub identity: MachineIdentity,
    /// Version of Talos.
    pub talos_version: String,
    /// The image that it runs.
    pub image: BootImage,
    /// URL of the Image Factory that has built that image, if it names one.
    pub factory: Option<String>,
    /// The disk with Talos.
    pub system_disk: Option<String>,
    /// The configuration that it runs.
    pub config: Config,
}

/// The objects in the namespace. Patches from Secrets contain their text.
#[derive(Default)]
pub struct Stored {
    /// The TalosCluster with the name of the adopted one.
    pub cluster: Option<TalosCluster>,
    /// All machines.
    pub machines: Vec<TalosMachine>,
    /// All patches.
    pub patches: Vec<TalosConfigPatch>,
    /// All storages.
    pub storages: Vec<TalosStorage>,
}

/// Everything that determines a plan.
pub struct Input<'a> {
    /// Name of the TalosCluster.
    pub cluster: &'a str,
    /// Its namespace.
    pub namespace: &'a str,
    /// Name of the Secret with its bundle.
    pub bundle: &'a str,
    /// The content of the bundle.
    pub secrets: &'a Secrets,
    /// Its `kubernetesAccess`.
    pub access: AccessMode,
    /// The machines to adopt.
    pub members: &'a [Member],
    /// The objects that exist.
    pub stored: &'a Stored,
    /// The patch files of a person, in the order in which they were applied.
    pub files: &'a [OwnFile],
    /// Whether the stored objects must already describe the members, as for `--add-machine` (record 0136).
    pub only_adds: bool,
    /// The entry of `spec.accept` with which a person allows a Talos that Ichor does not know.
    pub untested_talos: Option<&'a Acceptance>,
}

impl Input<'_> {
    /// Returns the stored cluster if the plan does not write it.
    fn fixed(&self) -> Option<&TalosCluster> {
        let stored = self.stored.cluster.as_ref();
        stored.filter(|it| self.only_adds || it.is_managed())
    }

    /// Returns `spec.accept` after the adoption. A consent to one change was given for other objects.
    fn accepted(&self) -> Vec<Acceptance> {
        let stored = self.stored.cluster.iter().flat_map(|it| &it.spec.accept);
        let stored = stored.filter(|entry| Lifetime::of(entry) == Lifetime::Standing);
        let given = self.untested_talos.filter(|_| self.fixed().is_none());
        let all: BTreeSet<&Acceptance> = stored.chain(given).collect();
        all.into_iter().cloned().collect()
    }
}

/// The objects to write, and the machines that are left out.
#[derive(Debug)]
pub struct Plan {
    /// The cluster after the adoption.
    pub cluster: TalosCluster,
    /// Whether the cluster is written, because Ichor does not manage it yet.
    pub takes_over: bool,
    /// The new patches, in the order in which they are applied.
    pub patches: Vec<Derived>,
    /// The patches of an unfinished adoption that are no longer needed.
    pub stale: Vec<TalosConfigPatch>,
    /// The machines that are taken over.
    pub machines: Vec<Adopted>,
    /// The names of the members that need nothing, because Ichor already has them.
    pub known: Vec<String>,
    /// The members that are not taken over.
    pub blocked: Vec<Blocked>,
    /// The object names of the cluster's approved machines before the adoption.
    approved: Vec<String>,
    /// What a person should know.
    pub notes: Vec<String>,
}

/// A machine that is taken over.
#[derive(Clone, Debug)]
pub struct Adopted {
    /// Its name for people.
    pub name: String,
    /// Its address.
    pub address: IpAddr,
    /// Version of Talos.
    pub talos_version: String,
    /// Its approved object.
    pub object: TalosMachine,
}

/// A member with its object, and the settings that the stored objects do not give it.
struct Described<'a> {
    member: &'a Member,
    machine: TalosMachine,
    settings: Vec<Setting>,
}

/// Plans an adoption. A cluster is taken over only with one of its control planes, because new ones would lack their settings. Without one,
/// the blocked members are returned.
pub fn plan(input: &Input<'_>) -> Result<Plan, Vec<Blocked>> {
    let fixed = input.fixed();
    let patches = input.stored.patches.iter();
    let (earlier, kept): (Vec<_>, Vec<_>) = patches.partition(|it| {
        let is_own = it
            .labels()
            .get(ADOPTED)
            .is_some_and(|it| it == input.cluster);
        fixed.is_none() && is_own
    });
    let renderer = Renderer::new(input, &kept);
    let (members, mut blocked) = eligible(input, &renderer);
    let cluster = fixed.cloned();
    let Some(cluster) = cluster.or_else(|| cluster::choose(input, &renderer, &members)) else {
        return Err(blocked);
    };
    let Kept {
        cluster,
        mut patches,
        mut notes,
    } = own::keep(input, &renderer, cluster, &members);
    // The settings that are derived are those that the files leave over.
    let files: Vec<_> = patches.iter().map(Derived::with_text).collect();
    let kept: Vec<_> = kept.iter().copied().chain(&files).collect();
    let renderer = Renderer::new(input, &kept);
    let (mut described, mut known) = (Vec::new(), Vec::new());
    for member in members {
        if fixed.is_some() && renderer.is_known(&cluster, member) {
            known.push(member.name.clone());
            continue;
        }
        match renderer.describe(&cluster, member) {
            Ok(one) => described.push(one),
            Err(cause) => blocked.push(Blocked::of(member, cause)),
        }
    }
    let describable: Vec<&Member> = described.iter().map(|one| one.member).collect();
    notes.extend(notes::about(input, &describable));
    notes.extend(
        described
            .iter_mut()
            .filter_map(|one| specs::hold_if_outdated(&cluster, one)),
    );
    notes.extend(
        described
            .iter()
            .filter_map(|one| notes::dropped_taints(one, renderer.stored(one.member)?)),
    );
    let derived = patches::share(input, &kept, &mut described, fixed.is_none());
    let own = patches::by_machine(&derived);
    let mut machines = Vec::new();
    for Described {
        member, machine, ..
    } in described
    {
        let own = own.get(&machine.name_any()).map_or(&[][..], Vec::as_slice);
        let verified = sizes::check(member, own)
            .and_then(|()| renderer.verify(&cluster, member, &machine, own));
        let cause = match verified {
            Ok(()) if input.only_adds && !own.is_empty() => Some(Cause::undescribed(own)),
            other => other.err(),
        };
        match cause {
            Some(cause) => blocked.push(Blocked::of(member, cause)),
            None => machines.push(Adopted {
                name: member.name.clone(),
                address: member.address,
                talos_version: member.talos_version.clone(),
                object: machine,
            }),
        }
    }
    patches.extend(derived);
    let taken: HashSet<_> = machines.iter().map(|it| it.object.name_any()).collect();
    patches.retain(|patch| patch.machines.iter().any(|it| taken.contains(it)));
    let names: HashSet<_> = patches.iter().map(|it| it.object.name_any()).collect();
    let stale = earlier.into_iter();
    let stale = stale.filter(|it| !names.contains(&it.name_any()));
    let approved = input.stored.machines.iter().filter(|it| {
        let cluster = it.spec.cluster_ref.as_ref();
        it.is_approved() && cluster.is_some_and(|it| it.name == input.cluster)
    });
    let plan = Plan {
        approved: approved.map(ResourceExt::name_any).collect(),
        notes,
        takes_over: fixed.is_none(),
        stale: stale.cloned().collect(),
        cluster,
        patches,
        machines,
        known,
        blocked,
    };
    if plan.lacks_control_plane() {
        return Err(plan.blocked);
    }
    Ok(plan)
}

impl Plan {
    /// Whether the cluster would be taken over without a control plane.
    pub fn lacks_control_plane(&self) -> bool {
        let mut roles = self.machines.iter().map(|it| it.object.spec.role);
        self.takes_over && !roles.any(|it| it == Some(MachineRole::ControlPlane))
    }

    /// Returns the approved machines that Ichor would manage although they are not adopted. It could install or change them.
    pub fn left_out(&self) -> Vec<String> {
        let adopted: HashSet<_> = self
            .machines
            .iter()
            .map(|it| it.object.name_any())
            .collect();
        let approved = self.approved.iter().filter(|_| self.takes_over);
        approved
            .filter(|it| !adopted.contains(*it))
            .cloned()
            .collect()
    }

    /// Blocks the machines with these object names.
    pub fn block(&mut self, names: &[String], why: &str) {
        let machines = &mut self.machines;
        let refused = machines.extract_if(.., |it| names.contains(&it.object.name_any()));
        self.blocked.extend(refused.map(|it| Blocked {
            name: it.name,
            address: it.address,
            cause: Cause::Other(why.to_owned()),
        }));
    }
}

impl Member {
    /// Returns the addresses that no other machine can take over. Only these may become `spec.endpoint`.
    pub fn own_addresses(&self) -> Vec<IpAddr> {
        let moving = network::virtual_addresses(&self.config);
        let all = self.addresses.iter().copied();
        all.filter(|it| !moving.contains(it) && !network::is_link_local(*it))
            .collect()
    }

    /// Whether it has answered at one of them, and not through a load balancer or a virtual address.
    pub fn is_at_own_address(&self) -> bool {
        self.own_addresses().contains(&self.address)
    }

    /// Returns the role in its configuration.
    pub fn role(&self) -> MachineRole {
        let main = self.config.documents().first();
        match main.and_then(|it| it.value()["machine"]["type"].as_str()) {
            Some("controlplane" | "init") => MachineRole::ControlPlane,
            _ => MachineRole::Worker,
        }
    }
}

/// Sorts out the members that no object can describe. The others are in the order of their roles and names.
fn eligible<'a>(input: &Input<'a>, renderer: &Renderer<'_>) -> (Vec<&'a Member>, Vec<Blocked>) {
    let mut boards: HashMap<&str, usize> = HashMap::new();
    for member in input.members {
        *boards.entry(&member.identity.uuid).or_default() += 1;
    }
    let (mut members, mut blocked) = (Vec::new(), Vec::new());
    for member in input.members {
        let is_unique = boards.get(member.identity.uuid.as_str()) == Some(&1);
        match obstacle(input, member, renderer.stored(member), is_unique) {
            Some(why) => blocked.push(Blocked::of(member, Cause::Other(why))),
            None => members.push(member),
        }
    }
    members.sort_by_key(|it| (it.role() == MachineRole::Worker, &it.name, it.address));
    (members, blocked)
}

/// The hint for people who try Ichor with `talosctl cluster create docker`.
const NOT_IN_DOCKER: &str = "Talos in Docker has no UUID, physical link or disk; to try Ichor, use QEMU (docs/guides/try-with-qemu.md)";

fn obstacle(
    input: &Input<'_>,
    member: &Member,
    stored: Option<&TalosMachine>,
    is_unique: bool,
) -> Option<String> {
    let (identity, version) = (&member.identity, &member.talos_version);
    let uuid = &identity.uuid;
    let unsupported = match Minor::of(version) {
        Some(release) => release.unsupported(&input.accepted()),
        None => Some("that is no version".to_owned()),
    };
    if let Some(why) = unsupported {
        return Some(format!("it runs Talos {version}, but {why}"));
    }
    if identity.system_uuid().is_none() || identity.macs.is_empty() {
        let missing = if identity.macs.is_empty() {
            "physical network link"
        } else {
            "SMBIOS UUID"
        };
        return Some(format!(
            "it has no {missing}, which Ichor needs to identify a machine. {NOT_IN_DOCKER}"
        ));
    }
    if !is_unique || identity.compare(identity) != IdentityMatch::Same {
        // An approved machine with a new UUID would no longer match its TalosMachine.
        let is_approved = stored.is_some_and(|known| {
            known.is_approved() && known.spec.identity.compare(identity) == IdentityMatch::Same
        });
        let (board, address) = if is_approved {
            ("the other board with that UUID", "ADDRESS".to_owned())
        } else {
            ("it", member.address.to_string())
        };
        return Some(format!(
            "its SMBIOS UUID, serial number and MAC addresses do not identify it; give {board} {}",
            new_uuid_advice(identity, Some(&address))
        ));
    }
    if !member.is_at_own_address() {
        return Some(
            "this is a load balancer or a virtual address, and the machine responds at none of its own. Open port 50000 there, or name the address \
             that always leads to this machine with --nodes".to_owned(),
        );
    }
    let replaced = Keys::of_config(&member.config).replaced_in(&Keys::of_bundle(input.secrets));
    if ["certs.os.crt", "certs.k8s.crt"]
        .iter()
        .all(|it| replaced.contains(it))
    {
        return Some(format!(
            "it belongs to another cluster: machine.ca and the Kubernetes CA differ from the secrets bundle of cluster {}. Check --cluster, \
             --context and --bundle",
            input.cluster
        ));
    }
    let stored = stored?;
    let cluster = stored.spec.cluster_ref.as_ref();
    if let Some(other) = cluster.filter(|it| stored.is_approved() && it.name != input.cluster) {
        return Some(format!(
            "it is the approved machine {uuid} of cluster {}",
            other.name
        ));
    }
    (stored.spec.identity.compare(identity) != IdentityMatch::Same).then(|| {
        format!("TalosMachine {uuid} has another serial number or other MAC addresses; if parts were replaced, delete it")
    })
}
