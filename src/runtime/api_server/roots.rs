//! The CAs that verify the API server of this process. They change while it runs, if the Kubernetes CA of its cluster is rotated.

use http::Request;
use ichor_certs::keys::certificates;
use kube::client::Body;
use kube::{Client, Config};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tower::BoxError;

/// Certificates as DER.
type Certificates = Vec<Vec<u8>>;

/// The CAs of the configuration, and those that were added.
#[derive(Clone, Debug, Default)]
pub struct Roots(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    all: Certificates,
    /// The same, while the configuration lacks some of them.
    extended: Option<Arc<Certificates>>,
}

impl Roots {
    /// Reads the CAs of a configuration again, and adds others.
    pub fn update(&self, config: &Config, mut added: Certificates) -> std::io::Result<()> {
        let mut all = match (&config.root_cert_file, &config.root_cert) {
            (Some(file), _) => certificates(&std::fs::read(file)?),
            (None, roots) => roots.clone().unwrap_or_default(),
        };
        added.retain(|it| !all.contains(it));
        let is_extended = !added.is_empty();
        all.append(&mut added);
        let extended = is_extended.then(|| Arc::new(all.clone()));
        let mut state = self.state();
        if (&state.all, &state.extended) != (&all, &extended) {
            *state = State { all, extended };
        }
        Ok(())
    }

    /// Whether a CA is among them.
    pub fn contains(&self, certificate: &[u8]) -> bool {
        self.state().all.iter().any(|it| it == certificate)
    }

    /// Returns a client that `build` makes again whenever CAs are added or removed. Requests in progress keep their connections.
    pub fn client(
        &self,
        config: Config,
        build: impl Fn(Config) -> anyhow::Result<Client> + Send + 'static,
    ) -> anyhow::Result<Client> {
        let (roots, namespace) = (self.clone(), config.default_namespace.clone());
        let (mut built_with, mut client) = (None, build(config.clone())?);
        let mut current = move || {
            let extended = roots.state().extended.clone();
            if extended != built_with {
                let mut config = config.clone();
                if let Some(all) = &extended {
                    (config.root_cert, config.root_cert_file) = (Some(all.to_vec()), None);
                }
                (client, built_with) = (build(config)?, extended);
            }
            anyhow::Ok(client.clone())
        };
        let service = tower::service_fn(move |request: Request<Body>| {
            let client = current();
            async move { Ok::<_, BoxError>(client?.send(request).await?) }
        });
        Ok(Client::new(service, namespace))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Nothing panics while the state is locked.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
