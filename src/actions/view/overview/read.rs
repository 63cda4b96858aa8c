//! Fills an inventory from the API server, once.

use super::Assessed;
use crate::actions::api::error::{ActionError, bounded};
use crate::actions::api::find::named;
use crate::actions::api::object::{Namespaced, of_cluster};
use crate::actions::machine::discovery;
use crate::runtime::clock;
use http_body_util::BodyExt as _;
use ichor_core::Parsed;
use ichor_core::common::text::listed;
use ichor_core::overview::{Installation, Inventory, LEADER_LEASE, Level, briefs, sentences};
use ichor_core::setup::discovery::Reason;
use ichor_crds::{
    Approval, MachineReclaim, NodeAddress, TalosAccessRequest, TalosCluster, TalosConfigPatch,
    TalosEtcdBackup, TalosMachine, TalosOperation,
};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Event;
use k8s_openapi::jiff::{Timestamp, fmt::rfc2822};
use kube::api::{GetParams, ListParams};
use kube::core::Request;
use kube::{Api, Client, Resource as _, ResourceExt as _};
use std::collections::HashSet;

/// Number of objects that are in memory at once.
const PAGE: u32 = 500;

/// Says how the controller and the webhook are. An error only makes that unknown.
pub async fn read_installation(client: &Client, namespace: &str) -> Installation {
    let answer = async {
        let request = Request::new(Lease::url_path(&(), Some(namespace)));
        let request = request.get(LEADER_LEASE, &GetParams::default());
        let request = request.map_err(kube::Error::BuildRequest)?;
        let (head, body) = client.send(request.map(Into::into)).await?.into_parts();
        Ok((head, body.collect().await?.to_bytes()))
    };
    let (head, body) = match bounded("reading the Lease", answer).await {
        Ok(answer) => answer,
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

fn server_time(headers: &http::HeaderMap) -> Option<Timestamp> {
    let date = headers.get(http::header::DATE)?;
    rfc2822::DateTimeParser::new()
        .parse_timestamp(date.as_bytes())
        .ok()
}

/// Returns an inventory with one machine, and what its state depends on.
pub async fn of_machine(client: &Client, machine: &TalosMachine) -> Result<Inventory, ActionError> {
    let namespace = machine.namespace().unwrap_or_default();
    let mut reader = Reader::new(client, &namespace).await;
    if let Some(cluster) = &machine.spec.cluster_ref {
        reader
            .add::<TalosCluster>(&named(&cluster.name), |_| {})
            .await?;
        reader
            .add::<TalosOperation>(&of_cluster(&cluster.name), |_| {})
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
            .add::<TalosMachine>(&of_cluster(&cluster.name), |_| {})
            .await?;
        reader
            .add::<TalosConfigPatch>(&ListParams::default(), |_| {})
            .await?;
        reader.insert(machine);
    }
    Ok(reader.inventory)
}

/// Returns an inventory with one cluster and its machines, and what their states depend on.
pub async fn of_one_cluster(
    client: &Client,
    cluster: &TalosCluster,
    machines: &[Parsed<TalosMachine>],
) -> Result<Inventory, ActionError> {
    let namespace = cluster.namespace().unwrap_or_default();
    let mut reader = Reader::new(client, &namespace).await;
    reader
        .add::<TalosOperation>(&of_cluster(&cluster.name_any()), |_| {})
        .await?;
    // These cannot be selected by their cluster.
    let all = &ListParams::default();
    reader.add::<TalosEtcdBackup>(all, |_| {}).await?;
    reader.add::<MachineReclaim>(all, |_| {}).await?;
    reader.add::<TalosConfigPatch>(all, |_| {}).await?;
    reader.insert(cluster);
    for machine in machines {
        reader.insert(&**machine);
    }
    let taken = machines.iter().filter_map(|machine| address(machine));
    reader
        .add_orphans(&[cluster.name_any()], &taken.collect())
        .await?;
    Ok(reader.inventory)
}

/// Returns an inventory with the objects of a kind that match a field selector, and what their states depend on.
pub async fn of_kind<K: Assessed + Namespaced>(
    client: &Client,
    namespace: &str,
    selector: &ListParams,
) -> Result<Inventory, ActionError> {
    let mut reader = Reader::new(client, namespace).await;
    if K::KIND == TalosCluster::KIND {
        reader
            .add::<TalosMachine>(&ListParams::default(), |_| {})
            .await?;
    }
    if K::KIND == TalosMachine::KIND {
        reader
            .add::<TalosCluster>(&ListParams::default(), |_| {})
            .await?;
    }
    if [TalosCluster::KIND, TalosMachine::KIND].contains(&K::KIND) {
        reader
            .add::<TalosOperation>(&ListParams::default(), |_| {})
            .await?;
    }
    reader.add::<K>(selector, |_| {}).await?;
    Ok(reader.inventory)
}

/// Returns an inventory with all objects.
pub async fn of_namespace(client: &Client, namespace: &str) -> Result<Inventory, ActionError> {
    let (mut reader, all) = (Reader::new(client, namespace).await, &ListParams::default());
    reader.add::<TalosOperation>(all, |_| {}).await?;
    let mut clusters = Vec::new();
    reader
        .add(all, |it: &TalosCluster| clusters.push(it.name_any()))
        .await?;
    let mut taken = HashSet::new();
    reader
        .add(all, |machine| taken.extend(address(machine)))
        .await?;
    reader.add::<TalosEtcdBackup>(all, |_| {}).await?;
    reader.add::<MachineReclaim>(all, |_| {}).await?;
    reader.add::<TalosConfigPatch>(all, |_| {}).await?;
    reader.add::<TalosAccessRequest>(all, |_| {}).await?;
    reader.add_orphans(&clusters, &taken).await?;
    Ok(reader.inventory)
}

/// Returns the cluster and the address of a machine that is not rejected.
fn address(machine: &TalosMachine) -> Option<(String, NodeAddress)> {
    let cluster = machine.spec.cluster_ref.as_ref()?.name.clone();
    let address = machine.dial_endpoint()?.parse().ok()?;
    (machine.spec.approval != Approval::Rejected).then_some((cluster, address))
}

/// Says which of `resume`, `confirm` and `accept` a cluster waits for. It is only advice, so a failed read gives none.
pub async fn awaited_command(client: &Client, namespace: &str, cluster: &str) -> Option<String> {
    let inventory = of_kind::<TalosMachine>(client, namespace, &of_cluster(cluster))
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

    /// Adds the orphans that discovery has reported for these clusters, without the addresses that a TalosMachine has `taken` since.
    async fn add_orphans(
        &mut self,
        clusters: &[String],
        taken: &HashSet<(String, NodeAddress)>,
    ) -> Result<(), ActionError> {
        let events: Api<Event> = Api::namespaced(self.client.clone(), self.namespace);
        let findings = ListParams::default().fields("involvedObject.kind=TalosCluster");
        let events = match bounded("reading the Events", events.list(&findings)).await {
            Err(error) if error.is_forbidden() => Vec::new(),
            listed => listed?.items,
        };
        for cluster in clusters {
            let own = events
                .iter()
                .filter(|event| event.involved_object.name.as_ref() == Some(cluster));
            let mut orphans = discovery::addresses(own, Reason::Orphan);
            orphans.retain(|address| !taken.contains(&(cluster.clone(), *address)));
            self.inventory
                .set_orphans(cluster, orphans.iter().map(ToString::to_string).collect());
        }
        Ok(())
    }

    /// Adds the objects of a kind, or notes that the user may not read them. `each` sees every object.
    async fn add<K: Assessed + Namespaced>(
        &mut self,
        selector: &ListParams,
        mut each: impl FnMut(&K),
    ) -> Result<(), ActionError> {
        let objects: Api<Parsed<K>> = Api::namespaced(self.client.clone(), self.namespace);
        let mut page = selector.clone().limit(PAGE);
        loop {
            let listed = match bounded("reading the objects", objects.list(&page)).await {
                Err(error) if error.is_forbidden() => {
                    self.inventory.set_forbidden(K::KIND, true);
                    return Ok(());
                }
                listed => listed?,
            };
            for object in &listed.items {
                each(object);
                self.insert(&**object);
            }
            match listed.metadata.continue_.filter(|it| !it.is_empty()) {
                Some(token) => page = page.continue_token(&token),
                None => return Ok(()),
            }
        }
    }
}
