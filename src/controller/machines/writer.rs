//! Implements [`Writer`], through which the machine reconciler in `ichor_core` writes statuses,
//! publishes Events, and sends the calls that change a machine.

use super::context::Context;
use super::node;
use super::report::remove_retry;
use crate::access::{Applied, Machine, Maintenance};
use crate::kit::{Next, status};
use crate::runtime::clock;
use async_trait::async_trait;
use ichor_core::machine_reconciler::{Response, Writer};
use ichor_core::machines::FirstRender;
use ichor_core::machines::{
    ApplyPlan, BootstrapPlan, ConfigurationPlan, Facts, Report, bootstrapped, configured,
};
use ichor_core::talos::calls::{Answer, NotCarriedOut};
use ichor_core::{Notice, Parsed};
use ichor_crds::conditions::machine::TALOS_WARNING;
use ichor_crds::{TalosCluster, TalosMachine, TalosMachineStatus};
use kube::{Resource as _, ResourceExt};

#[async_trait]
impl Writer for Context {
    async fn store_record(
        &self,
        machine: &TalosMachine,
        record: TalosMachineStatus,
    ) -> anyhow::Result<TalosMachine> {
        Ok(status::put(&self.statuses, machine, record).await?)
    }

    async fn store_report(&self, facts: &Facts, report: Report) -> anyhow::Result<Next> {
        super::report::report(self, facts, report).await
    }

    async fn publish_warnings(&self, machine: &TalosMachine, warnings: Vec<String>) {
        for warning in warnings {
            let notice = Notice {
                warning: true,
                reason: TALOS_WARNING.to_owned(),
                note: format!("Talos warns about the configuration: {warning}"),
            };
            let regarding = machine.object_ref(&());
            Box::pin(self.events.publish(&regarding, &notice)).await;
        }
    }

    async fn settle_node(&self, facts: &Facts, report: Report) -> Report {
        Box::pin(node::settle(self, facts, report)).await
    }

    async fn configure(
        &self,
        facts: &Facts,
        plan: ConfigurationPlan<Maintenance>,
    ) -> anyhow::Result<Next> {
        Box::pin(configure(self, facts, plan)).await
    }

    async fn bootstrap(&self, facts: &Facts, plan: BootstrapPlan<Machine>) -> anyhow::Result<Next> {
        Box::pin(bootstrap(self, facts, plan)).await
    }

    async fn send(&self, plan: &ApplyPlan<Machine>) -> Response {
        if let Some(trial) = &plan.volume_trial
            && let Err(why) = Box::pin(plan.connection.try_volumes(trial)).await
        {
            let answer = Answer::NotCarriedOut {
                cause: NotCarriedOut::Refused,
                why,
            };
            return Response {
                answer,
                warnings: Vec::new(),
            };
        }
        let Applied { answer, warnings } = match plan.timeout {
            Some(timeout) => plan.connection.try_out(&plan.configuration, timeout).await,
            None => {
                plan.connection
                    .apply(&plan.configuration, plan.staged)
                    .await
            }
        };
        Response { answer, warnings }
    }

    async fn confirm(&self, connection: &Machine, hash: &str) -> Answer {
        connection.confirm(hash).await
    }

    async fn lease_renewed(&self) -> anyhow::Result<()> {
        self.services.machines.lease_renewed().await
    }
}

/// Records the first configuration in the machine's status, then sends the configuration at most
/// once [at-most-once].
///
/// The plan was made from caches, so the objects are first read again from the API server. If they
/// no longer agree with the plan, nothing is sent [read-live-before-acting].
async fn configure(
    context: &Context,
    facts: &Facts,
    plan: ConfigurationPlan<Maintenance>,
) -> anyhow::Result<Next> {
    let settings = &context.settings;
    let name = facts.machine.name_any();
    let live = context.machines_live.get_opt(&name).await?;
    let Some(live) = live.and_then(Parsed::into_complete) else {
        return Ok(Next::OnEvent);
    };
    let sources = context.sources.read_live(&live).await?;
    let Some(sources) = sources.filter(|sources| !sources.is_paused()) else {
        return Ok(Next::After(settings.watch));
    };
    let record = match Box::pin(sources.render_first(&live, facts)).await {
        FirstRender::Rendered(rendered) => plan.status(&live, &rendered),
        FirstRender::NotNeeded | FirstRender::AwaitsVersion | FirstRender::Failed(_) => None,
    };
    let Some(record) = record else {
        return Ok(Next::After(settings.watch));
    };
    let send = |order| async {
        let applied = Maintenance::install(order).await;
        context
            .publish_warnings(&facts.machine, applied.warnings)
            .await;
        applied.answer
    };
    let status_after_answer = |latest: &TalosMachine, recorded: &TalosMachine, answer: &Answer| {
        configured(latest, recorded, live.status.as_ref(), answer, clock::now())
    };
    let into_order = |written: &_| plan.recorded(written);
    let called = status::at_most_once(
        &context.statuses,
        &live,
        record,
        into_order,
        send,
        status_after_answer,
    )
    .await?;
    status::publish(&context.events, &live, called.latest()).await;
    let interval = if called.answered.is_some() {
        settings.recheck
    } else {
        settings.watch
    };
    Ok(Next::After(interval))
}

/// Records the Bootstrap call in the cluster's status, then sends the call at most once
/// [at-most-once]. Nothing is sent if the objects in the API server no longer agree with the plan.
async fn bootstrap(
    context: &Context,
    facts: &Facts,
    plan: BootstrapPlan<Machine>,
) -> anyhow::Result<Next> {
    let next = Next::After(context.settings.watch);
    let name = facts.machine.name_any();
    let machine = context
        .machines_live
        .get_opt(&name)
        .await?
        .and_then(Parsed::into_complete);
    if machine.is_none_or(|machine| !plan.is_for(&machine)) {
        return Ok(next);
    }
    let live = context.clusters_live.get_opt(&plan.cluster()).await?;
    let Some(mut live) = live.and_then(Parsed::into_complete) else {
        return Ok(next);
    };
    let Some(record) = plan.status(&live) else {
        return Ok(next);
    };
    if plan.is_requested() {
        live = remove_retry(context, &live).await?;
    }
    let send = |order| context.services.machines.bootstrap(order);
    let status_after_answer = |latest: &TalosCluster, recorded: &TalosCluster, answer: &Answer| {
        bootstrapped(latest, recorded, live.status.as_ref(), answer, clock::now())
    };
    let into_order = |written: &_| plan.recorded(written);
    let call = status::at_most_once(
        &context.clusters,
        &live,
        record,
        into_order,
        send,
        status_after_answer,
    );
    Box::pin(call).await?;
    Ok(next)
}
