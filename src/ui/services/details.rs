//! Everything that the page shows about one object.

use super::{described, fields};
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
use ichor_crds::text::escape_lines;
use ichor_crds::{MachineReclaim, TalosCluster, TalosConfigPatch, TalosMachine, TalosOperation};
use k8s_openapi::api::core::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};

/// Maximum number of Events that are read.
const EVENTS_MAX: u32 = 500;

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

pub async fn read(
    client: &Client,
    namespace: &str,
    object: &api::Reference,
) -> Result<GetObjectResponse, ConnectError> {
    if object.kind == "TalosMachine" {
        let found = find_machine(client, namespace, None, &fields::machine(&object.name)?)
            .await
            .map_err(failed)?;
        let inventory = overview::of_machine(client, &found).await;
        let view = machine_view(&found, &inventory.map_err(failed)?, clock::now());
        return Ok(machine(&found, view, common(client, &found).await));
    }
    let name = fields::name("name", &object.name)?;
    Ok(match object.kind.as_str() {
        "TalosCluster" => {
            let found: TalosCluster = get(client, namespace, &name).await?;
            let machines = machines_of(client, namespace, &name)
                .await
                .map_err(failed)?;
            let inventory = overview::of_one_cluster(client, &found, &machines).await;
            let inventory = inventory.map_err(failed)?;
            let agenda = inventory.agenda.of(&name, clock::now());
            let view = cluster_view(&found, &machines, &inventory, clock::now());
            GetObjectResponse {
                cluster: described::cluster(&found, &machines, agenda).into(),
                digest: digest(&found.spec),
                ..with_view(&view, common(client, &found).await)
            }
        }
        "TalosOperation" => {
            let found: TalosOperation = get(client, namespace, &name).await?;
            GetObjectResponse {
                planned_machines: planned_machines(client, &found).await,
                ..common(client, &found).await
            }
        }
        "MachineReclaim" => {
            common(
                client,
                &get::<MachineReclaim>(client, namespace, &name).await?,
            )
            .await
        }
        "TalosConfigPatch" => {
            let found: TalosConfigPatch = get(client, namespace, &name).await?;
            GetObjectResponse {
                text: found.spec.patch.clone(),
                digest: digest(&found.spec),
                patch: summary::patch(&found).into(),
                ..common(client, &found).await
            }
        }
        _ => {
            return Err(invalid(
                "kind",
                "must be TalosCluster, TalosMachine, TalosOperation, MachineReclaim or TalosConfigPatch",
            ));
        }
    })
}

fn with_view(view: &View, details: GetObjectResponse) -> GetObjectResponse {
    GetObjectResponse {
        facts: facts(&view.rows),
        next: view.next.clone(),
        ..details
    }
}

fn machine(
    machine: &TalosMachine,
    mut view: View,
    details: GetObjectResponse,
) -> GetObjectResponse {
    // The state and the conditions have their own fields.
    view.rows = [machine_rows(machine), device_rows(machine)].concat();
    let labels = machine.labels().iter().chain(&machine.spec.labels);
    view.rows.push(rows::list(
        "labels",
        labels.map(|(key, value)| visible(&format!("{key}={value}"))),
    ));
    let hardware = machine
        .status
        .as_ref()
        .and_then(|it| it.hardware.clone())
        .unwrap_or_default();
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
            .map(|it| choice(&it.path, describe_disk(it)))
            .collect(),
        links: hardware
            .links
            .iter()
            .map(|it| choice(&it.name, visible(&format!("{} ({})", it.name, it.mac))))
            .collect(),
        ..with_view(&view, details)
    }
}

/// The Events are left out if the user may not read them.
async fn common<K: Namespaced>(client: &Client, object: &K) -> GetObjectResponse {
    let about = format!("involvedObject.uid={}", object.uid().unwrap_or_default());
    let about = ListParams::default().fields(&about).limit(EVENTS_MAX);
    let events: Api<Event> =
        Api::namespaced(client.clone(), &object.namespace().unwrap_or_default());
    let mut events = bounded("reading the Events", events.list(&about))
        .await
        .map(|it| it.items)
        .unwrap_or_default();
    events.sort_by_key(|it| std::cmp::Reverse(discovery::time(it)));
    let event = |it: &Event| api::Event {
        reason: visible(it.reason.as_deref().unwrap_or_default()),
        message: escape_lines(it.message.as_deref().unwrap_or_default()).into_owned(),
        time: discovery::time(it)
            .map(|it| it.to_string())
            .unwrap_or_default(),
        warning: it.type_.as_deref() == Some("Warning"),
        ..api::Event::default()
    };
    let condition = |it: &Condition| api::Condition {
        r#type: visible(&it.type_),
        status: visible(&it.status),
        reason: visible(&it.reason),
        message: escape_lines(&it.message).into_owned(),
        time: time(Some(&it.last_transition_time)),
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
