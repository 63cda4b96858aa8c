//! The assessment of record 0136: an ordered list of small rules, one for each sentence of the record. They turn the facts of an inspection
//! into refusals and warnings.

use super::facts::{ApprovedMachine, Facts};
use crate::cluster::drain::{PodController, PodFacts};
use crate::cluster::etcd::Standing;
use crate::cluster::quorum::{self, Effect};
use crate::common::text::{listed, namespace_flag};
use crate::talos::address::has_host;
use crate::talos::calls::{EtcdAnswer, LinkDefect, OtherLink, PROXY_NOT_USED};
use crate::talos::hosted;
use crate::talos::identity::Sign;
use ichor_crds::text::{bounded, quoted};
use ichor_crds::{ABANDON, IdentityMatch, MachineReclaimSpec, MachineRole};

/// The input of the rules.
#[derive(Clone, Copy, Debug)]
pub struct Case<'a> {
    /// The request.
    pub spec: &'a MachineReclaimSpec,
    /// The namespace of the request.
    pub namespace: Option<&'a str>,
    /// The machine.
    pub facts: &'a Facts,
    /// The approved machines that this one is or may be. Pending and rejected ones are not among them: "A pending or rejected
    /// TalosMachine of the UUID does not count" (record 0136, "What an orphan is").
    pub approved: &'a [ApprovedMachine],
}

/// The result of the rules.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assessment {
    /// Why the machine may not be wiped as requested, each with an alternative. Empty if it may be wiped.
    pub refusals: Vec<String>,
    /// Conditions that are allowed but probably not intended.
    pub warnings: Vec<String>,
    /// The warnings about the effects of a wipe. A person must have seen them before consenting, so their texts must not change by
    /// themselves.
    /// They are compared with the stored ones, so a new wording needs a translation in `earlier::reclaim`.
    pub grave: Vec<String>,
    /// Whether the machine is drained and leaves etcd first.
    pub graceful: bool,
    /// Whether the request has `force`.
    pub force: bool,
    /// The name of the cluster, if a person has to type it as well because only `force` allows this wipe.
    pub cluster_name_needed: Option<String>,
}

/// The result of one rule.
enum Verdict {
    Refuse(String),
    /// An effect of the wipe. If it is new after the consent, the person must consent again.
    Warn(String),
    /// An alternative, or a task for afterwards. It is shown, but is not a part of the consent.
    Hint(String),
    /// Allowed only with `force` and the typed name of the cluster.
    Forced(String),
}

type Rule = fn(&Case) -> Option<Verdict>;

/// The rules, in the order in which a person reads their texts.
const RULES: [Rule; 24] = [
    approved_machine_uses_remove_node,
    uuid_of_an_approved_machine,
    place_of_an_approved_machine,
    node_of_an_approved_machine,
    what_is_destroyed_is_shown,
    identity_must_tell_the_machine_from_others,
    node_of_another_managed_cluster,
    certificate_and_cluster_id_agree,
    cluster_id_without_its_ca,
    cluster_silent_needs_force_ungraceful,
    no_member_of_etcd,
    last_control_plane,
    one_of_two_members,
    quorum_holds,
    etcd_lets_none_go_that_quorum_needs,
    has_the_endpoint,
    node_is_in_use,
    orphan_may_be_adopted,
    ungraceful_leaves_the_member,
    node_unavailable,
    stops_hosted,
    lost_claims,
    lost_disks,
    proxy_not_used,
];

/// Applies the rules. They are the same for the first inspection and for the one immediately before the reset.
pub fn assess(case: &Case) -> Assessment {
    let mut assessment = Assessment {
        graceful: is_graceful(case),
        force: case.spec.force == Some(true),
        ..Assessment::default()
    };
    let of_volumes = case
        .facts
        .may_be_unreadable
        .iter()
        .cloned()
        .map(Verdict::Warn);
    for verdict in RULES.iter().filter_map(|rule| rule(case)).chain(of_volumes) {
        match verdict {
            Verdict::Refuse(text) => assessment.refusals.push(text),
            Verdict::Warn(text) => {
                assessment.grave.push(text.clone());
                assessment.warnings.push(text);
            }
            Verdict::Hint(text) => assessment.warnings.push(text),
            Verdict::Forced(text) => force(case, &mut assessment, &text),
        }
    }
    assessment
}

/// "… is refused unless --force and the typed cluster name" (record 0136, "Quorum").
fn force(case: &Case, assessment: &mut Assessment, text: &str) {
    let name = cluster_name(case);
    if name.is_empty() {
        // An unmanaged machine may report no cluster name, so there is nothing to type.
        assessment.refusals.push(format!(
            "{text}. The machine reports no cluster name that could be typed, so force cannot be used. {}",
            without_ichor(&case.spec.address, is_graceful(case))
        ));
    } else if case.spec.force == Some(true) {
        assessment.warnings.push(format!("forced: {text}"));
        assessment.cluster_name_needed = Some(name);
    } else {
        assessment.refusals.push(format!(
            "{text}. To wipe it anyway, create a new request with force (--force), and type the name of the cluster: {}",
            quoted(&name, 253)
        ));
    }
}

/// Returns the command that wipes a machine like a reclaim. Without its flags, talosctl wipes the whole system disk and turns the machine
/// off.
pub fn without_ichor(address: &str, graceful: bool) -> String {
    let ungraceful = if graceful { "" } else { " --graceful=false" };
    format!(
        "To wipe {address} without Ichor: talosctl reset -n {address} --reboot --system-labels-to-wipe STATE,EPHEMERAL{ungraceful}"
    )
}

/// Returns the name that a person types for `force`: the name of the TalosCluster, or the one that an unmanaged machine reports.
fn cluster_name(case: &Case) -> String {
    let seen = &case.facts.inspection;
    let name = seen.managed_cluster.as_ref().or(seen.cluster_name.as_ref());
    name.cloned().unwrap_or_default()
}

/// "the reset is graceful when the cluster answers (leave etcd)" (record 0136, "Quorum"). The last member
/// cannot leave: Talos stops the reset there and boots with the old configuration [talos-sequences].
///
/// A graceful reset also drains the Node by its name. If that is the Node of an approved machine, only the need to leave etcd justifies it
/// [never-by-name-alone]. A machine leaves etcd by its stored member ID, so the clone of a control plane would remove its original.
///
/// Talos 1.15 tries to leave even if it is no member, and then stops the reset, too [talos-etcd-controllers].
fn is_graceful(case: &Case) -> bool {
    let drains_another = case.facts.shared_node.is_some() && case.facts.etcd != EtcdAnswer::Answers;
    let cannot_leave =
        case.facts.etcd == EtcdAnswer::NoMember && case.facts.standing != Standing::Unreported;
    if drains_another || cannot_leave || case.facts.has_copied_member {
        return false;
    }
    let ungraceful = case.spec.force_ungraceful == Some(true);
    !ungraceful && case.facts.etcd != EtcdAnswer::Silent && effect(case) != Effect::Last
}

/// "A machine that still has an approved TalosMachine is refused with a pointer to Remove node". Neither this text nor any other refusal names
/// adopt ("No loop"). Remove node requires the whole identity [match-whole-identity], so it cannot remove a machine whose UUID has changed.
fn approved_machine_uses_remove_node(case: &Case) -> Option<Verdict> {
    let mut approved = case.approved.iter();
    let machine = approved.find(|it| matches!(it.sign, Sign::Uuid | Sign::Hardware))?;
    let (address, name, cluster) = (&case.spec.address, &machine.name, &machine.cluster);
    let flag = namespace_flag(case.namespace);
    let instead = if machine.sign == Sign::Hardware {
        format!(
            ": the serial number and a MAC address match, and only the UUID has changed. Remove node (ichor machine remove {name}) does not recognize it \
             any more, so {}",
            abandon()
        )
    } else {
        format!(
            ", so check the address. Use Remove node only if you mean to wipe {name}: ichor machine remove {name}{flag}"
        )
    };
    Some(Verdict::Refuse(format!(
        "{address} is the approved machine {} ({name}) of cluster {cluster}{instead}",
        machine.uuid
    )))
}

/// Says how a machine that Remove node cannot remove becomes an orphan.
fn abandon() -> String {
    format!(
        "set the annotation {ABANDON}=true on its TalosMachine and delete that object. Then create a new request"
    )
}

/// Refuses another machine with the UUID of an approved one. The approved one stays as it is [same-uuid-is-conflict].
fn uuid_of_an_approved_machine(case: &Case) -> Option<Verdict> {
    let mut approved = case.approved.iter();
    let machine = approved.find(|machine| machine.sign == Sign::SharedUuid)?;
    let (address, name) = (&case.spec.address, &machine.name);
    Some(Verdict::Refuse(format!(
        "{address} has the same UUID as the approved machine {} ({name}) of cluster {}, but its serial number and MAC addresses do not \
         match: these are two machines. Leave the TalosMachine of {name} as it is. {}",
        machine.uuid,
        machine.cluster,
        without_ichor(address, is_graceful(case))
    )))
}

/// New hardware with the name or address of an approved machine is an orphan only if the approved machine is known to be another one.
fn place_of_an_approved_machine(case: &Case) -> Option<Verdict> {
    let places = case
        .approved
        .iter()
        .filter_map(|machine| match machine.sign {
            Sign::Place(is) => Some((is, machine)),
            Sign::Uuid | Sign::Hardware | Sign::SharedUuid => None,
        });
    let (is, machine) = places.min_by_key(|(_, machine)| machine.elsewhere)?;
    let (address, name) = (&case.spec.address, &machine.name);
    let text = format!(
        "{address} {is} the approved machine {} ({name}) of cluster {}",
        machine.uuid, machine.cluster
    );
    Some(if machine.elsewhere {
        Verdict::Warn(format!(
            "{text}, which is another machine: it responds at its own address with its own UUID"
        ))
    } else {
        Verdict::Refuse(format!(
            "{text}, which does not respond anywhere else with its own UUID, so this may be {name} with another UUID. Turn {name} on, or write \
             its address to spec.endpoint of its TalosMachine. If it no longer exists, {}",
            abandon()
        ))
    })
}

/// Says what the reset does to the approved machine whose Node has the name of this machine [never-by-name-alone].
fn node_of_an_approved_machine(case: &Case) -> Option<Verdict> {
    let node = case.facts.shared_node.as_ref()?;
    Some(Verdict::Warn(if is_graceful(case) {
        format!(
            "this machine must leave etcd, and Talos first drains Kubernetes node {node}, which belongs to an approved machine. That evicts \
             the Pods of the approved machine. With forceUngraceful (--force-ungraceful), nothing is drained, but you must remove the etcd \
             member by hand"
        )
    } else {
        format!(
            "this machine is reset without a drain, because Kubernetes node {node} belongs to an approved machine, whose Pods a drain would evict"
        )
    }))
}

/// A person can only consent to what the inspection shows [consent-to-what-was-shown], and quorum can only be judged if all members are
/// known.
fn what_is_destroyed_is_shown(case: &Case) -> Option<Verdict> {
    let omitted = &case.facts.too_much_to_show;
    let address = &case.spec.address;
    (!omitted.is_empty()).then(|| {
        Verdict::Refuse(format!(
            "{address} has {}, so nobody could consent to a wipe. See talosctl get volumestatus -n {address} and talosctl etcd members -n {address}. {}",
            omitted.join(" and "),
            without_ichor(address, is_graceful(case))
        ))
    })
}

/// The identity is the UUID, the serial number and the MAC addresses together [match-whole-identity] [distrust-shared-uuids]. A machine
/// whose identity does not match itself could not be recognised after the wipe.
fn identity_must_tell_the_machine_from_others(case: &Case) -> Option<Verdict> {
    let identity = &case.facts.inspection.identity;
    if identity.compare(identity) == IdentityMatch::Same {
        return None;
    }
    let address = &case.spec.address;
    let links = match unfit_links(&case.facts.other_links) {
        links if links.is_empty() => String::new(),
        links => format!(
            " None of its network links has the MAC address of hardware: {}.",
            listed(&links)
        ),
    };
    Some(Verdict::Refuse(format!(
        "{address} cannot be distinguished from other machines by its UUID {}, serial {} and {} MAC addresses, so Ichor could \
         not recognize it after the wipe.{links} {}",
        quoted(&identity.uuid, 36),
        quoted(&identity.serial, 256),
        identity.macs.len(),
        without_ichor(address, is_graceful(case))
    )))
}

/// Formats links as `"eth0" (virtual: veth)`.
fn unfit_links(links: &[OtherLink]) -> Vec<String> {
    let describe = |link: &OtherLink| {
        let why = match &link.why {
            LinkDefect::NotEthernet => "no Ethernet link".to_owned(),
            LinkDefect::Virtual(kind) => format!("virtual: {}", bounded(kind, 32)),
            LinkDefect::NoAddress => "without a MAC address".to_owned(),
        };
        format!("{} ({why})", quoted(&link.name, 32))
    };
    links.iter().map(describe).collect()
}

/// "one that is another managed cluster's would be refused by the typed UUID and the same assessment" (record
/// 0136, "Credentials").
fn node_of_another_managed_cluster(case: &Case) -> Option<Verdict> {
    let named = &case.spec.cluster_ref.as_ref()?.name;
    let actual = case.facts.inspection.managed_cluster.as_ref()?;
    if named == actual {
        return None;
    }
    let address = &case.spec.address;
    let flag = namespace_flag(case.namespace);
    Some(Verdict::Refuse(format!(
        "{address} is a machine of cluster {actual}, not of {named}. Use its own cluster: ichor machine reclaim {address} --cluster {actual}{flag}"
    )))
}

/// An orphan is a machine "whose cluster ID is one of a managed cluster's" (record 0136) and whose certificate was issued by the CA of that
/// cluster [ca-decides]. A machine with only one of the two is neither an orphan nor a machine of another cluster.
fn certificate_and_cluster_id_agree(case: &Case) -> Option<Verdict> {
    let cluster = case.facts.inspection.managed_cluster.as_ref()?;
    if case.facts.cluster_id_agrees {
        return None;
    }
    let address = &case.spec.address;
    let says = match &case.facts.inspection.cluster_id {
        Some(id) => format!("reports the ID of another cluster, {id}"),
        None => "reports no cluster ID".to_owned(),
    };
    Some(Verdict::Refuse(format!(
        "{address} has a certificate of cluster {cluster} but {says}, so Ichor cannot tell to which cluster it belongs. \
         See talosctl get info -n {address}. {}",
        without_ichor(address, is_graceful(case))
    )))
}

/// A machine that reports the ID of a managed cluster without a certificate from its CA [ca-decides] is treated as a machine of an
/// unmanaged cluster, with a warning.
fn cluster_id_without_its_ca(case: &Case) -> Option<Verdict> {
    let seen = &case.facts.inspection;
    if let Some(claimed) = &case.facts.claims_only {
        return Some(Verdict::Warn(format!(
            "this machine claims to belong to {claimed}, but its certificate is not from that cluster: it is treated as a machine of an unmanaged cluster"
        )));
    }
    let named = &case.spec.cluster_ref.as_ref()?.name;
    let stranger = seen.managed_cluster.is_none();
    stranger.then(|| {
        let cluster = seen.cluster_name.as_deref().unwrap_or("an unknown cluster");
        Verdict::Warn(format!(
            "this machine runs the configuration of {cluster}, which Ichor does not manage, and not that of {named}"
        ))
    })
}

/// "A control plane whose cluster does not answer needs --force-ungraceful, as before" (record 0136, "Quorum").
fn cluster_silent_needs_force_ungraceful(case: &Case) -> Option<Verdict> {
    let silent = case.facts.etcd == EtcdAnswer::Silent;
    if !silent || case.spec.force_ungraceful == Some(true) {
        return None;
    }
    let address = &case.spec.address;
    Some(Verdict::Refuse(format!(
        "{address} is a control plane and etcd does not respond on it, so it cannot leave etcd first. To wipe it anyway, \
         create a new request with forceUngraceful (--force-ungraceful), and remove its etcd member by hand afterwards"
    )))
}

/// A control plane that the other members do not list is shown as "no member of etcd" [ask-others-about-membership].
fn no_member_of_etcd(case: &Case) -> Option<Verdict> {
    if case.facts.has_copied_member {
        return Some(Verdict::Warn(
            "this machine has a copy of the etcd member of an approved control plane. It is reset without leaving etcd, so that this member stays"
                .to_owned(),
        ));
    }
    (case.facts.etcd == EtcdAnswer::NoMember).then(|| {
        Verdict::Hint(
            "this control plane is no member of etcd: the other control planes do not list it, so it does not have to leave"
                .to_owned(),
        )
    })
}

/// A hint for managed clusters: Ichor finds their other control planes by their TalosMachines.
const MISSING_MACHINES: &str = "Ichor can ask only control planes with an approved TalosMachine: create those that are missing (docs/guides/add-existing-cluster.md#protect-machines-in-use)";

/// "a removal that would … remove the last control plane is refused unless --force and the typed cluster name".
fn last_control_plane(case: &Case) -> Option<Verdict> {
    (effect(case) == Effect::Last).then(|| {
        let address = &case.spec.address;
        let name = cluster_name(case);
        let cluster = if name.is_empty() {
            "its cluster"
        } else {
            &name
        };
        Verdict::Forced(if case.facts.inspection.etcd_members.is_empty() {
            format!(
                "etcd does not respond on {address}, and Ichor knows no other control plane of {cluster}. If it is the last control plane, \
                 wiping it destroys the cluster. {MISSING_MACHINES}"
            )
        } else {
            format!(
                "{address} is the last control plane of {cluster}: wiping it destroys the cluster"
            )
        })
    })
}

/// Refuses the removal of one of two members [keep-quorum], although the other one alone would be a majority.
fn one_of_two_members(case: &Case) -> Option<Verdict> {
    let Effect::OneOfTwo { other_healthy } = effect(case) else {
        return None;
    };
    let state = if other_healthy {
        "healthy"
    } else {
        "not known to be healthy"
    };
    Some(Verdict::Forced(format!(
        "{} is one of two voting members of etcd, and the other one, which is {state}, would be left without redundancy",
        case.spec.address
    )))
}

/// "a removal that would break quorum … is refused unless --force and the typed cluster name".
fn quorum_holds(case: &Case) -> Option<Verdict> {
    let Effect::Breaks { healthy, remaining } = effect(case) else {
        return None;
    };
    let text = format!(
        "without {} etcd would lose quorum: {healthy} of the {remaining} voting members that remain are known to be healthy",
        case.spec.address
    );
    let managed = case.facts.inspection.managed_cluster.is_some();
    Some(Verdict::Forced(if managed {
        format!("{text}. {MISSING_MACHINES}")
    } else {
        text
    }))
}

/// etcd does not let a member leave if it would lose its quorum. Talos then stops the reset and boots with the old configuration
/// [talos-sequences]. A member whose health is unknown may be healthy, so this is only a warning.
fn etcd_lets_none_go_that_quorum_needs(case: &Case) -> Option<Verdict> {
    let breaks = matches!(effect(case), Effect::Breaks { .. });
    (breaks && case.spec.force == Some(true) && is_graceful(case)).then(|| {
        Verdict::Warn(
            "etcd does not let a member leave if it would lose its quorum. The machine then comes back without being wiped. With forceUngraceful (--force-ungraceful), it does not have to leave etcd first".to_owned(),
        )
    })
}

/// [name-what-a-host-runs]
fn stops_hosted(case: &Case) -> Option<Verdict> {
    Some(Verdict::Hint(hosted::describe(
        case.facts.hosted.as_deref()?,
    )))
}

fn lost_disks(case: &Case) -> Option<Verdict> {
    let disks = &case.facts.hosted.as_ref()?.lost_in_wipe;
    (!disks.is_empty()).then(|| Verdict::Warn(hosted::describe_loss(disks)))
}

/// A Node that is ready is probably in use. Its pods change by themselves, so this is not a part of the consent.
fn node_is_in_use(case: &Case) -> Option<Verdict> {
    let node = case.facts.ready_node.as_ref()?;
    let moves =
        |pod: &&PodFacts| matches!(pod.controller, PodController::None | PodController::Other);
    let pods = node.pods.iter().flatten().filter(moves);
    let pods: Vec<_> = pods.map(ToString::to_string).collect();
    let runs = match pods.len() {
        _ if node.pods.is_none() => "may run Pods".to_owned(),
        0 => "runs no Pods, apart from DaemonSets and static Pods".to_owned(),
        _ => format!("runs these Pods, which the wipe stops: {}", listed(&pods)),
    };
    let text = format!("Kubernetes node {} is Ready and {runs}", node.name);
    Some(Verdict::Hint(text))
}

/// Only a warning, because record 0136 lists the refusals [endpoint-survives].
fn has_the_endpoint(case: &Case) -> Option<Verdict> {
    let endpoint = case.facts.endpoint.as_ref()?;
    let mut hosts = case
        .facts
        .inspection
        .hostname
        .iter()
        .chain([&case.spec.address]);
    hosts.any(|host| has_host(endpoint, host)).then(|| {
        Verdict::Hint(format!(
            "the endpoint {endpoint} of its cluster leads to this machine, so kubectl may stop working. First change spec.endpoint of the TalosCluster"
        ))
    })
}

/// "For an orphan it adds a Warning that names the alternative which keeps the configuration".
fn orphan_may_be_adopted(case: &Case) -> Option<Verdict> {
    let cluster = case.facts.inspection.managed_cluster.as_ref()?;
    // A machine cannot be adopted with the name, the address or the etcd member of an approved
    // machine, as a clone has them.
    let collides = !case.approved.is_empty()
        || case.facts.shared_node.is_some()
        || case.facts.has_copied_member;
    if !case.facts.cluster_id_agrees || collides {
        return None;
    }
    let address = &case.spec.address;
    let flag = namespace_flag(case.namespace);
    Some(Verdict::Hint(format!(
        "this machine still runs the configuration of {cluster}. To keep it instead: ichor adopt --cluster {cluster} --add-machine {address}{flag}"
    )))
}

/// An ungraceful reset leaves the member in etcd [name-leftover-members].
fn ungraceful_leaves_the_member(case: &Case) -> Option<Verdict> {
    let seen = &case.facts.inspection;
    let member = seen.etcd_member_id.as_ref()?;
    let stays = case.spec.force_ungraceful == Some(true) && effect(case) != Effect::Last;
    stays.then(|| {
        Verdict::Warn(format!(
            "an ungraceful reset leaves etcd member {member} in the list; remove it by hand afterwards"
        ))
    })
}

/// Only a warning, because record 0136 lists the refusals [name-lost-claims].
fn lost_claims(case: &Case) -> Option<Verdict> {
    let Ok(impact) = case.facts.impact.as_ref()? else {
        let text = "the Kubernetes API of its cluster does not respond, so it is not known whether a PVC loses its last copy";
        return Some(Verdict::Hint(text.to_owned()));
    };
    if impact.lost.is_empty() {
        let notes = Some(impact.notes()).filter(|it| !it.is_empty())?;
        return Some(Verdict::Hint(notes.join("; ")));
    }
    // The volumes of a shared Node may be on either machine.
    let verb = if impact.uncertain.is_empty() && case.facts.shared_node.is_none() {
        "destroys"
    } else {
        "may destroy"
    };
    let lost = crate::common::text::listed(&impact.lost);
    Some(Verdict::Warn(format!(
        "the wipe {verb} the last copy of these PVCs: {lost}"
    )))
}

/// The Node is read before the wipe, so that the person knows if it may have to be deleted manually.
fn node_unavailable(case: &Case) -> Option<Verdict> {
    case.facts.node_unavailable.clone().map(Verdict::Hint)
}

/// The machine answered without the proxy, so this is only a hint.
fn proxy_not_used(case: &Case) -> Option<Verdict> {
    let unused = case.facts.proxy_not_used;
    unused.then(|| Verdict::Hint(PROXY_NOT_USED.to_owned()))
}

/// Returns the effect of the wipe on etcd. A worker has none. If nobody could list the members, a control plane counts as the last one if
/// no other one is known. Otherwise, its cluster does not answer, for which there is another rule.
fn effect(case: &Case) -> Effect {
    let seen = &case.facts.inspection;
    if seen.role != Some(MachineRole::ControlPlane) {
        return Effect::Holds;
    }
    if seen.etcd_members.is_empty() {
        return if case.facts.alone {
            Effect::Last
        } else {
            Effect::Holds
        };
    }
    let leaves = case.spec.force_ungraceful != Some(true) && case.facts.etcd == EtcdAnswer::Answers;
    // If nobody knows the member of a machine whose etcd does not answer, any unhealthy member may be it.
    let dead = || {
        let mut members = seen.etcd_members.iter();
        let dead = members.find(|member| !member.learner && !member.healthy);
        dead.filter(|_| case.facts.etcd == EtcdAnswer::Silent)
    };
    let own = seen.etcd_member_id.as_ref();
    let id = own.or_else(|| dead().map(|member| &member.id));
    quorum::effect(&seen.etcd_members, id.map_or("", String::as_str), leaves)
}

#[cfg(test)]
#[path = "rules_tests.rs"]
mod tests;
