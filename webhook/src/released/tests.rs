use super::*;
use crate::stub;

fn facts<R: Judged>(spec: Value) -> Facts<R> {
    let spec = serde_json::from_value(spec).expect("a spec");
    Facts {
        caller: "alice".to_owned(),
        review: String::new(),
        caller_uid: None,
        namespace: "ichor-system".to_owned(),
        name: "new".to_owned(),
        change: Change::Create { spec },
        annotations: BTreeMap::new(),
        old_annotations: BTreeMap::new(),
        applied_annotations: BTreeSet::new(),
        ichor_namespace: "ichor-system".to_owned(),
        allow_local_addresses: false,
    }
}

fn reclaim() -> Facts<MachineReclaim> {
    let spec = json!({"address": "10.5.0.7", "clusterRef": {"name": "prod"}, "credentialSecretRef": {"name": "pasted"}});
    facts(spec)
}

fn prod() -> TalosCluster {
    serde_json::from_value(stub::cluster("prod")).expect("a cluster")
}

#[test]
fn questions_name_what_a_request_refers_to() {
    let asked = MachineReclaim::questions(&reclaim());
    assert_eq!(asked.verb.map(|needed| needed.verb), Some("reclaim"));
    assert_eq!(asked.cluster.as_deref(), Some("prod"));
    assert_eq!(asked.secret.as_deref(), Some("pasted"));
}

/// In a task, because `judge` starts a runtime of its own.
#[tokio::test]
async fn a_verdict_follows_the_findings() {
    type Edit = fn(&mut Findings);
    let cases: [(Edit, Option<(i32, &str)>); 6] = [
        (|_| {}, None),
        (
            |found| found.verb = Some(Ok(Access::Denied)),
            Some((403, "requires verb \"reclaim\"")),
        ),
        (|found| found.verb = None, Some((500, "cannot check"))),
        (
            |found| found.reclaims = Some(Err(LookupError::Deadline)),
            Some((504, "another MachineReclaim")),
        ),
        (
            |found| {
                let existing = vec!["staging".to_owned()];
                found.cluster = Some(Ok(ClusterLookup::Missing { existing }));
            },
            Some((422, "staging")),
        ),
        (
            |found| {
                let other =
                    json!({"metadata": {"name": "earlier"}, "spec": {"address": "10.5.0.7"}});
                let other: MachineReclaim = serde_json::from_value(other).expect("a reclaim");
                found.reclaims = Some(Ok(vec![other.into()]));
            },
            Some((422, "earlier")),
        ),
    ];
    for (edit, want) in cases {
        let mut findings = Findings {
            verb: Some(Ok(Access::Allowed)),
            cluster: Some(Ok(ClusterLookup::Found(Box::new(prod())))),
            secret_access: Some(Ok(Access::Allowed)),
            secret_type: Some(Ok(Some(ichor_crds::TALOSCONFIG_SECRET_TYPE.to_owned()))),
            ..Findings::default()
        };
        edit(&mut findings);
        let facts = reclaim();
        let verdict = judge(&Snapshot { facts, findings });
        let code = verdict.denial.as_ref().map(Denial::code);
        assert_eq!(code, want.map(|(code, _)| code), "{verdict:?}");
        assert_eq!(verdict.audit["decision"] == "allowed", want.is_none());
        if let Some((denial, (_, text))) = verdict.denial.zip(want) {
            let message = denial.message("MachineReclaim", "new");
            assert!(message.contains(text), "{message}");
        }
    }
}

#[test]
fn a_new_cluster_is_compared_with_the_cluster_ids_in_the_findings() {
    for (id, is_denied) in [("one", true), ("other", false)] {
        let cluster_id = id.to_owned();
        let findings = Findings {
            verb: Some(Ok(Access::Allowed)),
            secret_access: Some(Ok(Access::Allowed)),
            bundle: Some(Ok(BundleLookup::Sound { cluster_id })),
            clusters: Some(Ok(vec![prod().into()])),
            cluster_ids: Some(Ok(vec![("prod".to_owned(), "one".to_owned())])),
            ..Findings::default()
        };
        let mut spec = stub::cluster("new")["spec"].take();
        spec["endpoint"] = json!("https://10.6.0.2:6443");
        let facts = facts::<TalosCluster>(spec);
        let verdict = judge(&Snapshot { facts, findings });
        assert_eq!(verdict.denial.is_some(), is_denied, "{verdict:?}");
    }
}
