//! The client for an Image Factory.
//!
//! Machines pull their installer images from the factory themselves. But the factory only builds
//! images for schematics that it knows, so Ichor registers each schematic first.

use super::http;
use super::kubernetes::endpoint;
use ichor_core::common::text::{host_of, listed};
use ichor_core::config::image::Registration;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::error::Error;
use std::time::Duration;

/// Time limit for a request.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Time limit for an optional check before an upgrade. When it expires, the upgrade goes on
/// unchecked.
const OPTIONAL_CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a response, in bytes. The list of extensions has about 40 KiB.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// An Image Factory.
#[derive(Debug)]
pub struct Factory {
    url: String,
    client: reqwest::Client,
}

/// Why a request to a factory failed. The messages never quote the body of the response
/// [never-show-secrets].
#[derive(Debug, thiserror::Error)]
pub enum FactoryError {
    /// The factory cannot be reached or is overloaded. A later request may succeed.
    #[error("the Image Factory {url} is not available: {why}")]
    Unavailable {
        /// The URL of the factory.
        url: String,
        /// The cause.
        why: String,
    },
    /// The request cannot succeed until a user changes the spec or a flag.
    #[error("the Image Factory {url} {why}")]
    Refused {
        /// The URL of the factory.
        url: String,
        /// The cause and the remedy.
        why: String,
    },
}

/// An extension or an overlay that a factory offers. The texts come unescaped from the factory.
#[derive(Debug, Deserialize)]
pub struct Offer {
    /// The name, such as `siderolabs/iscsi-tools`.
    pub name: String,
    /// What the extension does. Overlays have no description.
    #[serde(default)]
    pub description: String,
}

/// The response to the registration of a schematic.
#[derive(Deserialize)]
struct Registered {
    id: String,
}

impl Factory {
    /// Creates a client for the factory at `url`, which must not end with a slash.
    pub fn new(url: &str, allow_local_addresses: bool) -> Result<Self, FactoryError> {
        let url = url.to_owned();
        let client = match host_of(&url) {
            Some(host) if endpoint::may_dial(&host, allow_local_addresses) => {
                http::client(None, allow_local_addresses, TIMEOUT)
                    .map_err(|why| format!("cannot be dialled: {why}"))
            }
            Some(_) => {
                Err("has a local address, which requires --allow-local-addresses".to_owned())
            }
            None => Err("is not a valid URL; correct spec.imageFactory".to_owned()),
        };
        match client {
            Ok(client) => Ok(Self { url, client }),
            Err(why) => Err(FactoryError::Refused { url, why }),
        }
    }

    /// Checks that the factory has all parts of a schematic for a Talos version, and registers the
    /// schematic. Machines can then pull its installer. It is safe to repeat.
    pub async fn prepare(
        registration: &Registration,
        version: &str,
        allow_local_addresses: bool,
    ) -> Result<(), FactoryError> {
        let factory = Self::new(&registration.factory, allow_local_addresses)?;
        let missing = factory.missing_parts(registration, version).await?;
        factory.fail_if_missing(&missing, version)?;
        factory.register(registration).await
    }

    /// Fails if the factory reports that it lacks a part of a schematic for a Talos version. An
    /// unreachable factory is no error, because the machines may pull from a mirror.
    pub async fn check_schematic_if_reachable(
        registration: &Registration,
        version: &str,
        allow_local_addresses: bool,
    ) -> Result<(), FactoryError> {
        let Ok(factory) = Self::new(&registration.factory, allow_local_addresses) else {
            return Ok(());
        };
        match tokio::time::timeout(
            OPTIONAL_CHECK_TIMEOUT,
            factory.missing_parts(registration, version),
        )
        .await
        {
            Ok(Ok(missing)) => factory.fail_if_missing(&missing, version),
            _ => Ok(()),
        }
    }

    /// Fails if the factory's list of Talos versions lacks `version`. An unreachable factory is no
    /// error.
    pub async fn check_version_if_reachable(
        url: &str,
        version: &str,
        allow_local_addresses: bool,
    ) -> Result<(), FactoryError> {
        let Ok(factory) = Self::new(url, allow_local_addresses) else {
            return Ok(());
        };
        match tokio::time::timeout(OPTIONAL_CHECK_TIMEOUT, factory.versions()).await {
            Ok(Ok(offered)) if !offered.iter().any(|offer| offer == version) => {
                Err(factory.refused(format!("has no Talos {version}. Choose another version")))
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Returns the Talos versions for which the factory builds images.
    pub async fn versions(&self) -> Result<Vec<String>, FactoryError> {
        self.get("/versions", "list its versions").await
    }

    /// Returns what the factory offers for a Talos version. `kind` is `extensions` or `overlays`.
    pub async fn offers(&self, kind: &str, version: &str) -> Result<Vec<Offer>, FactoryError> {
        let path = format!("/version/{version}/{kind}/official");
        let what = format!("list the {kind} of Talos {version}");
        let offers: Option<Vec<Offer>> = self.get(&path, &what).await?;
        Ok(offers.unwrap_or_default())
    }

    /// Names the parts of a schematic that the factory does not have for a version.
    async fn missing_parts(
        &self,
        registration: &Registration,
        version: &str,
    ) -> Result<Vec<String>, FactoryError> {
        let names = async |kind: &str| {
            let offers = self.offers(kind, version).await?;
            Ok(offers.into_iter().map(|offer| offer.name).collect())
        };
        let schematic = &registration.schematic;
        let extensions: Vec<String> = names("extensions").await?;
        let overlays: Vec<String> = match schematic.overlay() {
            Some(_) => names("overlays").await?,
            None => Vec::new(),
        };
        Ok(schematic.missing(&extensions, &overlays))
    }

    fn fail_if_missing(&self, missing: &[String], version: &str) -> Result<(), FactoryError> {
        match missing {
            [] => Ok(()),
            missing => Err(self.refused(format!(
                "has no {} for Talos {version}. Correct the schematic, or choose another version",
                listed(missing)
            ))),
        }
    }

    async fn register(&self, registration: &Registration) -> Result<(), FactoryError> {
        let request = self
            .client
            .post(format!("{}/schematics", self.url))
            .body(registration.schematic.text());
        let response: Registered = self.send(request, "register the schematic").await?;
        let id = registration.schematic.id();
        if response.id != id {
            return Err(self.refused(format!(
                "does not give the schematic the ID {id}. Register it yourself, and name its installer image instead"
            )));
        }
        Ok(())
    }

    async fn get<T: DeserializeOwned>(&self, path: &str, what: &str) -> Result<T, FactoryError> {
        let request = self.client.get(format!("{}{path}", self.url));
        self.send(request, what).await
    }

    /// Sends a request and parses the JSON response. `what` completes "did not ..." in an error.
    async fn send<T: DeserializeOwned>(
        &self,
        request: reqwest::RequestBuilder,
        what: &str,
    ) -> Result<T, FactoryError> {
        let failed = |error: reqwest::Error| self.unavailable(root_cause(&error));
        let mut response = request.timeout(TIMEOUT).send().await.map_err(failed)?;
        let status = response.status();
        if status.is_server_error() || status == reqwest::StatusCode::TOO_MANY_REQUESTS {
            return Err(self.unavailable(format!("it responds with {status}")));
        }
        if !status.is_success() {
            return Err(self.refused(format!("did not {what}: {status}")));
        }
        let mut body = Vec::new();
        while body.len() <= RESPONSE_BYTES_MAX
            && let Some(chunk) = response.chunk().await.map_err(failed)?
        {
            body.extend(chunk);
        }
        serde_json::from_slice(&body).map_err(|_| {
            self.refused(format!(
                "did not {what}: its response is not that of an Image Factory. Check spec.imageFactory"
            ))
        })
    }

    fn unavailable(&self, why: String) -> FactoryError {
        let url = self.url.clone();
        FactoryError::Unavailable { url, why }
    }

    fn refused(&self, why: String) -> FactoryError {
        let url = self.url.clone();
        FactoryError::Refused { url, why }
    }
}

/// Describes a failed request by its innermost error.
fn root_cause(error: &reqwest::Error) -> String {
    if error.is_timeout() {
        return ichor_core::common::text::NO_RESPONSE.to_owned();
    }
    let first: &dyn Error = error;
    let root = std::iter::successors(Some(first), |cause| (*cause).source()).last();
    ichor_core::common::text::remote(&root.unwrap_or(first).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_core::config::image::Schematic;
    use ichor_simulator::ImageFactory;

    fn registration(factory: &ImageFactory, extension: &str) -> Registration {
        let text =
            format!("customization: {{systemExtensions: {{officialExtensions: [{extension}]}}}}");
        Registration {
            factory: factory.url(),
            schematic: Schematic::parse(&text).expect("a schematic"),
        }
    }

    #[tokio::test]
    async fn only_a_schematic_whose_extensions_exist_is_registered() {
        let factory = ImageFactory::start().await.expect("a factory");
        for (extension, version, allow_local, want) in [
            (
                "siderolabs/iscsi-tools",
                "v1.13.9",
                false,
                "a local address",
            ),
            (
                "siderolabs/iscsi-tool",
                "v1.13.9",
                true,
                "has no siderolabs/iscsi-tool for Talos v1.13.9",
            ),
            (
                "siderolabs/iscsi-tools",
                "v1.13.77",
                true,
                "did not list the extensions of Talos v1.13.77: 404",
            ),
            ("siderolabs/iscsi-tools", "v1.13.9", true, ""),
            // The factory knows its new name.
            ("siderolabs/i915-ucode", "v1.13.9", true, ""),
        ] {
            let wanted = registration(&factory, extension);
            let result = Factory::prepare(&wanted, version, allow_local).await;
            let is_registered = factory.schematics().contains(&wanted.schematic.id());
            assert_eq!(is_registered, want.is_empty(), "{extension}: {result:?}");
            let is_right = match &result {
                Err(error @ FactoryError::Refused { .. }) => error.to_string().contains(want),
                other => other.is_ok(),
            };
            assert!(is_right && result.is_ok() == want.is_empty(), "{result:?}");
        }
    }

    #[tokio::test]
    async fn a_silent_factory_is_unavailable() {
        let factory = ImageFactory::start().await.expect("a factory");
        factory.set_silent(true);
        let client = Factory::new(&factory.url(), true).expect("a client");
        let pass_time = async {
            while factory.requests() == 0 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            tokio::time::pause();
            tokio::time::advance(TIMEOUT).await;
        };
        let (result, ()) = tokio::join!(client.versions(), pass_time);
        let error = result.expect_err("no response").to_string();
        assert!(
            error.contains("is not available: it did not respond in time. For a request from Ichor's Pods, their NetworkPolicy"),
            "{error}"
        );
    }
}
