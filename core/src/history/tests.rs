//! Tests how the notes of machines become the history of their cluster.

use super::*;
use crate::config::sources;
use ichor_crds::ChangeOutcome::{Applied, Failed, Incomplete, Pending, Superseded};
use ichor_crds::{
    CHANGE_CAUSE, ChangeContent, ChangeOutcome, ChangedSetting, ClusterChange, DECIDED_AT,
    DECIDED_BY, EDITED_AT, EDITED_BY, EDITED_FIELDS, Edit, EditAction, MachineHistory, Receipt,
    TalosConfigPatch,
};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

fn time(minute: i64) -> Time {
    Time(Timestamp::from_second(1_800_000_000 + minute * 60).expect("a time"))
}

fn parse<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).expect("an object")
}

/// A cluster whose history is collected after each step.
struct Cluster {
    object: TalosCluster,
    machines: Vec<TalosMachine>,
    patches: Vec<TalosConfigPatch>,
    minute: i64,
}

impl Cluster {
    fn of(size: usize) -> Self {
        let machine = |number| {
            let name = format!("m{number}");
            parse(
                json!({"metadata": {"name": name}, "spec": {"approval": "Approved", "identity": {"uuid": name}}}),
            )
        };
        let spec = json!({"endpoint": "https://10.5.0.2:6443", "talosVersion": "v1.14.3", "kubernetesVersion": "v1.36.1", "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "bundle"});
        Self {
            object: TalosCluster::new("prod", parse(spec)),
            machines: (0..size).map(machine).collect(),
            patches: Vec::new(),
            minute: 0,
        }
    }

    /// Creates or edits a patch in this minute, and returns the edit as a machine finds it.
    fn edit(&mut self, name: &str, user: &str) -> Edit {
        let annotations = json!({EDITED_BY: user, EDITED_AT: time(self.minute), EDITED_FIELDS: CHANGE_CAUSE, CHANGE_CAUSE: format!("ticket of {user}")});
        let patch: TalosConfigPatch = parse(json!({
            "metadata": {"name": name, "generation": self.minute, "annotations": annotations},
            "spec": {"clusterRef": {"name": "prod"}, "patch": "{}"},
        }));
        let edit = sources::edit(&sources::of_patch(&patch), EditAction::Edited);
        self.patches.retain(|other| other.name_any() != name);
        self.patches.push(patch);
        edit
    }

    fn notes(&mut self, machine: usize) -> &mut MachineHistory {
        let status = self.machines[machine].status.get_or_insert_default();
        status.history.get_or_insert_default()
    }

    /// Lets a machine find edits, whose settings are given as `path=value`.
    fn find(&mut self, machine: usize, edits: &[&Edit], settings: &[&str]) {
        let setting = |text: &&str| {
            let (path, value) = text.split_once('=').expect("a setting");
            ChangedSetting {
                path: path.to_owned(),
                value: Some(value.to_owned()),
                removed: false,
            }
        };
        let content = ChangeContent {
            edits: edits.iter().copied().cloned().collect(),
            settings: settings.iter().map(setting).collect(),
            ..ChangeContent::default()
        };
        self.notes(machine).last_change = Some(Box::new(MachineChange {
            seen_at: time(self.minute),
            content,
            received_at: None,
            correction_failed: false,
        }));
    }

    fn receive(&mut self, machine: usize, failed: bool) {
        let at = time(self.minute);
        let notes = self.notes(machine);
        let change = notes.last_change.as_mut().expect("a change");
        change.received_at = Some(at.clone());
        let edits = change.content.edits.iter().map(|edit| edit.id).collect();
        notes.receipts = [&*notes.receipts, &[Receipt { at, edits, failed }]]
            .concat()
            .into();
    }

    fn collected(&self) -> Option<Arc<ClusterHistory>> {
        collect(&Declarations {
            cluster: &self.object,
            machines: &Vec::from_iter(&self.machines),
            patches: &Vec::from_iter(&self.patches),
            storages: &[],
        })
    }

    /// Stores the history, checks that another reconcile would not write it again, and lets a minute pass.
    fn collect(&mut self) -> ClusterHistory {
        let history = self.collected();
        self.object
            .status
            .get_or_insert_default()
            .history
            .clone_from(&history);
        assert_eq!(self.collected(), history, "at rest");
        self.minute += 1;
        Arc::unwrap_or_clone(history.unwrap_or_default())
    }

    fn outcomes(&mut self) -> Vec<(ChangeOutcome, i32, i32)> {
        let changes = self.collect().changes.into_iter();
        changes
            .map(|it| (it.outcome, it.changed_machines, it.machines))
            .collect()
    }
}

/// `a by alice: x=1`
fn describe(change: &ClusterChange) -> String {
    let edit = |it: &Edit| format!("{} by {}", it.name, it.by.as_deref().unwrap_or("nobody"));
    let setting =
        |it: &ChangedSetting| format!("{}={}", it.path, it.value.as_deref().unwrap_or("?"));
    let edits = Vec::from_iter(change.content.edits.iter().map(edit));
    let settings = Vec::from_iter(change.content.settings.iter().map(setting));
    format!("{}: {}", edits.join(", "), settings.join(", "))
}

fn described(history: &ClusterHistory) -> Vec<String> {
    history.changes.iter().map(describe).collect()
}

#[test]
fn a_change_is_pending_until_every_machine_has_it_and_outlives_them() {
    let mut cluster = Cluster::of(2);
    assert_eq!(cluster.collected(), None);
    let edit = cluster.edit("a", "alice");
    cluster.find(0, &[&edit], &["x=1", "host=m0"]);
    cluster.find(1, &[&edit], &["x=1", "host=m1"]);
    assert_eq!(cluster.outcomes(), [(Pending, 0, 2)]);
    cluster.receive(0, false);
    assert_eq!(cluster.outcomes(), [(Pending, 1, 2)]);
    cluster.receive(1, false);
    let history = cluster.collect();
    assert_eq!(described(&history), ["a by alice: x=1, host=?"]);
    assert_eq!(history.changes[0].cause.as_deref(), Some("ticket of alice"));
    let times = arrivals(&history.changes, &cluster.machines[1]);
    assert_eq!(times, [(1, Arrival::Received(time(2).0))].into());

    cluster.machines.pop();
    cluster.patches.clear();
    assert_eq!(cluster.outcomes(), [(Applied, 2, 2)]);
    assert_eq!(described(&cluster.collect()), described(&history));
}

#[test]
fn a_change_is_pending_while_a_machine_has_yet_to_find_it() {
    let mut cluster = Cluster::of(3);
    let before: Box<[_]> = [sources::of_cluster(&cluster.object)].into();
    let edit = cluster.edit("a", "alice");
    let patch = sources::of_patch(&cluster.patches[0]);
    let after: Box<[_]> = [before[0].clone(), patch.clone()].into();
    cluster.notes(0).sources = after.clone();
    cluster.notes(1).sources = before.clone();
    cluster.find(0, &[&edit], &["x=1"]);
    cluster.receive(0, false);
    assert_eq!(cluster.outcomes(), [(Pending, 1, 1)]);
    // The edit changes nothing on the second machine, and the third one has no configuration.
    cluster.notes(1).sources = after;
    assert_eq!(cluster.outcomes(), [(Applied, 1, 1)]);

    cluster.patches.clear();
    cluster.notes(0).sources = before.clone();
    cluster.find(0, &[&sources::edit(&patch, EditAction::Removed)], &[]);
    cluster.receive(0, false);
    assert_eq!(cluster.outcomes()[1], (Pending, 1, 1));
    cluster.notes(1).sources = before;
    assert_eq!(cluster.outcomes()[1], (Applied, 1, 1));
}

#[test]
fn a_revert_ends_a_change_as_far_as_it_had_come() {
    for (first_machine, want) in [
        (None, (Superseded, 0, 2)),
        (Some(false), (Incomplete, 1, 2)),
        (Some(true), (Failed, 1, 2)),
    ] {
        let mut cluster = Cluster::of(2);
        let bad = cluster.edit("a", "bob");
        cluster.find(0, &[&bad], &["x=bad"]);
        cluster.find(1, &[&bad], &["x=bad"]);
        if let Some(failed) = first_machine {
            cluster.receive(0, failed);
        }
        cluster.collect();
        let revert = cluster.edit("a", "alice");
        cluster.notes(0).last_change = None;
        cluster.notes(1).last_change = None;
        let mut want = vec![want];
        if first_machine.is_some() {
            cluster.find(0, &[&revert], &["x=1"]);
            cluster.receive(0, false);
            want.push((Applied, 1, 1));
        }
        assert_eq!(cluster.outcomes(), want);
        let has_failure = cluster.collect().changes[0].failure.is_some();
        assert_eq!(has_failure, first_machine == Some(true));
    }
}

#[test]
fn a_machine_that_was_off_gets_several_changes_at_once() {
    let mut cluster = Cluster::of(2);
    let mut edits = Vec::new();
    for (name, user, setting) in [("a", "alice", "x=1"), ("b", "bob", "y=1")] {
        let edit = cluster.edit(name, user);
        cluster.find(0, &[&edit], &[setting]);
        cluster.receive(0, false);
        cluster.collect();
        edits.push(edit);
    }
    let own = cluster.edit("c", "carol");
    cluster.find(1, &[&edits[0], &edits[1], &own], &["x=1", "y=1", "z=1"]);
    assert_eq!(
        cluster.outcomes(),
        [(Pending, 1, 2), (Pending, 1, 2), (Pending, 0, 1)]
    );
    cluster.receive(1, false);
    assert_eq!(
        cluster.outcomes(),
        [(Applied, 2, 2), (Applied, 2, 2), (Applied, 1, 1)]
    );
    let want = ["a by alice: x=1", "b by bob: y=1", "c by carol: z=1"];
    assert_eq!(described(&cluster.collect()), want);
}

#[test]
fn the_edits_of_one_commit_are_one_change_even_on_different_machines() {
    for (second_author, want) in [
        ("flux", vec!["a by flux, b by flux: x=1, y=1"]),
        ("bob", vec!["a by flux: x=1", "b by bob: y=1"]),
    ] {
        let mut cluster = Cluster::of(2);
        let first = cluster.edit("a", "flux");
        let second = cluster.edit("b", second_author);
        cluster.find(0, &[&first], &["x=1"]);
        cluster.find(1, &[&second], &["y=1"]);
        assert_eq!(described(&cluster.collect()), want);
    }
}

#[test]
fn an_author_is_named_only_if_the_object_describes_that_edit() {
    type Prepare = fn(&mut Cluster);
    let keep: Prepare = |_| {};
    let delete: Prepare = |cluster| cluster.patches.clear();
    let edit_again: Prepare = |cluster| {
        cluster.minute += 1;
        cluster.edit("a", "bob");
    };
    for (action, afterwards, want) in [
        (EditAction::Added, keep, "alice"),
        (EditAction::Edited, edit_again, "nobody"),
        (EditAction::Edited, delete, "nobody"),
        (EditAction::SecretEdited, keep, "nobody"),
        (EditAction::Removed, delete, "nobody"),
        (EditAction::Removed, keep, "nobody"),
        (EditAction::Removed, edit_again, "bob"),
    ] {
        let mut cluster = Cluster::of(1);
        cluster.edit("a", "alice");
        let edit = sources::edit(&sources::of_patch(&cluster.patches[0]), action);
        afterwards(&mut cluster);
        cluster.find(0, &[&edit], &[]);
        let history = cluster.collect();
        assert_eq!(
            described(&history),
            [format!("a by {want}: ")],
            "{action:?}"
        );
        assert_eq!(history.changes[0].cause.is_some(), want != "nobody");
    }
}

#[test]
fn an_edit_of_the_cluster_that_renders_nothing_takes_no_credit() {
    for (fields, want) in [
        ("certSANs,paused", Some("carol")),
        ("paused", None),
        ("discovery", None),
    ] {
        let mut cluster = Cluster::of(1);
        cluster.object.spec.cert_sans = vec!["a".to_owned()];
        let annotations = json!({EDITED_BY: "carol", EDITED_AT: time(0), EDITED_FIELDS: fields, CHANGE_CAUSE: "older"});
        cluster.object.metadata.annotations = parse(annotations);
        let edit = sources::edit(&sources::of_cluster(&cluster.object), EditAction::Edited);
        cluster.find(0, &[&edit], &[]);
        let change = &cluster.collect().changes[0];
        assert_eq!(change.content.edits[0].by.as_deref(), want, "{fields}");
        assert_eq!(change.cause, None, "{fields}");
    }
}

#[test]
fn a_stored_note_loses_its_command_line() {
    let mut cluster = Cluster::of(1);
    let edit = cluster.edit("a", "alice");
    cluster.find(0, &[&edit], &[]);
    for (stored, want) in [
        ("ticket 17", Some("ticket 17")),
        ("kubectl patch a --record -p hunter2", None),
    ] {
        let mut history = cluster.collect();
        history.changes[0].cause = Some(stored.to_owned());
        cluster.object.status.get_or_insert_default().history = Some(Arc::new(history));
        cluster.patches.clear();
        assert_eq!(cluster.collect().changes[0].cause.as_deref(), want);
    }
}

#[test]
fn a_field_that_returns_to_an_earlier_value_is_a_new_change() {
    let mut cluster = Cluster::of(1);
    for name in ["a", "b", "a"] {
        cluster.object.spec.cert_sans = vec![name.to_owned()];
        let edit = sources::edit(&sources::of_cluster(&cluster.object), EditAction::Edited);
        cluster.find(0, &[&edit], &[]);
        cluster.receive(0, false);
        cluster.collect();
    }
    let times = arrivals(&cluster.collect().changes, &cluster.machines[0]);
    let want = [0, 1, 2].map(|minute| (minute + 1, Arrival::Received(time(minute).0)));
    assert_eq!(times, want.into());
}

#[test]
fn an_edit_that_repeats_a_superseded_one_is_a_new_change() {
    let mut cluster = Cluster::of(1);
    let edit = sources::edit(&sources::of_cluster(&cluster.object), EditAction::Edited);
    cluster.find(0, &[&edit], &[]);
    cluster.collect();
    cluster.notes(0).last_change = None;
    cluster.collect();
    cluster.find(0, &[&edit], &[]);
    cluster.receive(0, false);
    assert_eq!(cluster.outcomes(), [(Superseded, 0, 1), (Applied, 1, 1)]);
}

#[test]
fn deletions_that_machines_find_together_are_one_change() {
    let mut cluster = Cluster::of(3);
    for machine in 0..3 {
        cluster.edit(&format!("p{machine}"), "alice");
        let deleted = cluster.patches.pop().expect("the patch");
        let edit = sources::edit(&sources::of_patch(&deleted), EditAction::Removed);
        cluster.find(machine, &[&edit], &[]);
    }
    assert_eq!(cluster.outcomes(), [(Pending, 0, 3)]);
}

#[test]
fn a_dropped_change_does_not_return_with_the_note_of_a_machine() {
    let mut cluster = Cluster::of(2);
    for number in 0..HISTORY_MAX + 2 {
        let machine = usize::from(number > 0);
        let edit = cluster.edit(&format!("p{machine}"), "alice");
        cluster.find(machine, &[&edit], &[]);
        cluster.receive(machine, false);
        cluster.collect();
    }
    let numbers = Vec::from_iter(cluster.collect().changes.iter().map(|it| it.number));
    assert_eq!(numbers, Vec::from_iter(3..=52));
}

#[test]
fn corrections_and_approvals_have_their_own_limits_and_outlive_their_machines() {
    let mut cluster = Cluster::of(HISTORY_MAX + 1);
    let edit = cluster.edit("a", "alice");
    cluster.find(0, &[&edit], &[]);
    cluster.receive(0, false);
    for machine in 0..=HISTORY_MAX {
        cluster.collect();
        let stamp = json!({DECIDED_BY: "bob", DECIDED_AT: time(cluster.minute)});
        cluster.machines[machine].metadata.annotations = parse(stamp);
        cluster.find(machine, &[], &["x=1"]);
        cluster.receive(machine, false);
    }
    cluster.collect();
    cluster.machines.clear();
    let history = cluster.collect();
    let lengths = [
        history.changes.len(),
        history.corrections.len(),
        history.approvals.len(),
    ];
    assert_eq!(lengths, [1, HISTORY_MAX, HISTORY_MAX]);
    assert_eq!(history.corrections[0].machine, "m1");
    assert_eq!(history.approvals[0].by.as_deref(), Some("bob"));
}

#[test]
fn new_labels_are_the_cause_only_if_they_select_other_patches() {
    let mut cluster = Cluster::of(1);
    cluster.edit("a", "alice");
    let state = |cluster: &Cluster| {
        sources::of(&cluster.object, &cluster.machines[0], &cluster.patches, &[])
    };
    let edits = |before: &[_], cluster: &Cluster| {
        let edits = sources::edits(before, &state(cluster)).into_iter();
        Vec::from_iter(edits.map(|it| format!("{:?} {:?}", it.kind, it.action)))
    };
    let before = state(&cluster);
    cluster.object.spec.paused = Some(true);
    cluster.machines[0].metadata.labels = parse(json!({"zone": "a"}));
    cluster.minute += 1;
    cluster.edit("a", "bob");
    assert_eq!(edits(&before, &cluster), ["Patch Edited"]);
    cluster.patches.clear();
    assert_eq!(edits(&before, &cluster), ["Labels Edited"]);
}
