//! Reads objects from the API server into an [`Inventory`], from which the states of clusters and
//! machines are derived. It uses one-off reads instead of watches.

use super::Assessed;
use crate::actions::api::error::{ActionError, bounded};
use crate::actions::api::find::named;
use crate::actions::api::object::{Namespaced, of_cluster};
use crate::actions::machine::discovery;
use crate::runtime::clock;
use http_body_util::BodyExt as _;
use ichor_core::common::text::listed;
use ichor_core::overview::watch::Pending;
use ichor_core::overview::{Installation, Inventory, LEADER_LEASE, Level, briefs, sentences};
use ichor_core::setup::discovery::Reason;
use ichor_core::{InPart, Parsed};
use ichor_crds::{
    Approval, MachineReclaim, NodeAddress, TalosAccessRequest, TalosCluster, TalosConfigPatch,
    TalosEtcdBackup, TalosMachine, TalosOperation, TalosStorage,
};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Event;
use k8s_openapi::jiff::{Timestamp, fmt::rfc2822};
use kube::api::{GetParams, ListParams};
use kube::core::Request;
use kube::{Api, Client, Resource as _, ResourceExt as _};
use std::collections::HashSet;

/// Number of objects in one page of a list, which limits how many are in memory at once.
const PAGE_SIZE: u32 = 500;

/// Reads the state of the controller and the webhook from the leader's Lease. If the read fails,
/// their state is reported as unknown.
pub async fn read_installation(client: &Client, namespace: &str) -> Installation {
    // A raw request keeps the response's `Date` header. The Lease is compared with that time, so
    // that the clock of the user's computer does not matter.
    let response = async {
        let request = Request::new(Lease::url_path(&(), Some(namespace)))
            .get(LEADER_LEASE, &GetParams::default())
            .map_err(kube::Error::BuildRequest)?;
        let (head, body) = client.send(request.map(Into::into)).await?.into_parts();
        Ok((head, body.collect().await?.to_bytes()))
    };
    let (head, body) = match bounded("reading the Lease", response).await {
        Ok(response) => response,
        Err(error) => return Installation::not_known(&error.to_string()),
    };
    let now = server_time(&head.headers).unwrap_or_else(clock::now);
    match head.status.as_u16() {
        200 => match serde_json::from_slice(&body) {
            Ok(lease) => Installation::of(Some(&lease), namespace, now),
            Err(error) => Installation::not_known(&error.to_string()),
        },
        404 => Installation::of(None, namespace, now),
        403 => Installation::not_known(
            "you may not get it. The role ichor-viewer of this release allows that",
        ),
        _ => Installation::not_known(&format!("the API server responds {}", head.status)),
    }
}

/// Returns the time in the `Date` header of a response.
fn server_time(headers: &http::HeaderMap) -> Option<Timestamp> {
    let date = headers.get(http::header::DATE)?;
    rfc2822::DateTimeParser::new()
        .parse_timestamp(date.as_bytes())
        .ok()
}

/// Returns an inventory with one machine, and the objects that its state depends on.
pub async fn inventory_for_machine(
    client: &Client,
    machine: &TalosMachine,
) -> Result<Inventory, ActionError> {
    let namespace = machine.namespace().unwrap_or_default();
    let mut reader = Reader::new(client, &namespace).await;
    if let Some(cluster) = &machine.spec.cluster_ref {
        reader.add::<TalosCluster>(&named(&cluster.name)).await?;
        reader
            .add::<TalosOperation>(&of_cluster(&cluster.name))
            .await?;
    }
    reader.insert(machine);
    // The next steps for a fault depend on the other machines, and on the patches.
    let level = reader
        .inventory
        .machine(&machine.name_any(), clock::now())
        .level;
    if let (Some(cluster), Level::Broken | Level::Waiting) = (&machine.spec.cluster_ref, level) {
        reader
            .add::<TalosMachine>(&of_cluster(&cluster.name))
            .await?;
        reader
            .add::<TalosConfigPatch>(&ListParams::default())
            .await?;
        // The list has replaced the machine. Restore the version that the caller has read.
        reader.insert(machine);
    }
    Ok(reader.inventory)
}

/// Returns an inventory with one cluster, its machines, and the objects that their states depend
/// on.
pub async fn inventory_for_cluster(
    client: &Client,
    cluster: &TalosCluster,
    machines: &[Parsed<TalosMachine>],
) -> Result<Inventory, ActionError> {
    let namespace = cluster.namespace().unwrap_or_default();
    let mut reader = Reader::new(client, &namespace).await;
    reader
        .add::<TalosOperation>(&of_cluster(&cluster.name_any()))
        .await?;
    // These kinds have no field selector for the cluster, so all their objects are listed.
    let all = &ListParams::default();
    reader.add::<TalosEtcdBackup>(all).await?;
    reader.add::<MachineReclaim>(all).await?;
    reader.add::<TalosConfigPatch>(all).await?;
    reader.add::<TalosStorage>(all).await?;
    reader.insert(cluster);
    for machine in machines {
        reader.insert(machine.object());
    }
    let machine_addresses = machines
        .iter()
        .filter_map(|machine| cluster_and_address(machine));
    reader
        .add_orphans(&[cluster.name_any()], &machine_addresses.collect())
        .await?;
    Ok(reader.inventory)
}

/// Returns an inventory with the objects of a kind that match a field selector, and the objects
/// that their states depend on.
pub async fn inventory_for_kind<K: Assessed + Namespaced>(
    client: &Client,
    namespace: &str,
    selector: &ListParams,
) -> Result<Inventory, ActionError> {
    let mut reader = Reader::new(client, namespace).await;
    if K::KIND == TalosCluster::KIND {
        reader.add::<TalosMachine>(&ListParams::default()).await?;
    }
    if K::KIND == TalosMachine::KIND {
        reader.add::<TalosCluster>(&ListParams::default()).await?;
    }
    if [TalosCluster::KIND, TalosMachine::KIND].contains(&K::KIND) {
        reader.add::<TalosOperation>(&ListParams::default()).await?;
    }
    reader.add::<K>(selector).await?;
    Ok(reader.inventory)
}

/// Returns an inventory with all objects.
pub async fn inventory_for_namespace(
    client: &Client,
    namespace: &str,
) -> Result<Inventory, ActionError> {
    read_namespace(client, namespace, &mut Pending::default()).await
}

/// Returns an inventory with all objects, and the further facts that a watch needs.
pub async fn inventory_with_pending(
    client: &Client,
    namespace: &str,
) -> Result<(Inventory, Pending), ActionError> {
    let mut pending = Pending::default();
    let inventory = read_namespace(client, namespace, &mut pending).await?;
    Ok((inventory, pending))
}

async fn read_namespace(
    client: &Client,
    namespace: &str,
    pending: &mut Pending,
) -> Result<Inventory, ActionError> {
    let mut reader = Reader::new(client, namespace).await;
    let all = &ListParams::default();
    reader
        .add_and_visit(all, |operation| {
            pending.add_operation(operation, clock::now());
        })
        .await?;
    let mut clusters = Vec::new();
    reader
        .add_and_visit(all, |cluster: &TalosCluster| {
            clusters.push(cluster.name_any());
            pending.add_cluster(cluster);
        })
        .await?;
    let mut machine_addresses = HashSet::new();
    reader
        .add_and_visit(all, |machine| {
            machine_addresses.extend(cluster_and_address(machine));
            pending.add_machine(machine, clock::now());
        })
        .await?;
    reader
        .add_and_visit(all, |backup: &TalosEtcdBackup| {
            let status = backup.status.as_ref();
            let observed = status.and_then(|status| status.observed_generation);
            pending.add_spec(backup, &backup.spec.cluster_ref.name, observed);
        })
        .await?;
    reader.add::<MachineReclaim>(all).await?;
    reader
        .add_and_visit(all, |patch: &TalosConfigPatch| pending.add_patch(patch))
        .await?;
    reader.add::<TalosAccessRequest>(all).await?;
    reader.add_orphans(&clusters, &machine_addresses).await?;
    reader
        .add_and_visit(all, |storage: &TalosStorage| {
            let status = storage.status.as_ref();
            let observed = status.and_then(|status| status.observed_generation);
            pending.add_spec(storage, &storage.spec.cluster_ref.name, observed);
        })
        .await?;
    Ok(reader.inventory)
}

/// Returns the cluster and the address of a machine that is not rejected.
fn cluster_and_address(machine: &TalosMachine) -> Option<(String, NodeAddress)> {
    let cluster = machine.spec.cluster_ref.as_ref()?.name.clone();
    let address = machine.dial_endpoint()?.parse().ok()?;
    (machine.spec.approval != Approval::Rejected).then_some((cluster, address))
}

/// Returns advice if a cluster waits for the user to run `resume`, `confirm` or `accept`. A failed
/// read returns `None`, because the advice is optional.
pub async fn awaited_command_hint(
    client: &Client,
    namespace: &str,
    cluster: &str,
) -> Option<String> {
    let inventory = inventory_for_kind::<TalosMachine>(client, namespace, &of_cluster(cluster))
        .await
        .ok()?;
    let mut items = inventory.items(clock::now());
    items.retain(|item| {
        item.cluster == cluster
            && ["Failed", "Paused", "Unconfirmed", "AwaitingAcceptance"]
                .contains(&item.assessment.reason.as_str())
    });
    let first = briefs(&items, &inventory, clock::now())
        .into_iter()
        .next()?;
    let steps = sentences(&first.steps, namespace);
    Some(format!(
        "Waiting for you: {}. {steps}",
        listed(&first.subjects)
    ))
}

/// Reads objects into an inventory.
struct Reader<'a> {
    client: &'a Client,
    namespace: &'a str,
    inventory: Inventory,
}

impl<'a> Reader<'a> {
    async fn new(client: &'a Client, namespace: &'a str) -> Self {
        let installation = read_installation(client, namespace).await;
        let mut inventory = Inventory::new(installation.controller.clone());
        inventory.set_installation(installation);
        namespace.clone_into(&mut inventory.namespace);
        Self {
            client,
            namespace,
            inventory,
        }
    }

    fn insert<K: Assessed>(&mut self, object: &K) {
        self.inventory
            .insert(&object.name_any(), object.digest(clock::now()));
        object.add_work(&mut self.inventory.agenda);
    }

    /// Adds the orphans that discovery has reported for these clusters. An orphan belongs to a
    /// cluster, but has no TalosMachine. `machine_addresses` has the cluster and the address of
    /// each TalosMachine, and those addresses are left out.
    async fn add_orphans(
        &mut self,
        clusters: &[String],
        machine_addresses: &HashSet<(String, NodeAddress)>,
    ) -> Result<(), ActionError> {
        let events: Api<Event> = Api::namespaced(self.client.clone(), self.namespace);
        let about_clusters = ListParams::default().fields("involvedObject.kind=TalosCluster");
        let events = match bounded("reading the Events", events.list(&about_clusters)).await {
            Err(error) if error.is_forbidden() => Vec::new(),
            listed => listed?.items,
        };
        for cluster in clusters {
            let own = events
                .iter()
                .filter(|event| event.involved_object.name.as_ref() == Some(cluster));
            let mut orphans = discovery::addresses(own, Reason::Orphan);
            orphans.retain(|address| !machine_addresses.contains(&(cluster.clone(), *address)));
            self.inventory
                .set_orphans(cluster, orphans.iter().map(ToString::to_string).collect());
        }
        Ok(())
    }

    /// Adds the objects of a kind, or notes that the user may not read them.
    async fn add<K: Assessed + Namespaced>(
        &mut self,
        selector: &ListParams,
    ) -> Result<(), ActionError> {
        self.add_and_visit(selector, |_: &K| {}).await
    }

    /// Works like [`Self::add`], and also calls `visit` with each object.
    async fn add_and_visit<K: Assessed + Namespaced>(
        &mut self,
        selector: &ListParams,
        mut visit: impl FnMut(&K),
    ) -> Result<(), ActionError> {
        let visited = visit_all(self.client, self.namespace, selector, |object: &K| {
            visit(object);
            self.insert(object);
        })
        .await;
        match visited {
            Err(error) if error.is_forbidden() => {
                self.inventory.set_forbidden(K::KIND, true);
                Ok(())
            }
            visited => visited,
        }
    }
}

/// Lists the objects of a kind page by page, and calls `visit` with each object.
async fn visit_all<K: InPart + Namespaced>(
    client: &Client,
    namespace: &str,
    selector: &ListParams,
    mut visit: impl FnMut(&K),
) -> Result<(), ActionError> {
    let objects: Api<Parsed<K>> = Api::namespaced(client.clone(), namespace);
    let mut page = selector.clone().limit(PAGE_SIZE);
    loop {
        let listed = bounded("reading the objects", objects.list(&page)).await?;
        for object in &listed.items {
            visit(object);
        }
        match listed.metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => page = page.continue_token(&token),
            None => return Ok(()),
        }
    }
}
