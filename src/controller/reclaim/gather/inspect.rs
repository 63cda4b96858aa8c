//! Reads a machine before its reset: its identity and role, what a reset would wipe, and which approved machines it may be.

use super::{address, check_shutdown, competitors, limited, lock};
use crate::access::{Fresh, Login, Machine, Managed, ReadError};
use crate::controller::reclaim::context::Context;
use crate::kit::live;
use crate::runtime::fence::Fence;
use ichor_core::cluster::volumes::{Fate, Wipe};
use ichor_core::common::text::{field, not_listed};
use ichor_core::reclaim::{
    ApprovedMachine, CompetingReclaim, Facts, Findings, Reading, ReadyNode, Stored, candidates,
    name_of, owns_node,
};
use ichor_core::talos::calls::{Cause, ReadFailure};
use ichor_core::talos::hosted;
use ichor_core::talos::identity::{Sign, has_uuid_of};
use ichor_crds::{
    MachineReclaim, MachineReclaimSpec, MachineRole, NodeAddress, NodeView, ReclaimInspection,
    TalosMachine, is_object_name,
};
use kube::ResourceExt;
use std::net::IpAddr;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Time limit for reading the volumes of a cluster, whose API may be down.
const VOLUMES: Duration = Duration::from_secs(5);

/// Reads the machine for the person who will consent.
pub async fn first(
    context: &Context,
    request: &MachineReclaim,
) -> Result<Reading<Fresh>, ReadError> {
    let (_, mut findings) = inspect(context, request, None).await?;
    let identity = &findings.facts.inspection.identity;
    findings.competitors = competitors(context, request, Some(identity)).await?;
    Ok(Reading::Inspection(Box::new(findings)))
}

/// Reads the machine again under the disruption lock of its cluster, on the connection that will carry the reset. The objects that could
/// forbid the reset are read last, and from the API server, because a store may be out of date [read-live-before-acting].
pub async fn again(
    context: &Context,
    request: &MachineReclaim,
    cluster: Option<String>,
) -> Result<Reading<Fresh>, ReadError> {
    let lock = if let Some(cluster) = &cluster {
        Some(lock(context, request, cluster).await?)
    } else {
        check_shutdown(context, request).await?;
        None
    };
    let (machine, mut findings) = inspect(context, request, lock).await?;
    let fresh = machine.into_fresh();
    findings.competitors = competitors_live(context, request).await?;
    // If the machine was approved while it was read, it is a member of the cluster now.
    let (spec, known) = (&request.spec, &findings.approved);
    let facts = &mut findings.facts;
    findings.approved = approved(context, spec, facts, known, &live::LAST_LISTS).await?;
    Ok(Reading::Fresh(Box::new(findings), fresh))
}

/// Dials the machine and reads it.
async fn inspect(
    context: &Context,
    request: &MachineReclaim,
    lock: Option<Fence>,
) -> Result<(Machine, Findings), ReadError> {
    let address = address(&request.spec)?;
    let visit = Box::pin(visit(context, request, address, lock));
    limited(visit).await.unwrap_or_else(|| {
        let text = format!(
            "{address} could not be read completely within a minute: it or the API server responds too slowly"
        );
        Err(ReadError::Machine(ReadFailure::new(Cause::NotReady, text)))
    })
}

async fn visit(
    context: &Context,
    request: &MachineReclaim,
    address: IpAddr,
    lock: Option<Fence>,
) -> Result<(Machine, Findings), ReadError> {
    let (spec, machines) = (&request.spec, &context.services.machines);
    let access = machines.access(login(spec), address).await?;
    let machine = machines.read(address, access, lock).await?;
    let mut facts = Box::pin(facts(context, request, &machine)).await?;
    machines.still_leads()?;
    let approved = approved(context, spec, &mut facts, &[], &live::LISTS).await?;
    let findings = Findings {
        facts,
        approved,
        competitors: Vec::new(),
    };
    Ok((machine, findings))
}

/// Returns the credentials that a request names.
pub fn login(spec: &MachineReclaimSpec) -> Login<'_> {
    let cluster = spec.cluster_ref.as_ref();
    match &spec.credential_secret_ref {
        Some(secret) => Login::Secret(&secret.name),
        None => Login::Cluster(cluster.map_or("", |cluster| &cluster.name)),
    }
}

async fn facts(
    context: &Context,
    request: &MachineReclaim,
    machine: &Machine,
) -> Result<Facts, ReadError> {
    let (spec, machines) = (&request.spec, &context.services.machines);
    let said = &machine.description;
    let named = spec.cluster_ref.as_ref();
    let named = named.map(|cluster| cluster.name.as_str());
    let owner = machines.owner(machine, named).await?;
    let role = said.role.ok_or_else(|| {
        let text = format!(
            "{} does not say whether it is a control plane or a worker",
            spec.address
        );
        ReadError::Machine(ReadFailure::new(Cause::NotReady, text))
    })?;
    let volumes = machine.volumes().await?;
    let short = |text: &Option<String>, max| text.as_deref().and_then(|text| field(text, max));
    let cluster = owner.cluster.as_ref();
    let mut facts = Facts {
        cluster_id_agrees: cluster
            .is_some_and(|own| Some(own.bundle.cluster_id()) == said.cluster_id.as_deref()),
        endpoint: cluster.map(|own| own.object.spec.endpoint.clone()),
        claims_only: owner.claimed,
        inspection: ReclaimInspection {
            identity: said.identity.clone(),
            manufacturer: field(&said.manufacturer, 256),
            product: field(&said.product, 256),
            hostname: short(&said.hostname, 253),
            role: Some(role),
            talos_version: field(&said.version, 64),
            cluster_id: short(&said.cluster_id, 128),
            cluster_name: short(&said.cluster_name, 253),
            managed_cluster: cluster.map(|own| own.name.clone()),
            stage: said.stage.clone(),
            boot_id: said.boot_id.clone(),
            wiped: volumes.wiped,
            kept: volumes.kept,
            kept_not_listed: not_listed(volumes.more_kept),
            macs_not_listed: not_listed(said.more_macs),
            ..ReclaimInspection::default()
        },
        node_identity: said.node_identity.clone(),
        other_links: said.other_links.clone(),
        proxy_not_used: machine.proxy_not_used(),
        too_much_to_show: volumes.omitted,
        may_be_unreadable: volumes.may_be_unreadable,
        ..Facts::default()
    };
    let configuration = machine.current_configuration().await?;
    facts.hosted = configuration.and_then(|(_, config)| hosted::declared(&config));
    if role == MachineRole::ControlPlane {
        let before = request.status.as_ref();
        let before = before.and_then(|status| status.inspection.as_ref());
        let last = before.and_then(|seen| seen.etcd_member_id.as_deref());
        let ungraceful = spec.force_ungraceful == Some(true);
        let etcd = Box::pin(machines.etcd(machine, cluster, last, ungraceful)).await?;
        facts.add_etcd(etcd);
    }
    if let Some(own) = cluster {
        add_node(context, own, said.node_name.as_deref(), &mut facts).await;
        if let Some(node) = &said.node_name {
            let mut wipe = Wipe::of(node, Fate::Abrupt);
            wipe.add(node.clone(), machine.kept_mounts().await?);
            let impact =
                tokio::time::timeout(VOLUMES, Box::pin(machines.impact(&own.name, &wipe))).await;
            facts.impact = Some(impact.ok().flatten().ok_or(()));
        }
    }
    Ok(facts)
}

/// Adds the Kubernetes Node, so that the person sees what will happen to it. It is read again before it is deleted. If it cannot be read,
/// the inspection says so, and the machine can still be wiped.
async fn add_node(context: &Context, own: &Managed, node_name: Option<&str>, facts: &mut Facts) {
    let seen = &facts.inspection;
    let Some(hostname) = name_of(seen) else {
        return;
    };
    // The kubelet may have a custom nodeName. This Node is kept, so it must be shown.
    let name = node_name
        .filter(|name| is_object_name(name))
        .map_or_else(|| hostname.clone(), str::to_owned);
    let uuid = seen.identity.system_uuid();
    facts.node_name = Some(name.clone());
    let machines = &context.services.machines;
    match machines.node(own, &name).await {
        Ok(found) => {
            if found.as_ref().is_some_and(|it| {
                it.is_ready && (it.has_placeholder || has_uuid_of(&it.system_uuid, uuid))
            }) {
                let pods = match machines.nodes(own, None) {
                    Ok(nodes) => Box::pin(nodes.pods(&name, None)).await.ok(),
                    Err(_) => None,
                };
                let name = name.clone();
                facts.ready_node = Some(ReadyNode { name, pods });
            }
            facts.inspection.node = found.map(|found| NodeView {
                matches: name == hostname && has_uuid_of(&found.system_uuid, uuid),
                name,
            });
        }
        Err(error) => {
            facts.node_unavailable = Some(format!(
                "Kubernetes node {name} could not be read and may have to be deleted manually: {error}"
            ));
        }
    }
}

/// Reads all requests from the API server, after the last reading of the machine.
async fn competitors_live(
    context: &Context,
    request: &MachineReclaim,
) -> Result<Vec<CompetingReclaim>, ReadError> {
    let (permits, api) = (&live::LAST_LISTS, &context.requests_raw);
    let all = live::list_with(permits, api, None, |object| {
        Some(match Stored::read(object)? {
            Stored::Known(request) => Ok(CompetingReclaim::of(&request)),
            Stored::Unreadable(name) => {
                let namespace = request.namespace().unwrap_or_default();
                let text = format!(
                    "MachineReclaim {name} has a recorded reset but cannot be decoded, so it may act on this machine; \
                     when its machine is wiped, delete it: kubectl delete machinereclaim {name} -n {namespace}"
                );
                Err(ReadError::Machine(ReadFailure::new(Cause::NotReady, text)))
            }
        })
    });
    all.await?.into_iter().collect()
}

/// Finds the approved machines that the inspected one is or may be. They are read from the API server, because a machine may just have been
/// approved. If an approved machine has the Node of the inspected one, that is added to `facts`.
///
/// `known` are the results of the last call. A machine that answered at another address then is not dialled again. `permits` are
/// for the list.
async fn approved(
    context: &Context,
    spec: &MachineReclaimSpec,
    facts: &mut Facts,
    known: &[ApprovedMachine],
    permits: &Semaphore,
) -> Result<Vec<ApprovedMachine>, ReadError> {
    let seen = &facts.inspection;
    let mut shares_node = false;
    let machines = live::list_with(permits, &context.machines_live, None, |machine| {
        if let Some(name) = &facts.node_name {
            shares_node |= owns_node(&machine, seen, name);
        }
        let found = candidates(std::slice::from_ref(&machine), seen, &spec.address);
        let is_other = found.is_ok_and(|found| found.is_empty());
        (!is_other).then_some(machine)
    });
    let machines = machines.await?;
    if shares_node {
        facts.mark_node_as_shared();
    }
    let found = candidates(&machines, &facts.inspection, &spec.address);
    let mut approved = Vec::new();
    for (sign, machine) in found.map_err(ReadError::Machine)? {
        let uuid = machine.name_any().parse().ok();
        let mut known = known.iter().filter(|known| known.elsewhere);
        let answered = known.any(|known| Some(known.uuid) == uuid);
        let elsewhere = matches!(sign, Sign::Place(_))
            && (answered || Box::pin(is_elsewhere(context, spec, machine)).await);
        approved.extend(ApprovedMachine::new(machine, sign, elsewhere));
        if !elsewhere {
            // This machine is a reason to refuse, and each further one that does not answer takes time.
            break;
        }
    }
    Ok(approved)
}

/// Whether an approved machine answers with its own UUID at its own address, which is not that of the request.
async fn is_elsewhere(
    context: &Context,
    spec: &MachineReclaimSpec,
    machine: &TalosMachine,
) -> bool {
    let Some((own, cluster)) = location(machine) else {
        return false;
    };
    if address(spec).is_ok_and(|asked| asked == own) {
        return false;
    }
    let read = context.services.machines.identity(&cluster, own).await;
    let read = read.and_then(|identity| identity.system_uuid());
    let uuids = read.zip(machine.spec.identity.system_uuid());
    uuids.is_some_and(|(read, own)| read.same_board(own))
}

/// Returns the address and the cluster of an approved machine.
pub fn location(machine: &TalosMachine) -> Option<(IpAddr, String)> {
    let cluster = machine.spec.cluster_ref.as_ref()?.name.clone();
    let address = machine.dial_endpoint()?.parse::<NodeAddress>().ok()?.ip();
    Some((address, cluster))
}
