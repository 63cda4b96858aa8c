//! Holds the CAs with which this process verifies its API server. They change at run time when the
//! Kubernetes CA of the cluster is rotated.

use http::Request;
use ichor_certs::keys::certificates;
use kube::client::Body;
use kube::{Client, Config};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tower::BoxError;

/// Certificates as DER.
type Certificates = Vec<Vec<u8>>;

/// The trusted CAs: those of the client configuration, and those added for a rotation. All clones
/// share the same CAs.
#[derive(Clone, Debug, Default)]
pub struct Roots(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// All trusted CAs.
    all: Certificates,
    /// A copy of `all` if it has CAs that the configuration lacks. `None` if the configuration can
    /// be used as it is.
    extended: Option<Arc<Certificates>>,
}

impl Roots {
    /// Reads the CAs of `config` again, and trusts the `added` CAs beside them.
    pub fn update(&self, config: &Config, mut added: Certificates) -> std::io::Result<()> {
        let mut all = match (&config.root_cert_file, &config.root_cert) {
            (Some(file), _) => certificates(&std::fs::read(file)?),
            (None, roots) => roots.clone().unwrap_or_default(),
        };
        added.retain(|certificate| !all.contains(certificate));
        let is_extended = !added.is_empty();
        all.append(&mut added);
        let extended = is_extended.then(|| Arc::new(all.clone()));
        let mut state = self.lock();
        if state.all != all || state.extended != extended {
            *state = State { all, extended };
        }
        Ok(())
    }

    /// Whether this CA certificate, in DER, is trusted.
    pub fn contains(&self, certificate: &[u8]) -> bool {
        self.lock().all.iter().any(|trusted| trusted == certificate)
    }

    /// Returns a client that follows the trusted CAs. It calls `build` for a new inner client
    /// whenever the added CAs change. Requests in progress keep their connections.
    pub fn client(
        &self,
        config: Config,
        build: impl Fn(Config) -> anyhow::Result<Client> + Send + 'static,
    ) -> anyhow::Result<Client> {
        let roots = self.clone();
        let namespace = config.default_namespace.clone();
        let mut built_with = None;
        let mut client = build(config.clone())?;
        let mut current_client = move || {
            let extended = roots.lock().extended.clone();
            if extended != built_with {
                let mut config = config.clone();
                if let Some(all) = &extended {
                    config.root_cert = Some(all.to_vec());
                    config.root_cert_file = None;
                }
                client = build(config)?;
                built_with = extended;
            }
            anyhow::Ok(client.clone())
        };
        let service = tower::service_fn(move |request: Request<Body>| {
            let client = current_client();
            async move { Ok::<_, BoxError>(client?.send(request).await?) }
        });
        Ok(Client::new(service, namespace))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // Nothing panics while the state is locked.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
