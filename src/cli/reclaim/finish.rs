//! Registers the address of the machine at the end of a reclaim. If the command ends earlier, it reports what continues, and how to follow
//! it.

use crate::actions::api::creation::Caller as _;
use crate::actions::api::error::ActionError;
use crate::actions::machine::inspection::role_name;
use crate::actions::machine::reclaim::returned_address;
use crate::actions::machine::register::register_address;
use crate::actions::text::{ichor_command, join};
use crate::cli::errors;
use crate::cli::interrupt::Interrupts;
use crate::cli::outcome::Outcome;
use crate::cli::screen::{Label, Line, Screen, WIDE};
use ichor_core::config::disks::BEFORE_GIVING_AWAY;
use ichor_core::reclaim::WIPED;
use ichor_crds::text::escape;
use ichor_crds::{LocalReference, MachineReclaim, NodeAddress};
use kube::Client;

/// Registers the address of a reclaimed machine, and shows the next step (record 0136).
pub async fn register(
    client: &Client,
    request: &MachineReclaim,
    screen: &mut Screen,
    interrupts: &mut Interrupts,
) -> anyhow::Result<Outcome> {
    let result = request.status.as_ref().and_then(|it| it.result.as_deref());
    let result = escape(result.unwrap_or(WIPED));
    // The previous line already has this information.
    let rest = result.strip_prefix(&format!("{WIPED}; "));
    let result = rest.unwrap_or(&result);
    let Some(LocalReference { name: cluster }) = &request.spec.cluster_ref else {
        screen.print(&[
            Line::step(Label::Done, join(&[result], WIDE)),
            giving_away(),
        ])?;
        return Ok(Outcome::Done);
    };
    let (address, (_, namespace)) = (returned_address(request), names(request));
    screen.show_spinner("adding the address to discovery");
    let registered = match address.parse::<NodeAddress>() {
        Ok(address) => {
            let registered = register_address(client, namespace, cluster, address);
            let answer = interrupts.await_response(registered).await;
            if let (Err(ActionError::Unanswered), Some(stop)) = (&answer, interrupts.stop()) {
                let text = format!(
                    "{}; the machine is wiped, but it is not known whether {address} was added to discovery of {cluster}. To add it if it is missing:\n  {}",
                    stop.word(),
                    resume_command(request)
                );
                screen.print_last(&[Line::step(Label::Failed, text)]);
                return Ok(Outcome::Stopped(stop));
            }
            answer.map_err(|error| errors::render(&error.into()))
        }
        Err(error) => Err(error.to_string()),
    };
    let registration = match registered {
        Ok(registration) => registration.describe(address, cluster),
        Err(error) => {
            screen.print(&not_registered(result, address, cluster, namespace, &error))?;
            return Ok(Outcome::Failed);
        }
    };
    screen.print(&[
        Line::step(Label::Done, join(&[result, &registration], WIDE)),
        Line::Plain(String::new()),
        next_step(request, cluster),
        giving_away(),
    ])?;
    Ok(Outcome::Done)
}

/// The machine is wiped, but its address could not be registered. There are separate lines for both, so that nobody wipes the machine
/// again.
fn not_registered(
    result: &str,
    address: &str,
    cluster: &str,
    namespace: &str,
    error: &str,
) -> Vec<Line> {
    let add = format!("machine add {address} --cluster {cluster}");
    let text = format!(
        "{address} was not added to discovery of {cluster}: {error}\n\
         The machine is wiped, but Ichor does not look for it yet. A user who may change the cluster can add the address:\n  {}",
        ichor_command(&add, namespace)
    );
    vec![
        Line::step(Label::Done, join(&[result], WIDE)),
        Line::step(Label::Failed, text),
    ]
}

fn giving_away() -> Line {
    Line::Plain(format!("{BEFORE_GIVING_AWAY}."))
}

/// Shows how to add the wiped machine to the cluster.
fn next_step(request: &MachineReclaim, cluster: &str) -> Line {
    let status = request.status.as_ref();
    let inspection = status.and_then(|status| status.inspection.as_ref());
    let uuid = inspection.map_or("NAME", |inspection| inspection.identity.uuid.as_str());
    let role = inspection.and_then(|inspection| inspection.role);
    let role = role.map_or("worker", role_name);
    let namespace = request.metadata.namespace.as_deref().unwrap_or_default();
    let discover = format!("machine discover --cluster {cluster}");
    let approve = format!("machine approve {uuid} --role {role}");
    Line::Plain(format!(
        "To add the machine to {cluster} again, find it and approve it:\n  {}\n  {}",
        ichor_command(&discover, namespace),
        ichor_command(&approve, namespace)
    ))
}

/// The command ends, but the controller continues.
pub fn continues(request: &MachineReclaim, why: &str) -> Vec<Line> {
    let sent = request.status.as_ref().is_some_and(|it| it.reset.is_some());
    let what = if sent {
        "the wipe continues without this command and cannot be recalled"
    } else if request.spec.confirm_uuid.is_some() {
        "the request is confirmed, and Ichor will wipe the machine without this command"
    } else {
        "Ichor continues the inspection without this command; nothing is wiped before somebody types the UUID"
    };
    vec![Line::step(
        Label::Note,
        format!("{why}; {what}.\n{}", follow(request)),
    )]
}

/// The consent was sent, but not answered.
pub fn confirmation_unknown(request: &MachineReclaim, why: &str) -> Vec<Line> {
    let (name, namespace) = names(request);
    let text = format!(
        "{why}; it is not known whether the API server received the consent. If it did, Ichor wipes the machine without this command.\n{}\n\
         To withdraw the consent before the reset is sent to the machine:\n  kubectl delete machinereclaim {name} -n {namespace}",
        follow(request)
    );
    vec![Line::step(Label::Waiting, text)]
}

/// The request has ended, but this command could not show everything.
pub fn show_again(request: &MachineReclaim) -> Vec<Line> {
    let text = format!(
        "the request has ended. Show it again, and add the machine to discovery if it is missing:\n  {}",
        resume_command(request)
    );
    vec![Line::step(Label::Waiting, text)]
}

/// The request waits for its confirmation, but this command can no longer ask for it.
pub fn waits_for_confirmation(request: &MachineReclaim, why: &str) -> Vec<Line> {
    let (name, namespace) = names(request);
    let forced = request.spec.force == Some(true);
    let cluster = if forced {
        ",\"confirmClusterName\":\"CLUSTER\""
    } else {
        ""
    };
    let text = format!(
        "{why}; nothing was wiped. The request waits for the UUID. Continue with\n  \
         {resume}\nor\n  \
         kubectl patch machinereclaim {name} -n {namespace} --type merge -p '{{\"spec\":{{\"confirmUUID\":\"UUID\"{cluster}}}}}'\n\
         or delete it with\n  kubectl delete machinereclaim {name} -n {namespace}",
        resume = resume_command(request),
    );
    vec![Line::step(Label::Waiting, text)]
}

/// The request was deleted while the command followed it.
pub fn deleted(request: &MachineReclaim) -> Vec<Line> {
    let name = request.metadata.name.as_deref().unwrap_or_default();
    let sent = request.status.as_ref().is_some_and(|it| it.reset.is_some());
    let text = if sent {
        format!(
            "machinereclaim/{name} was deleted after its reset was recorded; a reset that was sent cannot be recalled"
        )
    } else {
        format!("machinereclaim/{name} was deleted before anything was sent to wipe the machine")
    };
    vec![Line::step(Label::Failed, text)]
}

fn follow(request: &MachineReclaim) -> String {
    let (name, namespace) = names(request);
    format!(
        "Follow it with\n  {}\nor\n  kubectl get machinereclaim {name} -n {namespace} --watch",
        resume_command(request)
    )
}

/// Returns the command that shows the request again and continues with it.
pub fn resume_command(request: &MachineReclaim) -> String {
    let (name, namespace) = names(request);
    ichor_command(&format!("machine reclaim --request {name}"), namespace)
}

/// Returns the name and the namespace of the request.
fn names(request: &MachineReclaim) -> (&str, &str) {
    let names = [&request.metadata.name, &request.metadata.namespace];
    names.map(|it| it.as_deref().unwrap_or_default()).into()
}

#[cfg(test)]
#[path = "finish_tests.rs"]
mod tests;
