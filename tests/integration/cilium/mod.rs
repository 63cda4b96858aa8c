//! Tests Cilium with the real Helm, the real controllers of Jobs and DaemonSets, and a small chart. No packet passes through Cilium.

pub mod kubelet;

use crate::cli::terminal::{check_output, run};
use crate::common::ichor;
use anyhow::{Context as _, Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::{
    ControlPlane, Controller, ControllerOptions, ExistingCluster, ExistingMachine, World,
    ensure_eq, eventually,
};
use kubelet::Kubelet;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::atomic::Ordering::SeqCst;

/// An adopted cluster without a pod network of Talos.
struct Lab {
    kubelet: Kubelet,
    controller: Controller,
    options: ControllerOptions,
    cluster: ExistingCluster,
    plane: ControlPlane,
}

impl Lab {
    async fn start(name: &str) -> Result<Self> {
        let (plane, options) = World::without_controller(ichor()).await?;
        let options = options.with("--operation-watch-interval", "500ms");
        let controller = Controller::start(&plane, &options).await?;
        let no_cni = "cluster: {network: {cni: {name: none}}}";
        let machines = ["cp", "worker"]
            .map(|it| ExistingMachine::new(&format!("{name}-{it}"), "v1.13", "v1.13.9", &[no_cni]));
        let cluster = ExistingCluster::start(&plane, name, &machines).await?;
        let kubelet = Kubelet::start(&plane, cluster.fleet.nodes()).await?;
        let lab = Self {
            kubelet,
            controller,
            options,
            cluster,
            plane,
        };
        let adopt = format!(
            "adopt --cluster {name} --yes --talosconfig={}",
            lab.cluster.talosconfig().display()
        );
        check_output(&lab.ichor(&adopt).await?, 0, &["manages 2 machines"])?;
        Ok(lab)
    }

    async fn ichor(&self, line: &str) -> Result<CommandOutput> {
        run(
            &self.plane.kubectl(),
            &line.split(' ').collect::<Vec<_>>(),
            "",
        )
        .await
    }

    async fn kubectl(&self, line: &str) -> Result<String> {
        self.plane
            .kubectl()
            .run(&line.split(' ').collect::<Vec<_>>())
            .await
    }

    async fn set(&self, handover: &str, version: &str, values: &str) -> Result<()> {
        let cilium =
            json!({"version": version, "values": values, "chart": self.kubelet.repository});
        let change = json!({"spec": {"cni": {"provider": "cilium", "handover": handover, "cilium": cilium}}});
        let merged = self
            .plane
            .kubectl()
            .merge("taloscluster", &self.cluster.name, &change, &[])
            .await?;
        ensure!(merged.ok, "{merged:?}");
        Ok(())
    }

    /// Waits until the output of kubectl has these words.
    async fn shows(&self, line: &str, words: &str) -> Result<()> {
        let shown = eventually(words, async || {
            let text = self.kubectl(line).await?;
            ensure!(text.contains(words), "{text}");
            Ok(Some(()))
        });
        shown.await.map_err(|it| self.controller.explain(&it))
    }

    async fn reports(&self, words: &str) -> Result<()> {
        self.shows(
            &format!(
                "get talosclusters -n {NAMESPACE} -o jsonpath={{..conditions[?(@.type=='Cilium')]}}"
            ),
            words,
        )
        .await
    }

    /// Waits until an operation has failed with these words, and returns its name.
    async fn fails(&self, words: &str) -> Result<String> {
        let failed = format!(
            "get talosoperations -n {NAMESPACE} -o jsonpath={{.items[?(@.status.failureReason)]"
        );
        self.shows(&format!("{failed}.status.failureReason}}"), words)
            .await?;
        self.kubectl(&format!("{failed}.metadata.name}}")).await
    }

    async fn resume(&self, name: &str) -> Result<CommandOutput> {
        self.ichor(&format!("operation resume {name} --watch"))
            .await
    }

    async fn restart(&mut self) -> Result<()> {
        self.controller.kill_with_lease(&self.plane).await?;
        self.controller = Controller::start(&self.plane, &self.options).await?;
        Ok(())
    }

    /// Returns the UID of the agents' DaemonSet, its generation and its image, and their ConfigMap.
    async fn agents(&self, namespace: &str) -> Result<(String, Value)> {
        let set = format!(
            "get daemonset cilium -n {namespace} -o jsonpath={{.metadata.uid}}/{{.metadata.generation}}/{{..containers[0].image}}"
        );
        let config = self
            .kubectl(&format!(
                "get configmap cilium-config -n {namespace} -o jsonpath={{.data}}"
            ))
            .await?;
        Ok((self.kubectl(&set).await?, serde_json::from_str(&config)?))
    }

    /// Checks that so many Jobs have run, each once, and that no machine was changed.
    fn has_run(&self, count: usize) -> Result<()> {
        let jobs = self.kubelet.jobs();
        ensure!(
            jobs.len() == count && jobs.iter().collect::<BTreeSet<_>>().len() == count,
            "{jobs:?}"
        );
        ensure!(
            self.cluster
                .fleet
                .nodes()
                .iter()
                .all(|it| it.calls_of("ApplyConfiguration").is_empty())
        );
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn record_0095_cilium_is_installed_and_upgraded_with_one_job_per_attempt() -> Result<()> {
    let mut lab = Lab::start("fresh").await?;
    lab.cluster
        .fleet
        .nodes()
        .iter()
        .for_each(|it| it.set_pod_network(false));
    lab.shows(
        "get nodes -o jsonpath={..conditions[?(@.type=='Ready')].status}",
        "False False",
    )
    .await?;
    lab.set("disabled", "v1.17.1", "hang: true").await?;
    lab.shows(
        "get secrets -n kube-system -l status=pending-install -o name",
        "cilium.v1",
    )
    .await?;
    lab.shows("get pods -n kube-system -o name", "hang-")
        .await?;
    lab.restart().await?;
    lab.kubelet.state.kill.notify_one();
    let install = lab.fails("has failed").await?;
    lab.set(
        "disabled",
        "v1.17.1",
        "\u{feff}# mine\r\nnote: $(HOME) `id`; 'x'\r\n---\r\n",
    )
    .await?;
    check_output(
        &lab.resume(&install).await?,
        0,
        &["Cilium v1.17.1 has rolled out"],
    )?;
    lab.reports("CiliumInstalled").await?;
    let want = json!({"ipam": "kubernetes", "kube-proxy-replacement": "false", "note": "$(HOME) `id`; 'x'"});
    ensure_eq!(lab.agents("kube-system").await?.1, want);
    let retried = lab
        .kubectl(&format!(
            "get talosoperation {install} -n {NAMESPACE} -o jsonpath={{.status.lastRetry}}"
        ))
        .await?;
    ensure!(
        lab.kubelet.jobs()[1]
            .ends_with(&retried.parse::<jiff::Timestamp>()?.as_second().to_string())
    );
    ensure!(
        !lab.kubectl("get secret ichor-cilium -n kube-system -o jsonpath={.data}")
            .await?
            .contains("kubeconfig")
    );

    // The spec keeps the first version.
    check_output(
        &lab.ichor("upgrade cilium 1.19.1 --yes").await?,
        1,
        &["skips a minor release after the running Cilium v1.17"],
    )?;
    check_output(
        &lab.ichor("upgrade cilium 1.18.1 --yes --watch").await?,
        0,
        &["v1.17.1 runs now", "has rolled out"],
    )?;
    lab.reports("Cilium v1.18.1 runs, but the spec has v1.17.1")
        .await?;
    lab.kubelet.state.stalls.store(true, SeqCst);
    check_output(&lab.ichor("upgrade cilium 1.19.1 --yes").await?, 0, &[])?;
    // The step is stored as it is after a kill between the creation of the Job and the next write.
    let operations = format!("get talosoperations -n {NAMESPACE} -o jsonpath={{..message}}");
    lab.shows(&operations, "of 2 agents").await?;
    lab.controller.kill_with_lease(&lab.plane).await?;
    rewind(&lab).await?;
    lab.controller = Controller::start(&lab.plane, &lab.options).await?;
    lab.kubelet.state.stalls.store(false, SeqCst);
    lab.reports("Cilium v1.19.1 runs").await?;
    lab.has_run(4)?;

    let before = lab.agents("kube-system").await?;
    lab.set("disabled", "v1.19.1", "note: [1]").await?;
    lab.reports("an upgrade of Cilium applies it").await?;
    check_output(
        &lab.ichor("upgrade cilium 1.19.1 --yes --watch").await?,
        3,
        &["/note", "want string"],
    )?;
    let change = lab.fails("has failed").await?;
    lab.set(
        "disabled",
        "v1.19.1",
        "{ipam: {mode: cluster-pool}, kubeProxyReplacement: true}",
    )
    .await?;
    check_output(
        &lab.resume(&change).await?,
        3,
        &["must stay as they run", "for ipam, kube-proxy-replacement"],
    )?;
    lab.set("disabled", "v1.19.1", "image: {tag: v1.18.1}")
        .await?;
    check_output(
        &lab.resume(&change).await?,
        3,
        &["keep the image at v1.18.x"],
    )?;
    ensure_eq!(lab.agents("kube-system").await?, before);
    lab.set("disabled", "v1.19.1", "note: new").await?;
    check_output(&lab.resume(&change).await?, 0, &["has rolled out"])?;
    lab.reports("CiliumInstalled").await?;
    ensure!(
        lab.agents("kube-system").await?.0 != before.0,
        "the agents were not restarted"
    );
    ensure!(
        lab.kubelet
            .helm("list -n kube-system")
            .await?
            .contains("cilium-1.19.1")
    );
    lab.has_run(8)
}

/// Sets the unfinished operation back to its first step.
async fn rewind(lab: &Lab) -> Result<()> {
    let api: kube::Api<ichor_crds::TalosOperation> =
        kube::Api::namespaced(lab.plane.client().await?, NAMESPACE);
    let all = api.list(&kube::api::ListParams::default()).await?;
    let open = all
        .into_iter()
        .find(|it| !ichor_core::operations::is_over(it))
        .context("an operation")?;
    let mut machines = open.status.context("a status")?.machines;
    machines[0].step = Some("starting Helm".to_owned());
    let flags = [
        "--subresource=status",
        "--as=system:serviceaccount:ichor-system:ichor-controller",
        "--as-group=system:masters",
    ];
    let merged = lab
        .plane
        .kubectl()
        .merge(
            "talosoperation",
            &open.metadata.name.context("a name")?,
            &json!({"status": {"machines": machines}}),
            &flags,
        )
        .await?;
    ensure!(merged.ok, "{merged:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn record_0060_a_running_cilium_is_handed_over_as_it_is() -> Result<()> {
    let mut lab = Lab::start("handed").await?;
    let settings =
        "--set note=old,kubeProxyReplacement=true,k8sServiceHost=localhost,k8sServicePort=7445";
    let manifest = lab
        .kubelet
        .helm(&format!(
            "template cilium cilium-1.18.1.tgz -n kube-system {settings}"
        ))
        .await?;
    let applied = lab
        .plane
        .kubectl()
        .pipe(
            &["apply", "--server-side", "--field-manager=talos", "-f", "-"],
            &manifest,
        )
        .await?;
    ensure!(applied.ok, "{applied:?}");
    let before = lab.agents("kube-system").await?;

    lab.set("disabled", "v1.19.1", "{}").await?;
    lab.reports("somebody else has installed Cilium v1.18.1")
        .await?;
    lab.set("manual", "v1.19.1", "{}").await?;
    lab.reports("would take Cilium v1.18.1 over").await?;
    check_output(
        &lab.ichor("cluster show handed").await?,
        0,
        &["would take Cilium v1.18.1 over"],
    )?;
    check_output(
        &lab.ichor("upgrade cilium 1.18.1 --yes --watch").await?,
        3,
        &["leaves it alone"],
    )?;
    lab.kubectl(&format!("delete talosoperations -n {NAMESPACE} --all"))
        .await?;
    lab.kubectl("label daemonset cilium -n kube-system kustomize.toolkit.fluxcd.io/name=cilium")
        .await?;
    lab.set("automatic", "v1.19.1", "{}").await?;
    lab.reports("Flux or Argo CD manages it").await?;

    // No controller has seen when the handover was set.
    lab.controller.kill_with_lease(&lab.plane).await?;
    let flags = [
        "--subresource=status",
        "--as=system:serviceaccount:ichor-system:ichor-controller",
        "--as-group=system:masters",
    ];
    ensure!(
        lab.plane
            .kubectl()
            .merge(
                "taloscluster",
                "handed",
                &json!({"status": {"conditions": null, "cniHandoverAllowed": null}}),
                &flags
            )
            .await?
            .ok
    );
    lab.controller = Controller::start(&lab.plane, &lab.options).await?;
    lab.reports("HandoverUnconfirmed").await?;
    lab.set("manual", "v1.19.1", "{}").await?;
    lab.reports("Flux or Argo CD manages it").await?;
    lab.set("automatic", "v1.19.1", "{}").await?;
    lab.has_run(0)?;

    // No event says that the label is gone.
    lab.kubectl("label daemonset cilium -n kube-system kustomize.toolkit.fluxcd.io/name-")
        .await?;
    let handover = lab.fails("correct spec.cni.cilium.values for note").await?;
    lab.set("automatic", "v1.19.1", "note: old").await?;
    lab.ichor(&format!("operation resume {handover}")).await?;
    lab.restart().await?;
    lab.reports("Cilium v1.18.1 runs, but the spec has v1.19.1")
        .await?;
    lab.shows(
        &format!("get talosclusters -n {NAMESPACE} -o jsonpath={{..cniHandover.phase}}"),
        "Completed",
    )
    .await?;
    ensure_eq!(lab.agents("kube-system").await?, before);

    // The same with a release of another name and namespace, whose values Ichor keeps.
    lab.set("manual", "v1.19.1", "{}").await?;
    lab.kubelet.helm("uninstall cilium -n kube-system").await?;
    lab.kubelet
        .helm(&format!(
            "install net cilium-1.18.1.tgz -n net --create-namespace {settings}"
        ))
        .await?;
    let before = lab.agents("net").await?;
    lab.set("automatic", "v1.18.1", "{}").await?;
    lab.reports("CiliumInstalled").await?;
    ensure_eq!(lab.agents("net").await?, before);
    check_output(
        &lab.ichor("upgrade cilium 1.19.1 --yes --watch").await?,
        0,
        &["has rolled out"],
    )?;
    let after = lab.agents("net").await?;
    ensure!(
        after.1 == before.1 && after.0[..36] == before.0[..36] && after.0.ends_with("v1.19.1"),
        "{after:?}"
    );
    lab.has_run(4)
}
