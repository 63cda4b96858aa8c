//! Fills an inventory from the API server, once.

use super::Assessed;
use crate::actions::discovery;
use crate::actions::error::{ActionError, bounded};
use crate::actions::find::named;
use crate::actions::object::{Namespaced, of_cluster};
use crate::actions::text::ichor_command;
use crate::runtime::clock;
use http_body_util::BodyExt as _;
use ichor_core::Parsed;
use ichor_core::overview::{
    Assessment, Inventory, LEADER_LEASE, briefs, controller, controller_not_known,
};
use ichor_core::setup::discovery::Reason;
use ichor_core::support::text::listed;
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

/// Says how the controller is. An error only makes that unknown.
pub async fn read_controller(client: &Client, namespace: &str) -> Assessment {
    let answer = async {
        let request = Request::new(Lease::url_path(&(), Some(namespace)));
        let request = request.get(LEADER_LEASE, &GetParams::default());
        let request = request.map_err(kube::Error::BuildRequest)?;
        let (head, body) = client.send(request.map(Into::into)).await?.into_parts();
        Ok((head, body.collect().await?.to_bytes()))
    };
    let (head, body) = match bounded("reading the Lease", answer).await {
        Ok(answer) => answer,
        Err(error) => return controller_not_known(&error.to_string()),
    };
    let now = server_time(&head.headers).unwrap_or_else(clock::now);
    match head.status.as_u16() {
        200 => match serde_json::from_slice(&body) {
            Ok(lease) => controller(Some(&lease), namespace, now),
            Err(error) => controller_not_known(&error.to_string()),
        },
        404 => controller(None, namespace, now),
        403 => controller_not_known(
            "you may not get it. The role ichor-viewer of this release allows that",
        ),
        _ => controller_not_known(&format!("the API server responds {}", head.status)),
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
    // Backups cannot be selected by their cluster.
    reader
        .add::<TalosEtcdBackup>(&ListParams::default(), |_| {})
        .await?;
    reader.insert(cluster);
    for machine in machines {
        reader.insert(&**machine);
    }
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
    let note_address = |machine: &TalosMachine| {
        let address = machine
            .dial_endpoint()
            .and_then(|it| it.parse::<NodeAddress>().ok());
        let cluster = machine.spec.cluster_ref.as_ref().map(|it| it.name.clone());
        taken.extend(
            cluster
                .zip(address)
                .filter(|_| machine.spec.approval != Approval::Rejected),
        );
    };
    reader.add(all, note_address).await?;
    reader.add::<TalosEtcdBackup>(all, |_| {}).await?;
    reader.add::<MachineReclaim>(all, |_| {}).await?;
    reader.add::<TalosConfigPatch>(all, |_| {}).await?;
    reader.add::<TalosAccessRequest>(all, |_| {}).await?;

    let events: Api<Event> = Api::namespaced(client.clone(), namespace);
    let findings = ListParams::default().fields("involvedObject.kind=TalosCluster");
    let events = match bounded("reading the Events", events.list(&findings)).await {
        Err(error) if error.is_forbidden() => Vec::new(),
        listed => listed?.items,
    };
    for cluster in clusters {
        let own = events
            .iter()
            .filter(|it| it.involved_object.name.as_ref() == Some(&cluster));
        let mut orphans = discovery::addresses(own, Reason::Orphan);
        orphans.retain(|address| !taken.contains(&(cluster.clone(), *address)));
        reader
            .inventory
            .set_orphans(&cluster, orphans.iter().map(ToString::to_string).collect());
    }
    Ok(reader.inventory)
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
    briefs(&items, &inventory).into_iter().find_map(|brief| {
        let (purpose, arguments) = brief.command?;
        Some(format!(
            "Waiting for you: {}. {purpose}: {}",
            listed(&brief.subjects),
            ichor_command(&arguments, namespace)
        ))
    })
}

struct Reader<'a> {
    client: &'a Client,
    namespace: &'a str,
    inventory: Inventory,
}

impl<'a> Reader<'a> {
    async fn new(client: &'a Client, namespace: &'a str) -> Self {
        let inventory = Inventory::new(read_controller(client, namespace).await);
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
