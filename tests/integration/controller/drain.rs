//! Tests cordons, drains and settings of Kubernetes Nodes with the real eviction API and the real controllers of budgets and DaemonSets.
//! There is no kubelet, so the tests report the state of pods, and remove those that are being deleted.

use crate::common::world;
use anyhow::{Context as _, Result, ensure};
use ichor::access::{AccessRefused, Nodes, OwnNode};
use ichor::runtime::clock;
use ichor::runtime::fence::Fence;
use ichor_core::cluster::drain::{Drain, DrainSettings};
use ichor_core::talos::settings::NodeSettings;
use ichor_crds::Taint;
use ichor_ground::{ControlPlane, Kubectl, ensure_eq, eventually};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use serde_json::{Value, json};
use std::time::Duration;

/// A Node without a kubelet, and a namespace with the same name for its pods.
struct Ground {
    name: &'static str,
    uuid: &'static str,
    kubectl: Kubectl,
    nodes: Nodes,
}

impl Ground {
    async fn start(name: &'static str, uuid: &'static str) -> Result<Self> {
        let plane = &world().await?.plane;
        let kubectl = plane.kubectl();
        kubectl.create_node(name, uuid).await?;
        kubectl.run(&["create", "namespace", name]).await?;
        let account = ["wait", "--for=create", "serviceaccount/default"];
        kubectl
            .run(&[&account[..], &["--timeout=60s", "-n", name]].concat())
            .await?;
        let lease = Fence::new();
        lease.extend(clock::monotonic(), Duration::from_hours(1));
        Ok(Self {
            name,
            uuid,
            kubectl,
            nodes: Nodes::new(client(plane).await?, "prod", vec![lease]),
        })
    }

    async fn own(&self) -> Result<OwnNode> {
        Ok(self.nodes.own(self.name, self.uuid.parse()?).await?)
    }

    async fn cordon(&self) -> Result<bool> {
        Ok(self.nodes.cordon(&self.own().await?).await?)
    }

    async fn uncordon(&self) -> Result<()> {
        self.nodes.uncordon(&self.own().await?).await?;
        Ok(())
    }

    /// Makes one step of a drain that has lasted for `waited`.
    async fn drain(&self, settings: &DrainSettings, waited: Duration) -> Result<Drain> {
        let node = self.own().await?;
        Ok(self.nodes.drain_step(&node, settings, waited).await?)
    }

    /// Returns the Node.
    async fn object(&self) -> Result<Value> {
        let get = ["get", "node", self.name, "-o", "json"];
        Ok(serde_json::from_str(&self.kubectl.run(&get).await?)?)
    }

    async fn is_cordoned(&self) -> Result<bool> {
        Ok(self.object().await?["spec"]["unschedulable"] == true)
    }

    /// Runs kubectl in the namespace of the pods.
    async fn run(&self, args: &[&str]) -> Result<String> {
        self.kubectl.run(&[args, &["-n", self.name]].concat()).await
    }

    /// Creates a running pod on the Node. `metadata` has its other metadata.
    async fn pod(&self, name: &str, mut metadata: Value) -> Result<()> {
        metadata["name"] = name.into();
        metadata["namespace"] = self.name.into();
        metadata["labels"] = json!({"app": name});
        let pod = json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": metadata,
            "spec": {"nodeName": self.name, "containers": [{"name": "main", "image": "example.com/app"}]},
        });
        self.kubectl.apply(&pod.to_string()).await?;
        self.report(name, "Running").await
    }

    /// Reports a state of a pod like a kubelet.
    async fn report(&self, pod: &str, phase: &str) -> Result<()> {
        let ready = [json!({"type": "Ready", "status": "True"})];
        let status = json!({"status": {"phase": phase, "conditions": ready}}).to_string();
        let patch = ["patch", "pod", pod, "--subresource=status", "--type=merge"];
        self.run(&[&patch[..], &["-p", &status]].concat()).await?;
        Ok(())
    }

    /// Returns the metadata of a pod with a controller.
    async fn owned(&self) -> Result<Value> {
        let app = json!({"app": "none"});
        let set = json!({
            "apiVersion": "apps/v1", "kind": "StatefulSet",
            "metadata": {"name": "owner", "namespace": self.name},
            "spec": {"selector": {"matchLabels": app}, "template": {
                "metadata": {"labels": app}, "spec": {"containers": [{"name": "main", "image": "example.com/app"}]},
            }},
        });
        self.kubectl.apply(&set.to_string()).await?;
        let uid = "jsonpath={.metadata.uid}";
        let uid = self.run(&["get", "sts", "owner", "-o", uid]).await?;
        Ok(json!({"ownerReferences": [
            {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "owner", "uid": uid, "controller": true},
        ]}))
    }

    /// Creates a budget that needs all pods with the label `app: web`, and waits until its controller has counted them.
    async fn budget(&self, name: &str) -> Result<()> {
        let budget = json!({
            "apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
            "metadata": {"name": name, "namespace": self.name},
            "spec": {"minAvailable": 1, "selector": {"matchLabels": {"app": "web"}}},
        });
        self.kubectl.apply(&budget.to_string()).await?;
        let healthy = "--for=jsonpath={.status.currentHealthy}=1";
        self.run(&["wait", "pdb", name, healthy, "--timeout=60s"])
            .await?;
        Ok(())
    }

    /// Removes a pod that is being deleted like a kubelet.
    async fn remove(&self, pod: &str) -> Result<()> {
        let since = "jsonpath={.metadata.deletionTimestamp}";
        let since = self.run(&["get", "pod", pod, "-o", since]).await?;
        ensure!(!since.is_empty(), "{pod} is not being deleted");
        self.run(&["delete", "pod", pod, "--grace-period=0", "--force"])
            .await?;
        Ok(())
    }
}

/// Returns a client that repeats no request, like those of the controller. By default, kube repeats an eviction that a budget refuses until the time
/// limit has passed.
async fn client(plane: &ControlPlane) -> Result<Client> {
    let kubeconfig = Kubeconfig::read_from(plane.admin_kubeconfig())?;
    let options = KubeConfigOptions::default();
    let mut config = Config::from_custom_kubeconfig(kubeconfig, &options).await?;
    config.default_retry = false;
    Ok(Client::try_from(config)?)
}

fn waits(state: Drain) -> Result<String> {
    match state {
        Drain::Waiting(text) => Ok(text),
        other => anyhow::bail!("{other:?}"),
    }
}

fn blocked(state: Drain) -> Result<String> {
    match state {
        Drain::Blocked(text) => Ok(text),
        other => anyhow::bail!("{other:?}"),
    }
}

/// (CAPI#10661)
#[tokio::test]
async fn a_drain_names_the_budget_that_allows_no_disruption_and_continues_when_it_does()
-> Result<()> {
    let ground = Ground::start("drain-budget", "5a0e8d7c-1111-4222-8333-000000000001").await?;
    let settings = DrainSettings::default();
    ground.pod("web", ground.owned().await?).await?;
    ground.budget("first").await?;
    let why = "pod drain-budget/web cannot be evicted, because PodDisruptionBudget first allows no disruption";
    ensure_eq!(waits(ground.drain(&settings, Duration::ZERO).await?)?, why);
    let late = blocked(ground.drain(&settings, settings.timeout).await?)?;
    ensure!(late.ends_with(why), "{late}");
    let exhausted = ground.nodes.exhausted_budgets().await?;
    ensure_eq!(exhausted, ["drain-budget/first"]);

    ground.budget("second").await?;
    let several = waits(ground.drain(&settings, Duration::ZERO).await?)?;
    ensure!(several.ends_with("first, second"), "{several}");

    ground.run(&["delete", "pdb", "first", "second"]).await?;
    let deleted = "pods are being deleted: drain-budget/web";
    eventually("the eviction", async || {
        let text = waits(ground.drain(&settings, Duration::ZERO).await?)?;
        Ok((text == deleted).then_some(()))
    })
    .await?;
    // It is only awaited now.
    ensure_eq!(
        waits(ground.drain(&settings, Duration::ZERO).await?)?,
        deleted
    );
    ground.remove("web").await?;
    ensure_eq!(ground.drain(&settings, Duration::ZERO).await?, Drain::Done);
    Ok(())
}

#[tokio::test]
async fn the_leader_leaves_a_tainted_node_after_the_other_pods() -> Result<()> {
    let ground = Ground::start("drain-leader", "5a0e8d7c-1111-4222-8333-0000000000e1").await?;
    let elsewhere = "drain-leader-other";
    ground
        .kubectl
        .create_node(elsewhere, "5a0e8d7c-1111-4222-8333-0000000000e2")
        .await?;
    ground.pod("web", ground.owned().await?).await?;
    for (name, node) in [("leader", ground.name), ("standby", elsewhere)] {
        let labels = "--labels=app.kubernetes.io/name=ichor,app.kubernetes.io/component=controller";
        let place = json!({"spec": {"nodeName": node}}).to_string();
        ground
            .run(&[
                "run",
                name,
                "--image=example.com/ichor",
                labels,
                "--overrides",
                &place,
            ])
            .await?;
        ground.report(name, "Running").await?;
    }
    let settings = DrainSettings {
        own_namespace: Some(ground.name.to_owned()),
        own_pod: Some("leader".to_owned()),
        ..DrainSettings::default()
    };
    ground.cordon().await?;
    let taint = json!({"key": "ichor.maesh.dev/draining", "effect": "PreferNoSchedule"});
    ensure!(
        ground.object().await?["spec"]["taints"]
            .as_array()
            .context("no taints")?
            .contains(&taint)
    );
    ensure_eq!(
        waits(ground.drain(&settings, Duration::ZERO).await?)?,
        "pods are being deleted: drain-leader/web"
    );
    ensure!(ground.remove("leader").await.is_err());
    ground.remove("web").await?;
    ensure!(waits(ground.drain(&settings, Duration::ZERO).await?)?.contains("hands over"));
    ground.remove("leader").await?;
    ground.uncordon().await?;
    ensure!(
        !ground
            .object()
            .await?
            .to_string()
            .contains("ichor.maesh.dev/draining")
    );
    Ok(())
}

/// Operators for virtual machines deny evictions in this way.
#[tokio::test]
async fn a_denied_eviction_has_the_reason_of_the_api_server() -> Result<()> {
    let ground = Ground::start("drain-denied", "5a0e8d7c-1111-4222-8333-0000000000d1").await?;
    ground.pod("web", ground.owned().await?).await?;
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods/eviction"]});
    let check = json!({"expression": "request.namespace != 'drain-denied'", "reason": "Forbidden", "message": "migrate it\u{202e} first"});
    for (kind, spec) in [
        (
            "ValidatingAdmissionPolicy",
            json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [check]}),
        ),
        (
            "ValidatingAdmissionPolicyBinding",
            json!({"policyName": ground.name, "validationActions": ["Deny"]}),
        ),
    ] {
        let object = json!({
            "apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": ground.name}, "spec": spec,
        });
        ground.kubectl.apply(&object.to_string()).await?;
    }
    let path = "/api/v1/namespaces/drain-denied/pods/web/eviction?dryRun=All";
    let eviction =
        json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "web"}});
    eventually("the policy", async || {
        let create = ["create", "--raw", path, "-f", "-"];
        let tried = ground.kubectl.pipe(&create, &eviction.to_string()).await?;
        Ok(tried.err.contains("migrate").then_some(()))
    })
    .await?;
    let settings = DrainSettings::default();
    let text = waits(ground.drain(&settings, Duration::ZERO).await?)?;
    ensure!(text.contains("HTTP status 403: "), "{text}");
    ensure!(text.contains(r"migrate it\u{202e} first"), "{text}");
    Ok(())
}

#[tokio::test]
async fn a_bare_pod_is_evicted_only_by_setting_and_other_pods_stay() -> Result<()> {
    let ground = Ground::start("drain-bare", "5a0e8d7c-1111-4222-8333-000000000002").await?;
    let mut settings = DrainSettings::default();
    let node = ground.name;
    ground
        .kubectl
        .run(&["label", "node", node, "drained=yes"])
        .await?;
    let app = json!({"app": "agent"});
    let set = json!({
        "apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "agent", "namespace": node},
        "spec": {"selector": {"matchLabels": app}, "template": {"metadata": {"labels": app}, "spec": {
            "nodeSelector": {"drained": "yes"}, "tolerations": [{"operator": "Exists"}],
            "containers": [{"name": "main", "image": "example.com/agent"}],
            "volumes": [{"name": "data", "emptyDir": {}}],
        }}},
    });
    ground.kubectl.apply(&set.to_string()).await?;
    let agent = eventually("the pod of the DaemonSet", async || {
        let pods = ["get", "pods", "-l", "app=agent", "-o", "name"];
        let name = ground.run(&pods).await?;
        let name = name.trim().strip_prefix("pod/").map(str::to_owned);
        Ok(name)
    })
    .await?;
    // There is no scheduler.
    let binding = json!({
        "apiVersion": "v1", "kind": "Binding", "metadata": {"name": agent},
        "target": {"apiVersion": "v1", "kind": "Node", "name": node},
    });
    let path = format!("/api/v1/namespaces/{node}/pods/{agent}/binding");
    let bound = ["create", "--raw", &path, "-f", "-"];
    let bound = ground.kubectl.pipe(&bound, &binding.to_string()).await?;
    ensure!(bound.ok, "{}", bound.err);
    ground.report(&agent, "Running").await?;
    ground.pod("job", json!({})).await?;
    ground.report("job", "Succeeded").await?;
    ensure_eq!(ground.drain(&settings, Duration::ZERO).await?, Drain::Done);

    ground.pod("bare", json!({})).await?;
    ground.pod("web", ground.owned().await?).await?;
    let missing = blocked(ground.drain(&settings, Duration::ZERO).await?)?;
    ensure!(
        missing.contains("spec.drain.force") && missing.ends_with("drain-bare/bare"),
        "{missing}"
    );
    settings.force = true;
    waits(ground.drain(&settings, Duration::ZERO).await?)?;
    ground.remove("bare").await?;
    ground.remove("web").await?;
    ensure_eq!(ground.drain(&settings, Duration::ZERO).await?, Drain::Done);
    let left = ground.run(&["get", "pods", "-o", "name"]).await?;
    ensure_eq!(left.trim(), format!("pod/{agent}\npod/job"));
    Ok(())
}

/// (SUC#341)
#[tokio::test]
async fn only_own_cordons_are_removed() -> Result<()> {
    let ground = Ground::start("drain-cordon", "5a0e8d7c-1111-4222-8333-000000000003").await?;
    let person = async |verb: &str| ground.kubectl.run(&[verb, ground.name]).await;

    ensure!(ground.cordon().await?, "the Node was not cordoned");
    ensure!(ground.is_cordoned().await?, "the Node was not cordoned");
    // A controller that was killed before it recorded the cordon cordons again.
    ensure!(ground.cordon().await?, "the cordon is still Ichor's");
    ground.uncordon().await?;
    ensure!(!ground.is_cordoned().await?, "an own cordon stays");

    person("cordon").await?;
    ensure!(!ground.cordon().await?, "a person cordoned it");
    ground.uncordon().await?;
    ensure!(ground.is_cordoned().await?, "a foreign cordon was removed");
    person("uncordon").await?;

    // A person cordoned the Node at the same time as Ichor.
    let before = ground.own().await?;
    person("cordon").await?;
    ground.nodes.cordon(&before).await?;
    ground.uncordon().await?;
    ensure!(ground.is_cordoned().await?, "a foreign cordon was removed");
    person("uncordon").await?;

    // A person replaced Ichor's cordon.
    ground.cordon().await?;
    person("uncordon").await?;
    person("cordon").await?;
    ground.uncordon().await?;
    ensure!(ground.is_cordoned().await?, "a foreign cordon was removed");
    Ok(())
}

#[tokio::test]
async fn labels_and_taints_are_set_beside_those_of_others() -> Result<()> {
    let ground = Ground::start("drain-labels", "5a0e8d7c-1111-4222-8333-000000000004").await?;
    let (kubectl, name) = (&ground.kubectl, ground.name);
    let role = "node-role.kubernetes.io/gpu";
    let wanted = NodeSettings {
        labels: [(role.to_owned(), "yes".to_owned())].into(),
        taints: vec![Taint {
            key: "gpu".to_owned(),
            value: None,
            effect: "NoSchedule".to_owned(),
        }],
    };
    let set = async |wanted: &NodeSettings| {
        let changed = ground.nodes.set(&ground.own().await?, wanted).await?;
        Ok::<_, anyhow::Error>(changed)
    };
    let seen = async || {
        let node = ground.object().await?;
        let (labels, taints) = (&node["metadata"]["labels"], &node["spec"]["taints"]);
        let keys = labels.as_object().context("labels")?.keys();
        let keys: Vec<String> = keys.cloned().collect();
        Ok::<_, anyhow::Error>((keys, taints.as_array().context("taints")?.clone()))
    };
    kubectl.run(&["label", "node", name, "rack=r7"]).await?;
    kubectl
        .run(&["taint", "node", name, "other=x:NoExecute"])
        .await?;
    let (_, others) = seen().await?;

    ensure!(set(&wanted).await?, "nothing was set");
    let gpu = json!({"key": "gpu", "effect": "NoSchedule"});
    let both = [others.clone(), vec![gpu]].concat();
    let labels = vec![role.to_owned(), "rack".to_owned()];
    ensure_eq!(seen().await?, (labels, both));
    let version = ground.object().await?["metadata"]["resourceVersion"].clone();
    ensure!(!set(&wanted).await?, "it was set again");
    ensure_eq!(
        ground.object().await?["metadata"]["resourceVersion"],
        version
    );

    ensure!(set(&NodeSettings::default()).await?, "nothing was removed");
    ensure_eq!(seen().await?, (vec!["rack".to_owned()], others));
    Ok(())
}

/// [never-by-name-alone]
#[tokio::test]
async fn a_node_that_may_belong_to_another_machine_is_only_named() -> Result<()> {
    let ground = Ground::start("drain-twin", "5a0e8d7c-1111-4222-8333-000000000005").await?;
    let addresses = json!({"status": {"addresses": [
        {"type": "InternalIP", "address": "10.5.0.7"},
        {"type": "InternalIP", "address": "fc00:22::7"},
        {"type": "Hostname", "address": "drain-twin"},
    ]}});
    let addresses = addresses.to_string();
    let status = ["--subresource=status", "--type=merge", "-p", &addresses];
    let patch = [&["patch", "node", ground.name][..], &status].concat();
    ground.kubectl.run(&patch).await?;
    let node = ground.own().await?;
    let ips: Vec<String> = node
        .internal_ips()
        .iter()
        .map(ToString::to_string)
        .collect();
    ensure_eq!(ips, ["10.5.0.7", "fc00:22::7"]);

    let other = "5a0e8d7c-1111-4222-8333-0000000000ff".parse()?;
    let refused = ground.nodes.own(ground.name, other).await;
    let Err(AccessRefused::NotOwn { why, .. }) = refused else {
        anyhow::bail!("{refused:?}");
    };
    for part in [ground.uuid, "8333-0000000000ff", "--no-drain"] {
        ensure!(why.contains(part), "{why}");
    }
    let missing = ground.nodes.own("drain-missing", other).await;
    ensure!(matches!(missing, Err(AccessRefused::NoNode { .. })));

    ground
        .kubectl
        .create_node("drain-twin-before", ground.uuid)
        .await?;
    let refused = ground.nodes.cordon(&node).await;
    let refused = refused.err().context("the Node was cordoned")?.to_string();
    ensure!(refused.contains("\"drain-twin-before\""), "{refused}");
    ensure!(!ground.is_cordoned().await?, "the Node was cordoned");
    Ok(())
}

/// Another machine may have taken over its name.
#[tokio::test]
async fn a_node_that_changed_since_it_was_read_is_not_deleted() -> Result<()> {
    let ground = Ground::start("drain-changed", "5a0e8d7c-1111-4222-8333-000000000006").await?;
    let node = ground.own().await?;
    let change = ["label", "node", ground.name, "changed=yes"];
    ground.kubectl.run(&change).await?;
    let refused = ground.nodes.delete_own(&node).await;
    ensure!(matches!(refused, Err(AccessRefused::Changed { .. })));
    ground.object().await?;
    Ok(())
}
