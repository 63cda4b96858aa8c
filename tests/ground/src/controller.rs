//! Runs Ichor's controller as a process with its own ServiceAccount and without administrator rights.

use crate::{ControlPlane, Kubectl, control_plane::client, eventually};
use anyhow::{Context, Result, ensure};
use k8s_openapi::api::authentication::v1::{TokenRequest, TokenRequestSpec};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::ServiceAccount;
use kube::Api;
use kube::api::DeleteParams;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};
use tokio::sync::OnceCell;

/// Namespace of Ichor.
pub const NAMESPACE: &str = "ichor-system";

/// Options for starting a controller.
#[derive(Clone, Debug)]
pub struct ControllerOptions {
    /// The binary `ichor`.
    pub binary: PathBuf,
    /// The subcommand: "controller" or "webhook".
    pub role: &'static str,
    /// Address on which the webhook listens. The manifests must contain its port.
    pub webhook: SocketAddr,
    /// Additional flags. See [`ControllerOptions::new`].
    pub flags: Vec<String>,
    /// URL of the API server, if the controller must use a proxy of the test.
    pub server: Option<String>,
    /// Additional environment variables.
    pub env: Vec<(String, String)>,
    /// Name of the log file.
    pub name: String,
}

/// The deadline in the test of an expiry, if other work of that controller must meet it. It outlasts a pause of a busy machine.
pub const SHORT_DEADLINE: &str = "20s";

impl ControllerOptions {
    /// Returns the profile of all tests: short intervals and long deadlines, because a busy machine may pause for many seconds. The leases
    /// are longer than in production. The other deadlines keep their defaults, which are minutes. Only the test of an expiry shortens that
    /// deadline, with its own controller.
    ///
    /// Loopback addresses are allowed. Approved machines that run are read only once, so that tests can count the calls to them.
    pub fn new(binary: &Path, webhook: SocketAddr) -> Self {
        let flags = [
            "--allow-local-addresses",
            "--lease-duration=60s",
            "--lease-renew-deadline=50s",
            "--lock-duration=72s",
            "--recheck-interval=1s",
            "--reclaim-watch-interval=200ms",
            "--machine-probe-interval=1h",
            "--machine-quiet-time=0s",
            "--machine-readiness-interval=0s",
            "--machine-repair-time=0s",
            "--machine-settle-time=1s",
            "--shutdown-delay=100ms",
            "--log-format=text",
        ];
        Self {
            binary: binary.to_owned(),
            role: "controller",
            webhook,
            flags: flags.map(str::to_owned).to_vec(),
            server: None,
            env: Vec::new(),
            name: "controller".to_owned(),
        }
    }

    /// Sets how often machines, operations and reclaims are checked while they change, and how long a call may take to show its effect.
    #[must_use]
    pub fn with_watching(mut self, interval: &str, observe_timeout: &str) -> Self {
        for work in ["machine", "operation", "reclaim"] {
            self = self
                .with(&format!("--{work}-watch-interval"), interval)
                .with(&format!("--{work}-observe-timeout"), observe_timeout);
        }
        self
    }

    /// Sets the value of a flag, such as `--reclaim-observe-timeout`.
    #[must_use]
    pub fn with(mut self, flag: &str, value: &str) -> Self {
        self.flags
            .retain(|known| known.split('=').next() != Some(flag));
        self.flags.push(format!("{flag}={value}"));
        self
    }

    /// Sets the values of several flags.
    #[must_use]
    pub fn with_all(mut self, flags: &[(&str, &str)]) -> Self {
        for (flag, value) in flags {
            self = self.with(flag, value);
        }
        self
    }
}

/// Flags for a rotation every few seconds. As with the default values, a CA remains valid long after its rotation, so that a delay on a
/// busy machine does no harm.
pub const FAST_ROTATION: [(&str, &str); 5] = [
    ("--serving-ca-lifetime", "90s"),
    ("--serving-ca-renew-before", "84s"),
    ("--serving-cert-lifetime", "60s"),
    ("--serving-cert-renew-before", "30s"),
    ("--serving-propagation", "2500ms"),
];

/// A running controller. It is killed when it is dropped.
#[derive(Debug)]
pub struct Controller {
    process: Child,
    _leash: Child,
    admin: SocketAddr,
    log: PathBuf,
}

impl Controller {
    /// Starts the controller and waits until it is ready, which includes that its certificate verifies against the stored caBundle.
    pub async fn start(plane: &ControlPlane, options: &ControllerOptions) -> Result<Self> {
        let controller = Self::spawn(plane, options).await?;
        controller.ready().await?;
        Ok(controller)
    }

    /// Starts the controller without waiting.
    pub async fn spawn(plane: &ControlPlane, options: &ControllerOptions) -> Result<Self> {
        let kubeconfig = service_account_kubeconfig(plane, options).await?;
        let admin = free_address()?;
        let log = plane.folder().join(format!("{}.log", options.name));
        let file = std::fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(&log)?;
        let process = Command::new(&options.binary)
            .arg(options.role)
            .arg(format!("--namespace={NAMESPACE}"))
            .arg(format!("--webhook-address={}", options.webhook))
            .arg(format!("--admin-address={admin}"))
            .args(&options.flags)
            .env("KUBECONFIG", &kubeconfig)
            .env(
                "ICHOR_LOG",
                "info,ichor=debug,ichor_talos=debug,ichor_webhook=debug",
            )
            .env("POD_NAME", &options.name)
            .envs(options.env.iter().cloned())
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("start {}", options.binary.display()))?;
        let watchdog = watchdog(process.id().context("the controller has ended")?)?;
        Ok(Self {
            process,
            _leash: watchdog,
            admin,
            log,
        })
    }

    /// Returns the address of `/readyz` and `/metrics`.
    pub fn admin(&self) -> SocketAddr {
        self.admin
    }

    /// Waits until `/readyz` succeeds.
    pub async fn ready(&self) -> Result<()> {
        let waited = eventually("the controller to be ready", async || {
            Ok((self.get("/readyz").await?.0 == 200).then_some(()))
        })
        .await;
        waited.map_err(|error| self.explain(&error))
    }

    /// Adds the end of the log to an error. The error comes first, for readers who see only the first lines.
    pub fn explain(&self, error: &anyhow::Error) -> anyhow::Error {
        anyhow::anyhow!("{error:#}\nThe end of the log:\n{}", tail(&self.log()))
    }

    /// Returns the log so far.
    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Returns the status code and the body of a path of the admin server.
    pub async fn get(&self, path: &str) -> Result<(u16, String)> {
        let mut stream = tokio::net::TcpStream::connect(self.admin).await?;
        let request = format!("GET {path} HTTP/1.1\r\nHost: admin\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        let code = answer
            .split(' ')
            .nth(1)
            .and_then(|c| c.parse().ok())
            .context("no status line")?;
        let body = answer
            .split_once("\r\n\r\n")
            .map_or_default(|(_, body)| body.to_owned());
        Ok((code, body))
    }

    /// Returns whether the controller holds the leader's lease, according to its metrics.
    pub async fn leads(&self) -> Result<bool> {
        let (_, metrics) = self.get("/metrics").await?;
        let held = "leader_election_master_status{name=\"ichor-controller\"} 1";
        Ok(metrics.lines().any(|line| line == held))
    }

    /// Returns the process ID while the process runs.
    pub fn pid(&self) -> Result<i32> {
        let pid = self.process.id().context("the controller has ended")?;
        Ok(i32::try_from(pid)?)
    }

    /// Returns the exit status if the process has ended.
    pub fn ended(&mut self) -> Result<Option<std::process::ExitStatus>> {
        Ok(self.process.try_wait()?)
    }

    /// Waits for the end of the process without a time limit.
    pub async fn wait_without_timeout(&mut self) -> Result<std::process::ExitStatus> {
        Ok(self.process.wait().await?)
    }

    /// Waits for the end of the process.
    pub async fn wait_for_exit(&mut self) -> Result<std::process::ExitStatus> {
        let ended = tokio::time::timeout(crate::wait::TIMEOUT, self.process.wait()).await;
        Ok(ended.context("the controller did not end")??)
    }

    /// Kills the process (SIGKILL) and waits for its end.
    pub async fn kill(&mut self) -> Result<()> {
        self.process.kill().await.context("kill the controller")
    }

    /// Kills the process and deletes the leader's lease, so that the next controller does not wait until it expires.
    pub async fn kill_with_lease(&mut self, plane: &ControlPlane) -> Result<()> {
        self.kill().await?;
        delete_leader_lease(plane).await
    }

    /// Sends SIGTERM and waits for the end of the process.
    pub async fn terminate(&mut self) -> Result<std::process::ExitStatus> {
        signal(self.pid()?, "TERM").await?;
        let ended = tokio::time::timeout(Duration::from_mins(1), self.process.wait()).await;
        Ok(ended.context("the controller did not end within a minute of SIGTERM")??)
    }

    /// Stops the process without ending it (SIGSTOP).
    pub async fn pause(&self) -> Result<()> {
        signal(self.pid()?, "STOP").await
    }

    /// Continues a stopped process (SIGCONT).
    pub async fn resume(&self) -> Result<()> {
        signal(self.pid()?, "CONT").await
    }
}

/// Deletes the leader's lease, whoever holds it.
pub async fn delete_leader_lease(plane: &ControlPlane) -> Result<()> {
    let leases: Api<Lease> = Api::namespaced(plane.client().await?, NAMESPACE);
    match leases
        .delete("ichor-controller", &DeleteParams::default())
        .await
    {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
        removed => {
            removed?;
            Ok(())
        }
    }
}

/// Kills process `pid` when this process has ended for any reason, so that a killed test leaves no processes behind.
pub(crate) fn watchdog(pid: u32) -> Result<Child> {
    let mut shell = Command::new("sh");
    shell.args([
        "-c",
        "read -r _ || kill -KILL \"$1\"",
        "sh",
        &pid.to_string(),
    ]);
    shell
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    shell.spawn().context("start a watchdog")
}

/// Returns the last lines of a log for an error message.
pub fn tail(log: &str) -> String {
    let lines: Vec<&str> = log.lines().collect();
    lines[lines.len().saturating_sub(40)..].join("\n")
}

/// Sends a signal to a process.
pub async fn signal(pid: i32, name: &str) -> Result<()> {
    let status = Command::new("kill")
        .arg(format!("-{name}"))
        .arg(pid.to_string())
        .status()
        .await?;
    ensure!(status.success(), "kill -{name} {pid} failed");
    Ok(())
}

/// Returns a free loopback address for a program that is started later. The kernel never chooses ports below 32768 for other programs. This
/// process reserves the UDP port with the same number until it ends, so that no other test program takes the port in the meantime.
pub fn free_address() -> Result<SocketAddr> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    static HELD: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());
    let first = std::process::id().wrapping_mul(31);
    for _ in 0..1000 {
        let next = first.wrapping_add(NEXT.fetch_add(1, Ordering::Relaxed));
        let address = SocketAddr::from(([127, 0, 0, 1], 20_000 + u16::try_from(next % 12_000)?));
        if let Ok(held) = UdpSocket::bind(address)
            && TcpListener::bind(address).is_ok()
        {
            let mut all = HELD.lock().unwrap_or_else(PoisonError::into_inner);
            all.push(held);
            return Ok(address);
        }
    }
    None.context("no free port of 127.0.0.1 found")
}

/// Applies the manifests of the test overlay with the port of the webhook.
pub async fn install(kubectl: &Kubectl, webhook_port: u16) -> Result<()> {
    static RENDERED: OnceCell<String> = OnceCell::const_new();
    let overlay = crate::paths::workspace().join("manifests/overlays/ground");
    let overlay = overlay.to_str().context("a path that is UTF-8")?;
    let render = [
        "kustomize",
        "--load-restrictor=LoadRestrictionsNone",
        overlay,
    ];
    let rendered = RENDERED.get_or_try_init(|| kubectl.run(&render)).await?;
    let rendered = rendered.replace("port: 9443", &format!("port: {webhook_port}"));
    // The first apply creates the CRDs, and objects of these kinds need a second one. Further ones change nothing.
    eventually("the manifests to be applied", async || {
        // The Go tests validate the manifests. For that, the API server and kubectl need seconds to build and parse the schemas.
        let output = kubectl
            .pipe(&["apply", "--validate=false", "-f", "-"], &rendered)
            .await?;
        ensure!(output.ok, "kubectl apply failed: {}", output.err);
        Ok(Some(()))
    })
    .await?;
    kubectl.established().await
}

async fn service_account_kubeconfig(
    plane: &ControlPlane,
    options: &ControllerOptions,
) -> Result<PathBuf> {
    let accounts: Api<ServiceAccount> =
        Api::namespaced(client(plane.admin_kubeconfig()).await?, NAMESPACE);
    let request = TokenRequest {
        spec: Some(TokenRequestSpec {
            // The demo may run for days.
            expiration_seconds: Some(30 * 24 * 3600),
            ..TokenRequestSpec::default()
        }),
        ..TokenRequest::default()
    };
    let token = accounts
        .create_token_request(
            "ichor-controller",
            &kube::api::PostParams::default(),
            &request,
        )
        .await?;
    let token = token
        .status
        .context("a token request without a token")?
        .token;
    let path = plane.folder().join(format!("{}.kubeconfig", options.name));
    let server = options.server.as_deref().unwrap_or(plane.url());
    plane.write_kubeconfig(
        &path,
        "ichor-controller",
        &serde_json::json!({"token": token}),
        server,
    )?;
    Ok(path)
}
