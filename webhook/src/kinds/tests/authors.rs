//! Admission records who edits and decides, and when [record-the-requester].

use super::lookups::{CP, NEW, OTHER, accepted, machine, operation, stub};
use crate::test_webhook::{TestWebhook, create, object, send, with};
use ichor_crds::{
    CHANGE_CAUSE, DECIDED_AT, DECIDED_BY, DECISION_ID, EDITED_AT, EDITED_BY, EDITED_FIELDS,
    REQUESTED_BY, RETRY, ReclaimInspection,
};
use serde_json::{Value, json};

/// The time of the default clock.
const NOW: &str = "1970-01-01T00:00:00Z";
const EARLIER: &str = "1969-07-20T20:17:40Z";
const EDIT: [&str; 2] = [EDITED_BY, EDITED_AT];
const DECISION: [&str; 2] = [DECIDED_BY, DECIDED_AT];
const BY_HAND: &str = "is set by admission and cannot be set or changed by hand";

fn stamp<'a>(object: &'a Value, [by, at]: [&str; 2]) -> [Option<&'a str>; 2] {
    [by, at].map(|key| object["metadata"]["annotations"][key].as_str())
}

fn stamped(mut object: Value, [by, at]: [&str; 2], user: &str) -> Value {
    object["metadata"]["annotations"][by] = json!(user);
    object["metadata"]["annotations"][at] = json!(EARLIER);
    object
}

fn patch(text: &str) -> Value {
    let spec = json!({"clusterRef": {"name": "prod"}, "patch": text});
    object("TalosConfigPatch", "p", spec)
}

#[tokio::test]
async fn a_new_object_names_its_creator_and_a_restored_one_names_nobody() {
    const ACTIONS: [&str; 3] = ["MachineReclaim", "TalosOperation", "TalosAccessRequest"];
    let creations = accepted()
        .into_iter()
        .filter(|(verb, ..)| *verb == "CREATE");
    for (_, object, _) in creations {
        let kind = object["kind"].as_str().expect("a kind").to_owned();
        let file = stamped(stamped(object, EDIT, "bob"), DECISION, "bob");
        let response = create(stub(), &file).await;
        response.check("");
        let by_alice = |is_stamped: bool| ["alice", NOW].map(|text| is_stamped.then_some(text));
        let is_declaration = !ACTIONS.contains(&kind.as_str());
        assert_eq!(
            stamp(&response.object, EDIT),
            by_alice(is_declaration),
            "{kind}"
        );
        assert_eq!(
            stamp(&response.object, DECISION),
            by_alice(kind == "TalosMachine"),
            "{kind}"
        );

        let fields = json!({"f:metadata": {"f:annotations": {format!("f:{REQUESTED_BY}"): {}}}});
        let restored = with(
            file,
            &[("/metadata/managedFields", json!([{"fieldsV1": fields}]))],
        );
        let response = create(stub(), &restored).await;
        response.check("");
        assert_eq!(stamp(&response.object, EDIT), [None, None], "{kind}");
        assert_eq!(stamp(&response.object, DECISION), [None, None], "{kind}");
    }
}

#[tokio::test]
async fn a_declaration_names_its_last_editor() {
    let stored = stamped(patch("machine: {}"), EDIT, "alice");
    let edited = patch("machine: {sysctls: {vm.a: '1'}}");
    let labelled = with(stored.clone(), &[("/metadata/labels", json!({"a": "b"}))]);
    let worker = stamped(machine(NEW, "worker-9"), EDIT, "alice");
    let respelled = with(
        worker.clone(),
        &[("/spec/identity/uuid", json!(NEW.to_uppercase()))],
    );
    for (what, old, new, want) in [
        ("an edit", &stored, edited.clone(), ["bob", NOW]),
        (
            "an edit in another name",
            &stored,
            stamped(edited, EDIT, "carol"),
            ["bob", NOW],
        ),
        ("a label", &stored, labelled, ["alice", EARLIER]),
        (
            "the same file",
            &stored,
            patch("machine: {}"),
            ["alice", EARLIER],
        ),
        (
            "only a name",
            &stored,
            stamped(stored.clone(), EDIT, "bob"),
            ["alice", EARLIER],
        ),
        ("another spelling", &worker, respelled, ["alice", EARLIER]),
    ] {
        let response = send(stub(), "UPDATE", &new, old, "bob").await;
        response.check("");
        assert_eq!(stamp(&response.object, EDIT), want.map(Some), "{what}");
    }
}

#[tokio::test]
async fn a_decision_names_its_author() {
    let set = |object: &Value, pointer, value| with(object.clone(), &[(pointer, value)]);
    let approved = machine(NEW, "worker-9");
    let pending = set(&approved, "/spec/approval", json!("Pending"));
    let held = set(&approved, "/spec/upgradeHold", json!("a disk"));
    let spec =
        json!({"address": "10.5.0.7", "clusterRef": {"name": "prod"}, "clusterCredentials": true});
    let mut inspected = object("MachineReclaim", "reclaim-1", spec);
    let mut inspection = ReclaimInspection::default();
    inspection.identity.uuid = OTHER.to_owned();
    inspected["status"] = json!({"phase": "AwaitingConfirmation", "inspection": inspection});
    let confirmed = set(&inspected, "/spec/confirmUUID", json!(OTHER));
    let mistyped = set(&inspected, "/spec/confirmUUID", json!(NEW));
    let running = operation("reboot", "node", json!({"name": "cp-1", "machine": CP}));
    let paused = set(&running, "/spec/paused", json!(true));
    let retried = set(&running, "/metadata/annotations", json!({RETRY: "true"}));
    let at_once = set(&running, "/spec/ignoreMaintenanceWindows", json!(true));
    let lossy = set(&running, "/spec/confirmDataLoss", json!(["db/data"]));
    let finding = json!([{"setting": "closedBudget", "value": "db/postgres"}]);
    let accepting = set(&running, "/spec/accept", finding);
    for (what, old, new, decides) in [
        ("an approval", &pending, &approved, true),
        ("an edit of an approved machine", &approved, &held, false),
        ("the right UUID", &inspected, &confirmed, true),
        ("a wrong UUID", &inspected, &mistyped, false),
        ("a pause", &running, &paused, false),
        ("its end", &paused, &running, true),
        ("a retry", &running, &retried, true),
        ("its removal", &retried, &running, false),
        ("no windows", &running, &at_once, true),
        ("windows again", &at_once, &running, false),
        ("a confirmed loss", &running, &lossy, true),
        ("its withdrawal", &lossy, &running, false),
        ("an accepted finding", &running, &accepting, true),
    ] {
        let old = stamped(old.clone(), DECISION, "alice");
        let response = send(stub(), "UPDATE", new, &old, "bob").await;
        response.check("");
        let want = if decides {
            ["bob", NOW]
        } else {
            ["alice", EARLIER]
        };
        assert_eq!(stamp(&response.object, DECISION), want.map(Some), "{what}");
        assert!(
            response.object["metadata"]["annotations"][DECISION_ID].is_null(),
            "{what}"
        );
    }
}

#[tokio::test]
async fn validation_refuses_an_author_that_mutation_has_not_written() {
    let bare = patch("machine: {}");
    let stored = stamped(bare.clone(), EDIT, "alice");
    let edited = patch("machine: {sysctls: {vm.a: '1'}}");
    let edited_by = |user| stamped(edited.clone(), EDIT, user);
    let mut timeless = edited_by("bob");
    timeless["metadata"]["annotations"][EDITED_AT] = json!("yesterday");
    for (old, new, want) in [
        (&stored, edited_by("bob"), ""),
        // The mutating webhook of an earlier release has answered.
        (&bare, edited.clone(), ""),
        (&stored, edited_by("alice"), ""),
        (&stored, edited_by("mallory"), BY_HAND),
        (&stored, edited.clone(), BY_HAND),
        (&stored, timeless, BY_HAND),
        (&stored, bare.clone(), BY_HAND),
        (&stored, stamped(bare.clone(), EDIT, "bob"), BY_HAND),
        (&stored, stamped(edited_by("bob"), DECISION, "bob"), BY_HAND),
    ] {
        let webhook = TestWebhook::new(stub());
        webhook
            .validate("UPDATE", new, old, "bob")
            .await
            .check(want);
    }
}

#[tokio::test]
async fn a_cause_belongs_only_to_the_edit_that_sets_it() {
    let with_cause = |mut object: Value, cause: &str| {
        object["metadata"]["annotations"][CHANGE_CAUSE] = json!(cause);
        object
    };
    let fields = |object: &Value| object["metadata"]["annotations"][EDITED_FIELDS].clone();
    let stored = create(stub(), &with_cause(patch("machine: {}"), "17"))
        .await
        .object;
    let edited = with(
        stored.clone(),
        &[("/spec/patch", json!("machine: {sysctls: {vm.a: '1'}}"))],
    );
    let labelled = with(stored.clone(), &[("/metadata/labels", json!({"a": "b"}))]);
    assert!(
        fields(&stored)
            .as_str()
            .is_some_and(|it| it.contains(CHANGE_CAUSE))
    );
    for (what, new, want) in [
        ("an edit", edited.clone(), json!("patch")),
        (
            "an edit with a cause",
            with_cause(edited, "18"),
            json!(format!("{CHANGE_CAUSE},patch")),
        ),
        (
            "a later cause",
            with_cause(stored.clone(), "18"),
            Value::Null,
        ),
        ("a label", labelled, fields(&stored)),
    ] {
        let response = send(stub(), "UPDATE", &new, &stored, "bob").await;
        response.check("");
        assert_eq!(fields(&response.object), want, "{what}");
    }
}
