//! Reads everything that the web UI shows about one object.

use super::{backups, described, fields};
use crate::actions::api::error::bounded;
use crate::actions::api::find::{find, find_machine, machines_of};
use crate::actions::api::gitops;
use crate::actions::api::object::Namespaced;
use crate::actions::machine::approval::{describe_disk, device_rows};
use crate::actions::machine::discovery;
use crate::actions::operation::planned_machines;
use crate::actions::text::rows::{self, visible};
use crate::actions::view::overview;
use crate::actions::view::{View, cluster_view, machine_rows, machine_view};
use crate::runtime::clock;
use crate::ui::dialog::{digest, facts};
use crate::ui::error::{failed, invalid};
use crate::ui::summary::{self, time};
use connectrpc::ConnectError;
use ichor_api::{self as api, GetObjectResponse};
use ichor_core::MachineExt as _;
use ichor_crds::text::escape_lines;
use ichor_crds::{
    MachineReclaim, TalosCluster, TalosConfigPatch, TalosEtcdBackup, TalosMachine, TalosOperation,
};
use k8s_openapi::api::core::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};

/// Maximum number of Events that are read.
const EVENTS_MAX: u32 = 500;

/// Reads an object by its name. Fails if it is not found, or cannot be decoded.
pub async fn get<K: Namespaced>(
    client: &Client,
    namespace: &str,
    name: &str,
) -> Result<K, ConnectError> {
    find::<K>(client, namespace, name)
        .await
        .map_err(failed)?
        .try_parse()
        .map_err(failed)
}

/// Reads the details of the referenced object.
pub async fn read(
    client: &Client,
    namespace: &str,
    object: &api::Reference,
) -> Result<GetObjectResponse, ConnectError> {
    if object.kind == "TalosMachine" {
        let found = find_machine(client, namespace, None, &fields::machine(&object.name)?)
            .await
            .map_err(failed)?;
        let inventory = overview::inventory_for_machine(client, &found)
            .await
            .map_err(failed)?;
        let view = machine_view(&found, &inventory, clock::now());
        let mut details = common_details(client, &found).await;
        if found.spec.cluster_ref.is_some()
            && let Some(suggestion) = inventory.suggestion(&found.name_any())
        {
            suggestion.role().clone_into(&mut details.suggested_role);
        }
        return Ok(machine_details(&found, view, details));
    }
    let name = fields::name("name", &object.name)?;
    Ok(match object.kind.as_str() {
        "TalosCluster" => {
            let found: TalosCluster = get(client, namespace, &name).await?;
            let machines = machines_of(client, namespace, &name)
                .await
                .map_err(failed)?;
            let inventory = overview::inventory_for_cluster(client, &found, &machines)
                .await
                .map_err(failed)?;
            let agenda = inventory.agenda.of(&name, clock::now());
            let view = cluster_view(&found, &machines, &inventory, clock::now());
            GetObjectResponse {
                cluster: described::cluster(&found, &machines, agenda).into(),
                digest: digest(&found.spec),
                ..add_view(&view, common_details(client, &found).await)
            }
        }
        "TalosOperation" => {
            let found: TalosOperation = get(client, namespace, &name).await?;
            GetObjectResponse {
                planned_machines: planned_machines(client, &found).await,
                ..common_details(client, &found).await
            }
        }
        "MachineReclaim" => {
            let found: MachineReclaim = get(client, namespace, &name).await?;
            common_details(client, &found).await
        }
        "TalosConfigPatch" => {
            let found: TalosConfigPatch = get(client, namespace, &name).await?;
            let last_working_text = found
                .status
                .as_ref()
                .and_then(|status| status.last_working_patch.clone())
                .filter(|text| *text != found.spec.patch);
            GetObjectResponse {
                text: found.spec.patch.clone(),
                last_working_text: last_working_text.unwrap_or_default(),
                digest: digest(&found.spec),
                patch: summary::patch(&found).into(),
                ..common_details(client, &found).await
            }
        }
        "TalosEtcdBackup" => {
            let found: TalosEtcdBackup = get(client, namespace, &name).await?;
            GetObjectResponse {
                backup: backups::settings(&found).into(),
                digest: digest(&found.spec),
                ..common_details(client, &found).await
            }
        }
        _ => {
            return Err(invalid(
                "kind",
                "must be TalosCluster, TalosMachine, TalosOperation, MachineReclaim, TalosConfigPatch or TalosEtcdBackup",
            ));
        }
    })
}

/// Adds the facts and the next step of a view to the details.
fn add_view(view: &View, details: GetObjectResponse) -> GetObjectResponse {
    GetObjectResponse {
        facts: facts(&view.rows),
        next: view.next.clone(),
        ..details
    }
}

/// Adds the details that only a machine has, such as the disks and links to choose from.
fn machine_details(
    machine: &TalosMachine,
    mut view: View,
    details: GetObjectResponse,
) -> GetObjectResponse {
    // Replace the view's rows, because they include the state and the conditions. The API has
    // separate fields for those.
    view.rows = [machine_rows(machine), device_rows(machine)].concat();
    view.rows
        .push(rows::list("labels", described::labels(machine)));
    let hardware = machine.hardware().cloned().unwrap_or_default();
    let choice = |value: &String, label| api::Choice {
        value: value.clone(),
        label,
        ..api::Choice::default()
    };
    GetObjectResponse {
        machine: described::machine(machine).into(),
        disks: hardware
            .disks
            .iter()
            .map(|disk| choice(&disk.path, describe_disk(disk)))
            .collect(),
        links: hardware
            .links
            .iter()
            .map(|link| {
                choice(
                    &link.name,
                    visible(&format!("{} ({})", link.name, link.mac)),
                )
            })
            .collect(),
        ..add_view(&view, details)
    }
}

/// Returns the details that every kind has: its conditions, its Events and its YAML. The Events are
/// left out if they cannot be read, for example without the permission.
async fn common_details<K: Namespaced>(client: &Client, object: &K) -> GetObjectResponse {
    let selector = format!("involvedObject.uid={}", object.uid().unwrap_or_default());
    let params = ListParams::default().fields(&selector).limit(EVENTS_MAX);
    let event_api: Api<Event> =
        Api::namespaced(client.clone(), &object.namespace().unwrap_or_default());
    let mut events = bounded("reading the Events", event_api.list(&params))
        .await
        .map_or_default(|list| list.items);
    events.sort_by_key(|event| std::cmp::Reverse(discovery::time(event)));
    let event = |event: &Event| api::Event {
        reason: visible(event.reason.as_deref().unwrap_or_default()),
        message: escape_lines(event.message.as_deref().unwrap_or_default()).into_owned(),
        time: discovery::time(event).map_or_default(|timestamp| timestamp.to_string()),
        warning: event.type_.as_deref() == Some("Warning"),
        ..api::Event::default()
    };
    let condition = |condition: &Condition| api::Condition {
        r#type: visible(&condition.type_),
        status: visible(&condition.status),
        reason: visible(&condition.reason),
        message: escape_lines(&condition.message).into_owned(),
        time: time(Some(&condition.last_transition_time)),
        ..api::Condition::default()
    };
    let conditions =
        serde_json::to_value(object).unwrap_or_default()["status"]["conditions"].take();
    let conditions: Vec<Condition> = serde_json::from_value(conditions).unwrap_or_default();
    GetObjectResponse {
        name: object.name_any(),
        conditions: conditions.iter().map(condition).collect(),
        events: events.iter().map(event).collect(),
        yaml: gitops::yaml(object),
        owner: gitops::tool(object.meta()).unwrap_or_default().to_owned(),
        ..GetObjectResponse::default()
    }
}
