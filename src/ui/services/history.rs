//! Lists what has happened to a cluster or a machine.

use super::fields;
use crate::actions::text::rows::visible;
use crate::actions::view::history::{self, Entry, Query};
use crate::ui::dialog::facts;
use crate::ui::error::failed;
use crate::ui::state::Ui;
use crate::ui::summary::health;
use connectrpc::{RequestContext, Response, ServiceRequest, ServiceResult};
use ichor_api as api;

impl api::HistoryService for Ui {
    async fn list_history(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::ListHistoryRequest>,
    ) -> ServiceResult<api::ListHistoryResponse> {
        let user = self.user(&context)?;
        let cluster = fields::cluster(request.cluster)?;
        let machine = fields::non_empty(request.machine)
            .map(|name| fields::machine(&name))
            .transpose()?;
        let id = fields::non_empty(request.id);
        let query = Query {
            cluster: cluster.as_deref(),
            machine: machine.as_deref(),
            needs_machines: id.is_some(),
        };
        let mut entries = Box::pin(history::read(&user.client, &self.namespace, query))
            .await
            .map_err(failed)?
            .entries;
        entries.retain(|entry| id.as_ref().is_none_or(|id| entry.id == *id));
        Response::ok(api::ListHistoryResponse {
            entries: entries.iter().map(entry).collect(),
            ..Default::default()
        })
    }
}

fn entry(entry: &Entry) -> api::HistoryEntry {
    let machines = entry.machines.iter().map(|machine| api::HistoryMachine {
        name: visible(machine.label()),
        time: machine.time.map_or_default(|time| time.to_string()),
        outcome: visible(&machine.outcome()),
        ..Default::default()
    });
    api::HistoryEntry {
        id: visible(&entry.id),
        kind: format!("{:?}", entry.kind),
        time: entry.time.to_string(),
        title: visible(&entry.title),
        summary: visible(&entry.summary()),
        author: entry.author.as_deref().map_or_default(visible),
        outcome: visible(&entry.outcome_with_progress()),
        health: health(entry.level).into(),
        details: facts(&entry.details()),
        machines: machines.collect(),
        ..Default::default()
    }
}
