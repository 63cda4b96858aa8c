//! Writes Events about addresses. They have the address in an annotation, by which the latest one about it is found.

use crate::runtime::clock;
use ichor_core::setup::discovery::{ENDPOINT, Finding};
use ichor_crds::TalosCluster;
use ichor_crds::text::bounded_bytes;
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, Resource, ResourceExt};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Maximum length of a note in bytes. The API server accepts 1024.
const NOTE_MAX: usize = 1000;
/// The name of the controller in Events.
const CONTROLLER: &str = "ichor-controller";

/// Writes Events about addresses.
pub struct AddressEvents(Api<Event>);

impl AddressEvents {
    /// Writes them with this client.
    pub fn new(api: Api<Event>) -> Self {
        Self(api)
    }

    /// Writes an Event about an address that a cluster probes.
    pub async fn publish(
        &self,
        cluster: &TalosCluster,
        address: IpAddr,
        finding: &Finding,
    ) -> Result<(), kube::Error> {
        let reason = finding.reason.as_str().to_owned();
        tracing::info!(%address, reason, "{}", finding.note);
        let annotation = (ENDPOINT.to_owned(), address.to_string());
        let event = Event {
            metadata: ObjectMeta {
                generate_name: Some(format!("{}-", cluster.name_any())),
                annotations: Some(BTreeMap::from([annotation])),
                ..ObjectMeta::default()
            },
            event_time: Some(MicroTime(clock::now())),
            regarding: Some(cluster.object_ref(&())),
            type_: Some("Warning".to_owned()),
            action: Some(reason.clone()),
            reason: Some(reason),
            note: Some(bounded_bytes(&finding.note, NOTE_MAX)),
            reporting_controller: Some(CONTROLLER.to_owned()),
            reporting_instance: Some(CONTROLLER.to_owned()),
            ..Event::default()
        };
        self.0.create(&PostParams::default(), &event).await?;
        Ok(())
    }
}
