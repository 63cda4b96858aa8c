//! Plans the adoption of running machines, by finding the objects whose render equals the
//! configuration that each machine runs [adopt-what-runs].
//!
//! Settings go into the specs where a field exists for them. The other settings become patches,
//! which machines with equal settings share. Each machine is then rendered from these objects in
//! the same way as in the controller, and is blocked if anything differs.

mod blocked;
mod bundle;
mod cluster;
mod image;
mod notes;
mod overrides;
mod own;
mod patches;
mod remedies;
mod render;
pub mod secrecy;
mod sizes;
mod specs;
#[cfg(test)]
mod tests;
mod topics;

pub use blocked::{Blocked, Cause};
pub use bundle::{NoBundle, bundle_of};
pub use own::OwnFile;
pub use patches::Derived;

use crate::common::version::Minor;
use crate::config::lifetime::Lifetime;
use crate::talos::identity::new_uuid_advice;
use ichor_crds::{
    ADOPTED, Acceptance, AccessMode, BootImage, IdentityMatch, MachineIdentity, MachineRole,
    TalosCluster, TalosConfigPatch, TalosMachine, TalosStorage,
};
use ichor_machineconfig::{Config, Keys, Secrets, Setting, network};
use kube::ResourceExt;
use own::FilePatches;
use render::Renderer;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::IpAddr;

/// A running machine, as it was read.
#[derive(Clone, Debug)]
pub struct Member {
    /// The host name of the machine, or else its address.
    pub name: String,
    /// The address at which the machine responded.
    pub address: IpAddr,
    /// The addresses of the machine, without those that Pods have added.
    pub addresses: Vec<IpAddr>,
    /// The UUID, serial number and MAC addresses of the machine.
    pub identity: MachineIdentity,
    /// Version of Talos.
    pub talos_version: String,
    /// The image that the machine runs.
    pub image: BootImage,
    /// URL of the Image Factory that built the running image, if the machine reports a factory.
    pub factory: Option<String>,
    /// The disk on which Talos is installed.
    pub system_disk: Option<String>,
    /// The configuration that the machine runs.
    pub config: Config,
}

/// The objects that already exist in the namespace. Patches that refer to a Secret have their text
/// filled in.
#[derive(Default)]
pub struct Stored {
    /// The TalosCluster that is being adopted, if it exists already.
    pub cluster: Option<TalosCluster>,
    /// All machines.
    pub machines: Vec<TalosMachine>,
    /// All patches.
    pub patches: Vec<TalosConfigPatch>,
    /// All TalosStorages.
    pub storages: Vec<TalosStorage>,
}

/// Everything that determines a plan.
pub struct Input<'a> {
    /// Name of the TalosCluster.
    pub cluster: &'a str,
    /// Namespace of the TalosCluster.
    pub namespace: &'a str,
    /// Name of the Secret that holds the secrets bundle.
    pub bundle: &'a str,
    /// The content of the bundle.
    pub secrets: &'a Secrets,
    /// The value for the cluster's `spec.kubernetesAccess`.
    pub access: AccessMode,
    /// The machines to adopt.
    pub members: &'a [Member],
    /// The objects that exist.
    pub stored: &'a Stored,
    /// The user's own patch files, in the order in which they were applied to the machines.
    pub files: &'a [OwnFile],
    /// Whether the stored objects must already describe the members, as for `--add-machine`
    /// (record 0136).
    pub only_adds: bool,
    /// The entry for `spec.accept` with which the user allows an untested Talos release.
    pub untested_talos: Option<&'a Acceptance>,
}

impl Input<'_> {
    /// Returns the stored cluster if the adoption must leave it unchanged, because Ichor already
    /// manages it or the adoption only adds machines.
    fn fixed_cluster(&self) -> Option<&TalosCluster> {
        self.stored
            .cluster
            .as_ref()
            .filter(|cluster| self.only_adds || cluster.is_managed())
    }

    /// Returns `spec.accept` after the adoption. Entries that allow a single change are dropped,
    /// because they were given for the objects that existed before.
    fn accepted(&self) -> Vec<Acceptance> {
        let standing = self
            .stored
            .cluster
            .iter()
            .flat_map(|cluster| &cluster.spec.accept)
            .filter(|entry| Lifetime::of(entry) == Lifetime::Standing);
        let given = if self.fixed_cluster().is_none() {
            self.untested_talos
        } else {
            None
        };
        let all: BTreeSet<&Acceptance> = standing.chain(given).collect();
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
    /// Warnings for the user.
    pub notes: Vec<String>,
}

/// A machine that is taken over.
#[derive(Clone, Debug)]
pub struct Adopted {
    /// The name of the machine in messages.
    pub name: String,
    /// The address of the machine.
    pub address: IpAddr,
    /// Version of Talos.
    pub talos_version: String,
    /// The approved TalosMachine to store.
    pub object: TalosMachine,
}

/// A member with its planned TalosMachine, and the settings that still need new patches.
struct Described<'a> {
    member: &'a Member,
    machine: TalosMachine,
    settings: Vec<Setting>,
}

/// Plans an adoption. Taking over a cluster requires at least one of its control planes, because
/// new control planes would otherwise lack the settings of that role. If no control plane can be
/// adopted, the error has the blocked members.
pub fn plan(input: &Input<'_>) -> Result<Plan, Vec<Blocked>> {
    let fixed_cluster = input.fixed_cluster();
    // An unfinished earlier adoption may have left patches behind. Those are derived again.
    let (leftovers, kept): (Vec<_>, Vec<_>) = input.stored.patches.iter().partition(|patch| {
        let is_from_adoption = patch
            .labels()
            .get(ADOPTED)
            .is_some_and(|cluster| cluster == input.cluster);
        fixed_cluster.is_none() && is_from_adoption
    });
    let renderer = Renderer::new(input, &kept);
    let (members, mut blocked) = split_by_eligibility(input, &renderer);
    let Some(cluster) = fixed_cluster
        .cloned()
        .or_else(|| cluster::choose(input, &renderer, &members))
    else {
        return Err(blocked);
    };
    let FilePatches {
        cluster,
        mut patches,
        mut notes,
        ..
    } = own::convert_files(input, &renderer, cluster, &members);
    // Render with the user's files from here on, so that only the remaining settings are derived.
    let files: Vec<_> = patches.iter().map(Derived::with_text).collect();
    let kept: Vec<_> = kept.iter().copied().chain(&files).collect();
    let renderer = Renderer::new(input, &kept);
    let mut described = Vec::new();
    let mut known = Vec::new();
    for member in members {
        if fixed_cluster.is_some() && renderer.is_already_managed(&cluster, member) {
            known.push(member.name.clone());
            continue;
        }
        match renderer.describe(&cluster, member) {
            Ok(description) => described.push(description),
            Err(cause) => blocked.push(Blocked::of(member, cause)),
        }
    }
    let describable: Vec<&Member> = described
        .iter()
        .map(|description| description.member)
        .collect();
    notes.extend(notes::warnings(input, &describable));
    for description in &mut described {
        notes.extend(specs::hold_if_outdated(&cluster, description));
    }
    notes.extend(described.iter().filter_map(|description| {
        notes::dropped_taints(description, renderer.stored_machine(description.member)?)
    }));
    let derived = patches::group_settings(input, &kept, &mut described, fixed_cluster.is_none());
    let Verified {
        machines,
        undescribed,
    } = verify_all(
        input,
        &renderer,
        &cluster,
        described,
        &derived,
        &mut blocked,
    );
    let patched = machines.iter().chain(&undescribed);
    notes.extend(overrides::warnings(
        input, &renderer, &cluster, patched, &derived,
    ));
    patches.extend(derived);
    // Drop the patches that only blocked machines would get.
    let adopted: HashSet<_> = machines
        .iter()
        .map(|machine| machine.object.name_any())
        .collect();
    patches.retain(|patch| patch.machines.iter().any(|name| adopted.contains(name)));
    let patch_names: HashSet<_> = patches
        .iter()
        .map(|patch| patch.object.name_any())
        .collect();
    let stale = leftovers
        .into_iter()
        .filter(|patch| !patch_names.contains(&patch.name_any()));
    let approved = input.stored.machines.iter().filter(|machine| {
        let reference = machine.spec.cluster_ref.as_ref();
        machine.is_approved() && reference.is_some_and(|reference| reference.name == input.cluster)
    });
    let plan = Plan {
        approved: approved.map(ResourceExt::name_any).collect(),
        notes,
        takes_over: fixed_cluster.is_none(),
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

/// The machines whose render with the new patches equals their configuration.
#[derive(Default)]
struct Verified {
    /// The machines that can be adopted.
    machines: Vec<Adopted>,
    /// The machines that `--add-machine` blocks until the user has created their patch.
    undescribed: Vec<Adopted>,
}

/// Renders each described machine with its share of the `derived` patches. Adds the machines that
/// cannot be adopted to `blocked`.
fn verify_all(
    input: &Input<'_>,
    renderer: &Renderer<'_>,
    cluster: &TalosCluster,
    described: Vec<Described<'_>>,
    derived: &[Derived],
    blocked: &mut Vec<Blocked>,
) -> Verified {
    let by_machine = patches::by_machine(derived);
    let mut result = Verified::default();
    for Described {
        member, machine, ..
    } in described
    {
        let own = by_machine
            .get(&machine.name_any())
            .map_or(&[][..], Vec::as_slice);
        let verified = sizes::check(member, own)
            .and_then(|()| renderer.verify(cluster, member, &machine, own));
        let adopted = Adopted {
            name: member.name.clone(),
            address: member.address,
            talos_version: member.talos_version.clone(),
            object: machine,
        };
        match verified {
            Err(cause) => blocked.push(Blocked::of(member, cause)),
            Ok(()) if input.only_adds && !own.is_empty() => {
                blocked.push(Blocked::of(member, Cause::undescribed(own)));
                result.undescribed.push(adopted);
            }
            Ok(()) => result.machines.push(adopted),
        }
    }
    result
}

impl Plan {
    /// Whether the cluster would be taken over without a control plane.
    pub fn lacks_control_plane(&self) -> bool {
        self.takes_over
            && !self
                .machines
                .iter()
                .any(|machine| machine.object.spec.role == Some(MachineRole::ControlPlane))
    }

    /// Returns the names of the approved TalosMachines that are not adopted. Once Ichor takes over
    /// the cluster, it would manage these machines too, and could install or change them.
    pub fn unadopted_approved_machines(&self) -> Vec<String> {
        if !self.takes_over {
            return Vec::new();
        }
        let adopted: HashSet<_> = self
            .machines
            .iter()
            .map(|machine| machine.object.name_any())
            .collect();
        self.approved
            .iter()
            .filter(|name| !adopted.contains(*name))
            .cloned()
            .collect()
    }

    /// Blocks the machines with these object names.
    pub fn block(&mut self, names: &[String], why: &str) {
        let machines = &mut self.machines;
        let refused = machines.extract_if(.., |machine| names.contains(&machine.object.name_any()));
        self.blocked.extend(refused.map(|machine| Blocked {
            name: machine.name,
            address: machine.address,
            cause: Cause::Other(why.to_owned()),
        }));
    }
}

impl Member {
    /// Returns the addresses of the machine that are neither virtual IPs nor link-local. Only such
    /// an address may become `spec.endpoint`, because no other machine can take it over.
    pub fn own_addresses(&self) -> Vec<IpAddr> {
        let virtual_ips = network::virtual_addresses(&self.config);
        self.addresses
            .iter()
            .copied()
            .filter(|address| !virtual_ips.contains(address) && !network::is_link_local(*address))
            .collect()
    }

    /// Whether the machine responded at one of its [`Self::own_addresses`], and not through a load
    /// balancer or a virtual IP.
    pub fn is_at_own_address(&self) -> bool {
        self.own_addresses().contains(&self.address)
    }

    /// Returns the role in the machine's configuration.
    pub fn role(&self) -> MachineRole {
        let main = self.config.documents().first();
        match main.and_then(|document| document.value()["machine"]["type"].as_str()) {
            Some("controlplane" | "init") => MachineRole::ControlPlane,
            _ => MachineRole::Worker,
        }
    }
}

/// Splits the members into those that may be adopted and those with an [`obstacle`]. The former are
/// sorted with the control planes first, and then by name.
fn split_by_eligibility<'a>(
    input: &Input<'a>,
    renderer: &Renderer<'_>,
) -> (Vec<&'a Member>, Vec<Blocked>) {
    let mut uuid_counts: HashMap<&str, usize> = HashMap::new();
    for member in input.members {
        *uuid_counts.entry(&member.identity.uuid).or_default() += 1;
    }
    let mut members = Vec::new();
    let mut blocked = Vec::new();
    for member in input.members {
        let is_unique = uuid_counts.get(member.identity.uuid.as_str()) == Some(&1);
        match obstacle(input, member, renderer.stored_machine(member), is_unique) {
            Some(why) => blocked.push(Blocked::of(member, Cause::Other(why))),
            None => members.push(member),
        }
    }
    members.sort_by_key(|member| {
        (
            member.role() == MachineRole::Worker,
            &member.name,
            member.address,
        )
    });
    (members, blocked)
}

/// The hint for people who try Ichor with `talosctl cluster create docker`.
const NOT_IN_DOCKER: &str = "Talos in Docker has no UUID, physical link or disk; to try Ichor, use QEMU (docs/guides/try-with-qemu.md)";

/// Returns why a member cannot be adopted, whatever its settings are. `is_unique` says whether no
/// other member has the same UUID.
fn obstacle(
    input: &Input<'_>,
    member: &Member,
    stored: Option<&TalosMachine>,
    is_unique: bool,
) -> Option<String> {
    let identity = &member.identity;
    let version = &member.talos_version;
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
    // An identity that cannot tell machines apart does not even match itself.
    let is_identifiable = identity.compare(identity) == IdentityMatch::Same;
    if !is_unique || !is_identifiable {
        // If this machine is already approved, advise a new UUID for the other board. With a new
        // UUID, this machine would no longer match its TalosMachine.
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
        .all(|field| replaced.contains(field))
    {
        return Some(format!(
            "it belongs to another cluster: machine.ca and the Kubernetes CA differ from the secrets bundle of cluster {}. Check --cluster, \
             --context and --bundle",
            input.cluster
        ));
    }
    let stored = stored?;
    if let Some(other) = &stored.spec.cluster_ref
        && stored.is_approved()
        && other.name != input.cluster
    {
        return Some(format!(
            "it is the approved machine {uuid} of cluster {}",
            other.name
        ));
    }
    (stored.spec.identity.compare(identity) != IdentityMatch::Same).then(|| {
        format!("TalosMachine {uuid} has another serial number or other MAC addresses; if parts were replaced, correct its identity in Git and each patch with an old MAC address, and delete it")
    })
}
