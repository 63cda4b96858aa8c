//! The resources of the controllers that run etcd from Talos 1.15 on.

use super::Draft;
use crate::node::{Node, State};
use crate::proto::specs;

pub fn drafts(node: &Node) -> Vec<Draft> {
    if !node.read(|state| state.is_control_plane() && state.has_etcd_controllers()) {
        return Vec::new();
    }
    let others = node.read(|state| [settings(node, state), service(state)]);
    others
        .into_iter()
        .flatten()
        .chain(node.read(certificates))
        .chain([membership(node)])
        .collect()
}

fn membership(node: &Node) -> Draft {
    let is_learner = node.is_etcd_learner();
    let ((phase, name), id, failure) = node.read(|state| {
        let phase = match state.member {
            _ if state.membership.has_left => (5, "left"),
            _ if !state.ephemeral || state.lacks_etcd_address() => (0, "preparing"),
            None => (1, "joining"),
            Some(_) if is_learner => (2, "learner"),
            Some(_) => (3, "member"),
        };
        let id = state
            .member
            .filter(|id| is_learner || state.membership.known_id == Some(*id));
        (phase, id, state.etcd_failure)
    });
    let spec = specs::EtcdMembershipStatus {
        phase,
        member_id: id.map_or_default(|id| format!("{id:016x}")),
        error: failure.map_or_default(|why| {
            why.replace(
                "Failed to run pre stage",
                "failed to recover etcd from the snapshot",
            )
        }),
    };
    let kind = "EtcdMembershipStatuses.etcd.talos.dev";
    Draft::new(
        "etcd",
        kind,
        "etcd",
        "etcd.MembershipController",
        &spec,
        format!("phase: {name}\n"),
    )
}

fn settings(node: &Node, state: &State) -> Option<Draft> {
    let settings = state.config.as_ref()?.inputs.etcd.clone();
    let arguments = settings.arguments.into_iter();
    let spec = specs::EtcdSpec {
        name: state.hostname(&node.machine),
        image: settings.image,
        extra_args: arguments
            .map(|(name, values)| (name, specs::ArgValues { values }))
            .collect(),
    };
    let yaml = format!("name: {}\nimage: {}\n", spec.name, spec.image);
    Some(Draft::new(
        "etcd",
        "EtcdSpecs.etcd.talos.dev",
        "etcd",
        "etcd.SpecController",
        &spec,
        yaml,
    ))
}

fn service(state: &State) -> Option<Draft> {
    let (settings, name) = state.member.and(state.membership.service.as_ref())?;
    let mut args = vec![format!("--name={name}")];
    for (flag, values) in &settings.arguments {
        args.extend(values.iter().map(|value| format!("--{flag}={value}")));
    }
    let yaml = format!("image: {}\nargs: {args:?}\n", settings.image);
    let spec = specs::EtcdServiceSpec {
        image: settings.image.clone(),
        args,
        ca_fingerprint: settings.accepted_cas.clone(),
    };
    let kind = "EtcdServiceSpecs.etcd.talos.dev";
    Some(Draft::new(
        "etcd",
        kind,
        "etcd",
        "etcd.ServiceController",
        &spec,
        yaml,
    ))
}

/// The state of the files of etcd and of the API server, which follow the configuration at once.
fn certificates(state: &State) -> Vec<Draft> {
    let Some(config) = &state.config else {
        return Vec::new();
    };
    let (accepted, issuing) = (&config.inputs.etcd.accepted_cas, &config.inputs.etcd_issuer);
    let of_etcd = specs::EtcdPkiStatus {
        ca_fingerprint: accepted.clone(),
        issuing_ca_fingerprint: issuing.clone(),
    };
    let of_api_server = specs::SecretsStatus {
        etcd_ca_fingerprint: accepted.clone(),
        etcd_issuing_ca_fingerprint: issuing.clone(),
    };
    vec![
        Draft::new(
            "etcd",
            "PKIStatuses.etcd.talos.dev",
            "etcd",
            "etcd.PKIController",
            &of_etcd,
            format!("caFingerprint: {accepted}\nissuingCAFingerprint: {issuing}\n"),
        ),
        Draft::new(
            "controlplane",
            "SecretStatuses.kubernetes.talos.dev",
            "static-pods",
            "k8s.RenderSecretsStaticPodController",
            &of_api_server,
            format!("etcdCAFingerprint: {accepted}\netcdIssuingCAFingerprint: {issuing}\n"),
        ),
    ]
}
