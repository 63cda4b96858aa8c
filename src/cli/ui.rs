//! `ichor ui`: serves the web UI.
//!
//! By default, the web UI serves one user on a loopback address, and acts with that user's
//! kubeconfig. With `--bearer-tokens`, it serves many users, each with their own Kubernetes token.

use super::connect::KubeArgs;
use super::outcome::Outcome;
use crate::runtime::shutdown;
use crate::ui::{self, Login, Tls};
use anyhow::Context as _;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::PathBuf;

/// Arguments of `ichor ui`.
#[derive(Debug, clap::Args)]
pub struct UiArgs {
    /// Address to listen on. Without --bearer-tokens, it must be a loopback address.
    #[arg(long, value_name = "ADDRESS:PORT", default_value = "127.0.0.1:7443", value_parser = parse_address)]
    listen: SocketAddr,
    /// Serve many users over TLS, each with their own Kubernetes token. The credentials of the kubeconfig are not used.
    #[arg(long, conflicts_with = "as_user")]
    bearer_tokens: bool,
    /// Host name under which users open the web UI, besides localhost; may be given several times.
    #[arg(long, value_name = "NAME", requires = "bearer_tokens", value_parser = parse_host)]
    host: Vec<String>,
    /// Certificate to serve, which is read again for each connection [default: a self-signed one].
    #[arg(long, value_name = "FILE", requires_all = ["bearer_tokens", "tls_key_file"])]
    tls_cert_file: Option<PathBuf>,
    /// Key of the certificate.
    #[arg(long, value_name = "FILE", requires = "tls_cert_file")]
    tls_key_file: Option<PathBuf>,
    #[command(flatten)]
    kube: KubeArgs,
}

fn parse_address(text: &str) -> Result<SocketAddr, &'static str> {
    text.parse()
        .map_err(|_| "must be an IP address with a port, such as 127.0.0.1:7443")
}

fn parse_host(text: &str) -> Result<String, String> {
    let is_bare_host = text
        .parse::<http::uri::Authority>()
        .is_ok_and(|authority| authority.host() == text);
    if !is_bare_host || text.contains('*') {
        return Err(
            "must be a name such as ichor.example.com, without https:// and a port".to_owned(),
        );
    }
    Ok(text.to_ascii_lowercase())
}

/// Serves until a signal arrives.
pub fn main(args: &UiArgs) -> anyhow::Result<Outcome> {
    // Use few threads to save memory, because each thread keeps memory of its own.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("starting the runtime")?;
    let outcome = runtime.block_on(run(args));
    runtime.shutdown_background();
    outcome
}

async fn run(args: &UiArgs) -> anyhow::Result<Outcome> {
    let address = args.listen;
    anyhow::ensure!(
        args.bearer_tokens || address.ip().is_loopback(),
        "the web UI would act with your kubeconfig, so {address} must be a loopback address. To serve other people, add --bearer-tokens"
    );
    let with_credentials = !args.bearer_tokens;
    let client = args.kube.silent_client(with_credentials).await?;
    let certificate_and_key = args.tls_cert_file.clone().zip(args.tls_key_file.clone());
    let tls = if args.bearer_tokens {
        Some(Tls::new(certificate_and_key, &args.host)?)
    } else {
        None
    };
    let listener = crate::runtime::listen::listen(address).with_context(|| {
        format!("listening on {address} failed; choose another port with --listen")
    })?;
    let address = listener.local_addr()?;
    let stop = shutdown::requested()?;
    if !ui::has_web_ui() {
        print_line(ui::NO_WEB_UI);
    }
    let login = if args.bearer_tokens {
        print_line(&format!("Serving https://{address}"));
        Login::Token
    } else {
        print_line(
            "The web UI acts with your kubeconfig, until Ctrl-C. A link works once; the next one then appears here.",
        );
        Login::link(move |code| print_line(&format!("http://{address}/#login={code}")))
    };
    let router = ui::router(client, args.kube.namespace(), login, args.host.clone());
    tokio::select! {
        () = ui::serve(listener, tls, router) => {}
        () = stop => {}
    }
    Ok(Outcome::Done)
}

/// Prints a line, and ignores write errors, so that a closed output does not stop the server.
fn print_line(text: &str) {
    writeln!(std::io::stdout(), "{text}").ok();
}
