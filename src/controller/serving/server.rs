//! Serves the webhook on its own threads, and drains it at shutdown.

use super::Certificates;
use crate::controller::WebhookArgs;
use anyhow::Context as _;
use ichor_certs::serving::ServedCertificate;
use ichor_webhook::{
    Caches, ClientAuthorities, LiveCluster, Metrics, ServeOptions, Settings, WebhookState,
};
use kube::Client;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

/// Maximum number of threads for long reviews and for name resolution. The webhook itself uses fewer.
const MAX_THREADS: usize = 32;

/// The webhook.
pub struct Webhook {
    /// Its flags.
    pub args: WebhookArgs,
    /// The objects that this process watches.
    pub caches: Caches,
    /// Its metrics.
    pub metrics: Metrics,
}

/// Serves the webhook until `stop`, then drains it. `drained` is cancelled at the end, so that the probes can report until then that the
/// process is not ready. `connect` creates a client whose connections are only used by the webhook.
pub fn serve<C>(
    listener: TcpListener,
    connect: C,
    webhook: Webhook,
    certificates: &Certificates,
    stop: CancellationToken,
    drained: CancellationToken,
) -> impl Future<Output = anyhow::Result<()>> + use<C>
where
    C: FnOnce() -> anyhow::Result<Client> + Send + 'static,
{
    let (served, clients) = (certificates.served(), certificates.client_authorities());
    async move {
        let _drained = drained.drop_guard();
        let listener = listener.into_std()?;
        on_own_runtime(move || async move {
            let listener = TcpListener::from_std(listener)?;
            run(listener, connect()?, webhook, served, clients, stop).await
        })
        .await
    }
}

/// Runs `work` on its own runtime, so that a flood of reviews does not delay the renewal of the lease, the reconcilers or the probes.
async fn on_own_runtime<F>(work: impl FnOnce() -> F + Send + 'static) -> anyhow::Result<()>
where
    F: Future<Output = anyhow::Result<()>>,
{
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .thread_name("webhook")
        .max_blocking_threads(MAX_THREADS)
        .enable_all()
        .build()?;
    let (ended, end) = oneshot::channel();
    let thread = std::thread::Builder::new().name("webhook".to_owned());
    thread.spawn(move || {
        let result = runtime.block_on(work());
        // Clients no longer wait for the reviews that are still running.
        runtime.shutdown_background();
        drop(ended.send(result));
    })?;
    end.await.context("the thread of the webhook panicked")?
}

async fn run(
    listener: TcpListener,
    client: Client,
    webhook: Webhook,
    served: Arc<ServedCertificate>,
    clients: Option<Arc<ClientAuthorities>>,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let Webhook {
        args,
        caches,
        metrics,
    } = webhook;
    let mut settings = Settings::new(args.namespace.clone());
    settings.clock = crate::runtime::clock::now;
    settings.allow_local_addresses = args.allow_local_addresses;
    let cluster = Arc::new(LiveCluster::new(client));
    let state = WebhookState::new(
        settings,
        Arc::clone(&cluster) as _,
        cluster,
        caches,
        metrics.clone(),
    );
    let tls = ichor_webhook::server_config(served, clients)?;
    let router = ichor_webhook::router(state);
    let options = ServeOptions {
        max_connections: args.serving.max_connections.into(),
        shutdown_grace: args.serving.shutdown_delay,
        ..ServeOptions::default()
    };
    ichor_webhook::serve(listener, tls, router, options, metrics, stop).await?;
    Ok(())
}
