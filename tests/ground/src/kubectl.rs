//! Runs the real kubectl as a certain user. For the setup of tests, `apply` and `merge` send its requests with a client where they can.
//! A test of kubectl itself calls `run`, `try_run` or `pipe`, which always start it.

mod direct;

use crate::control_plane::client;
use crate::controller::NAMESPACE;
use crate::wait::eventually;
use anyhow::{Context, Result, bail};
use ichor_crds::ABANDON;
use k8s_openapi::api::authorization::v1::SubjectAccessReview;
use k8s_openapi::api::core::v1::Node;
use kube::api::{ApiResource, DynamicObject, Patch, PatchParams, PostParams};
use kube::core::GroupVersionKind;
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// Maximum number of retries if admission timed out.
const TRIES: usize = 5;
/// Messages of the webhook and the API server after such a timeout. Nothing was stored.
const LATE: [&str; 3] = [
    "the API server did not answer in time; try again",
    "the request timed out: try again",
    "context deadline exceeded",
];

fn is_late(refusal: &str) -> bool {
    LATE.iter().any(|late| refusal.contains(late))
}

/// Writes with a client, and retries if admission timed out. Prefer this to kubectl, which needs much more processor time.
pub(crate) async fn write<T>(write: impl AsyncFn() -> Result<T, kube::Error>) -> Result<T> {
    let mut written = write().await;
    for _ in 0..TRIES {
        match &written {
            Err(kube::Error::Api(status)) if is_late(&status.message) => written = write().await,
            _ => break,
        }
    }
    written.map_err(|error| match error {
        kube::Error::Api(status) => anyhow::anyhow!("refused: {}", status.message),
        error => error.into(),
    })
}

/// Applies an object in Ichor's namespace on the server.
pub(crate) async fn put(client: kube::Client, object: &Value) -> Result<()> {
    let (object, kind) = with_kind(object)?;
    let api: Api<DynamicObject> = Api::namespaced_with(client, NAMESPACE, &kind);
    let name = object.name_any();
    let how = PatchParams::apply("ground").force();
    let applied = write(async || api.patch(&name, &how, &Patch::Apply(&object)).await).await;
    applied.map(drop).with_context(|| format!("apply {name}"))
}

fn with_kind(object: &Value) -> Result<(DynamicObject, ApiResource)> {
    let object: DynamicObject = serde_json::from_value(object.clone())?;
    let types = object.types.as_ref().context("a kind")?;
    let kind = ApiResource::from_gvk(&GroupVersionKind::try_from(types)?);
    Ok((object, kind))
}

/// Runs a command, and runs it again if admission timed out.
pub async fn retry_if_late<F>(run: impl Fn() -> F) -> Result<CommandOutput>
where
    F: Future<Output = Result<CommandOutput>>,
{
    let mut output = run().await?;
    for _ in 0..TRIES {
        if output.ok || !is_late(&output.err) {
            break;
        }
        output = run().await?;
    }
    Ok(output)
}

/// kubectl with a certain kubeconfig.
#[derive(Clone, Debug)]
pub struct Kubectl {
    bin: PathBuf,
    kubeconfig: PathBuf,
}

/// Output and exit code of a command.
#[derive(Clone, Debug)]
pub struct CommandOutput {
    /// Whether the command succeeded.
    pub ok: bool,
    /// Exit code, or `None` if the command was killed.
    pub code: Option<i32>,
    /// Standard output.
    pub out: String,
    /// Standard error.
    pub err: String,
}

impl Kubectl {
    pub(crate) fn new(bin: &Path, kubeconfig: &Path) -> Self {
        Self {
            bin: bin.to_owned(),
            kubeconfig: kubeconfig.to_owned(),
        }
    }

    /// Returns kubectl for an external cluster.
    pub fn of(kubeconfig: &Path) -> Result<Self> {
        Ok(Self::new(&crate::paths::kubernetes()?, kubeconfig))
    }

    /// Lets a command act as this user. Its process ends when it is dropped.
    pub(crate) fn prepare<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        command
            .env("KUBECONFIG", &self.kubeconfig)
            .env("KUBECACHEDIR", self.kubeconfig.with_extension("cache"))
            .kill_on_drop(true)
    }

    /// Returns the path of its kubeconfig.
    pub fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    /// Returns the folder that contains kubectl.
    pub fn bin(&self) -> &Path {
        &self.bin
    }

    /// Runs kubectl with `args`. A failure of kubectl is not an error.
    pub async fn try_run(&self, args: &[&str]) -> Result<CommandOutput> {
        self.pipe(args, "").await
    }

    /// Runs kubectl with `args` and returns its standard output.
    pub async fn run(&self, args: &[&str]) -> Result<String> {
        let output = self.try_run(args).await?;
        if !output.ok {
            bail!("kubectl {} failed: {}", args.join(" "), output.err);
        }
        Ok(output.out)
    }

    /// Applies `text` client-side. New objects in JSON usually need no kubectl, and then the returned output is empty.
    pub async fn apply(&self, text: &str) -> Result<String> {
        let output = match Box::pin(direct::apply(&self.kubeconfig, text)).await? {
            Some(output) => output,
            None => self.pipe(&["apply", "-f", "-"], text).await?,
        };
        if !output.ok {
            bail!("kubectl apply failed: {}", output.err);
        }
        Ok(output.out)
    }

    /// Applies an object in Ichor's namespace on the server, without starting kubectl.
    pub async fn put(&self, object: &Value) -> Result<()> {
        put(client(&self.kubeconfig).await?, object).await
    }

    /// Deletes the Secret `CLUSTER-bundle`, which a policy protects unless its cluster is abandoned or gone.
    pub async fn delete_bundle(&self, cluster: &str) -> Result<()> {
        let abandon = async |value: Value| {
            let change = json!({"metadata": {"annotations": {ABANDON: value}}});
            self.merge("taloscluster", cluster, &change, &[]).await
        };
        abandon(json!("true")).await?;
        let secret = format!("{cluster}-bundle");
        let delete = ["delete", "secret", &secret, "-n", NAMESPACE];
        eventually("the policy to see the annotation", async || {
            self.run(&delete).await.map(Some)
        })
        .await?;
        abandon(Value::Null).await.map(drop)
    }

    /// Merges `change` (RFC 7386) into an object in Ichor's namespace. A refusal is not an error. Refusals and warnings are in `err`.
    /// kubectl starts only for a rare kind or flag, such as `--dry-run`.
    pub async fn merge(
        &self,
        kind: &str,
        name: &str,
        change: &Value,
        flags: &[&str],
    ) -> Result<CommandOutput> {
        let change = change.to_string();
        let merged = Box::pin(direct::merge(&self.kubeconfig, kind, name, &change, flags));
        if let Some(output) = merged.await? {
            return Ok(output);
        }
        let args = [
            "patch",
            kind,
            name,
            "-n",
            NAMESPACE,
            "--type=merge",
            "-p",
            &change,
        ];
        self.try_run(&[&args, flags].concat()).await
    }

    /// Waits until Ichor's CRDs are served.
    pub async fn established(&self) -> Result<()> {
        let wait = [
            "wait",
            "--for=condition=Established",
            "--timeout=60s",
            "crd",
            "-l",
            "app.kubernetes.io/name=ichor",
        ];
        eventually("the CRDs to be served", async || {
            self.run(&wait).await.map(|_| Some(()))
        })
        .await
    }

    /// Waits until a user with these groups has a right in Ichor's namespace, because new roles and bindings take effect after a delay.
    /// `resource` is "secrets" or one of Ichor's.
    pub async fn granted(
        &self,
        user: &str,
        groups: &[&str],
        verb: &str,
        resource: &str,
    ) -> Result<()> {
        let group = match resource {
            "secrets" => "",
            _ => ichor_crds::GROUP,
        };
        let review: SubjectAccessReview = serde_json::from_value(json!({
            "metadata": {},
            "spec": {
                "user": user, "groups": groups,
                "resourceAttributes": {"namespace": NAMESPACE, "verb": verb, "group": group, "resource": resource},
            },
        }))?;
        let reviews: Api<SubjectAccessReview> = Api::all(client(&self.kubeconfig).await?);
        let what = format!("{user} to have verb {verb} on {resource}");
        eventually(&what, async || {
            let answer = reviews.create(&PostParams::default(), &review).await?;
            Ok(answer.status.filter(|status| status.allowed).map(drop))
        })
        .await
    }

    /// Creates an object with a client, and returns it as it is stored. An object without a namespace must be cluster-scoped.
    pub async fn create(&self, object: &Value) -> Result<DynamicObject> {
        let (object, kind) = with_kind(object)?;
        let client = client(&self.kubeconfig).await?;
        let api: Api<DynamicObject> = match object.namespace() {
            Some(namespace) => Api::namespaced_with(client, &namespace, &kind),
            None => Api::all_with(client, &kind),
        };
        // Ichor takes any other manager for a tool that applies files.
        let how = PostParams {
            field_manager: Some("kubectl-create".to_owned()),
            ..PostParams::default()
        };
        let created = write(async || api.create(&how, &object).await).await;
        created.with_context(|| format!("create {}", object.name_any()))
    }

    /// Creates a Node without a kubelet.
    pub async fn create_node(&self, name: &str, system_uuid: &str) -> Result<()> {
        let nodes: Api<Node> = Api::all(client(&self.kubeconfig).await?);
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}});
        let how = PatchParams::apply("ground");
        nodes.patch(name, &how, &Patch::Apply(node)).await?;
        let status = json!({"status": {"nodeInfo": {"systemUUID": system_uuid, "architecture": "", "bootID": "",
            "containerRuntimeVersion": "", "kernelVersion": "", "kubeProxyVersion": "", "kubeletVersion": "", "machineID": "",
            "operatingSystem": "", "osImage": ""}}});
        let how = PatchParams::default();
        nodes
            .patch_status(name, &how, &Patch::Merge(status))
            .await?;
        Ok(())
    }

    /// Runs kubectl with `args` and `input` on standard input, and retries if admission timed out, as on a busy machine.
    pub async fn pipe(&self, args: &[&str], input: &str) -> Result<CommandOutput> {
        retry_if_late(|| self.once(args, input)).await
    }

    async fn once(&self, args: &[&str], input: &str) -> Result<CommandOutput> {
        let mut command = Command::new(self.bin.join("kubectl"));
        // It ends too soon to gain anything from frequent garbage collections.
        command.env("GOGC", "1000");
        self.exec(command, args, input).await
    }

    /// Runs another command with this kubeconfig, such as `ichor`.
    pub async fn exec(
        &self,
        mut command: Command,
        args: &[&str],
        input: &str,
    ) -> Result<CommandOutput> {
        let mut child = self
            .prepare(&mut command)
            .args(args)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .with_context(|| format!("start {command:?}"))?;
        let mut stdin = child.stdin.take().context("no standard input")?;
        // A command may end without reading its input, which closes the pipe.
        stdin.write_all(input.as_bytes()).await.ok();
        drop(stdin);
        let output = child.wait_with_output().await?;
        Ok(CommandOutput {
            ok: output.status.success(),
            code: output.status.code(),
            out: String::from_utf8_lossy(&output.stdout).into_owned(),
            err: String::from_utf8_lossy(&output.stderr).into_owned(),
        })
    }
}
