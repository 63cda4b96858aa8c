//! The client for an S3 service.
//!
//! The client uses only the given credentials and follows no redirects. It connects to a local
//! address only if that is allowed.

use super::StoreError;
use crate::access::kubernetes::endpoint;
use ichor_core::common::text::host_of;
use ichor_crds::{S3_KEYS, S3_TOKEN_KEY, S3Destination};
use k8s_openapi::api::core::v1::Secret;
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpErrorKind};
use object_store::{ClientOptions, RetryConfig};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use std::error::Error;
use std::time::Duration;

/// Time limit for each wait for bytes of a response. It includes the time to upload a part, because
/// the response only starts afterwards.
const READ_TIMEOUT: Duration = Duration::from_mins(5);

/// A bucket with its credentials. The type has no `Debug`, so that the credentials cannot be
/// logged.
pub struct Bucket {
    /// URL of the service.
    pub endpoint: String,
    /// Name of the bucket.
    pub name: String,
    /// The region with which requests are signed.
    pub region: Option<String>,
    /// Whether URLs have the bucket's name in the path instead of the host name.
    pub is_path_style: bool,
    /// The access key ID and the secret access key.
    pub keys: [String; 2],
    /// The session token, if these are temporary credentials.
    pub token: Option<String>,
    /// The CAs of the service in PEM, instead of the public ones.
    pub ca: Option<String>,
    /// Whether loopback and link-local addresses may be dialled.
    pub allow_local_addresses: bool,
}

impl Bucket {
    /// Returns the bucket of a destination, with the credentials from `secret`. Fails if the Secret
    /// or one of its keys is missing.
    pub fn of(
        s3: &S3Destination,
        secret: Option<&Secret>,
        allow_local_addresses: bool,
    ) -> Result<Self, String> {
        let name = &s3.credentials_secret_ref.name;
        let secret = secret.ok_or_else(|| {
            format!(
                "Secret {name} does not exist; create it with the keys {}",
                S3_KEYS.join(" and ")
            )
        })?;
        let read = |key: &str| {
            secret
                .data
                .as_ref()
                .and_then(|data| data.get(key))
                .and_then(|bytes| ichor_certs::file::decode(&bytes.0).ok())
                .map(|text| text.trim().to_owned())
                .filter(|text| !text.is_empty())
                .ok_or_else(|| format!("Secret {name} has no key {key}"))
        };
        let [id, key] = S3_KEYS.map(read);
        // The wildcard in a certificate covers one label, so it does not match a bucket with a dot:
        // https://docs.aws.amazon.com/AmazonS3/latest/userguide/VirtualHosting.html
        let breaks_certificate = s3.bucket.contains('.') && !s3.endpoint.starts_with("http://");
        Ok(Self {
            endpoint: s3.endpoint.clone(),
            name: s3.bucket.clone(),
            region: s3.region.clone(),
            is_path_style: s3.path_style.unwrap_or(breaks_certificate),
            keys: [id?, key?],
            token: read(S3_TOKEN_KEY).ok(),
            ca: s3.ca_bundle.clone(),
            allow_local_addresses,
        })
    }

    /// Creates a client for the bucket, which sends a `checksum` of this type with each upload.
    pub(super) fn client(&self, checksum: Option<Checksum>) -> Result<AmazonS3, StoreError> {
        let url = self.endpoint.trim_end_matches('/');
        let invalid = || StoreError::new("the endpoint and the bucket do not give a valid URL");
        let host = host_of(url).ok_or_else(invalid)?;
        let region = self.region.as_deref().unwrap_or("us-east-1");
        if !endpoint::may_dial(&host, self.allow_local_addresses) {
            return Err(StoreError::new(format!(
                "{url} is a local address, which requires --allow-local-addresses"
            )));
        }
        // `object_store` panics on a value that is not valid in a URL or a header.
        let is_printable = self
            .keys
            .iter()
            .chain(&self.token)
            .map(String::as_str)
            .chain([region])
            .all(|value| value.bytes().all(|byte| byte.is_ascii_graphic()));
        if !is_printable {
            return Err(StoreError::new(
                "the credentials or the region contain a space or a special character",
            ));
        }
        // The virtual-hosted style puts the bucket in front of the host name. That is not possible
        // with an IP address.
        let is_virtual_hosted = !self.is_path_style && host.parse::<std::net::IpAddr>().is_err();
        let url = if is_virtual_hosted {
            url.replacen("://", &format!("://{}.", self.name), 1)
        } else {
            url.to_owned()
        };
        if reqwest::Url::parse(&url).is_err()
            || format!("{url}/{}", self.name).parse::<http::Uri>().is_err()
        {
            return Err(invalid());
        }
        let retry = RetryConfig {
            max_retries: 3,
            retry_timeout: READ_TIMEOUT,
            ..RetryConfig::default()
        };
        let mut builder = AmazonS3Builder::new();
        if let Some(token) = &self.token {
            builder = builder.with_token(token);
        }
        if let Some(checksum) = checksum {
            builder = builder.with_checksum_algorithm(checksum);
        }
        builder
            .with_bucket_name(&self.name)
            .with_region(region)
            .with_access_key_id(&self.keys[0])
            .with_secret_access_key(&self.keys[1])
            .with_virtual_hosted_style_request(is_virtual_hosted)
            // With TLS, the signature need not cover the content, which saves hashing it.
            .with_unsigned_payload(url.starts_with("https://"))
            .with_endpoint(url)
            // Not every S3 service supports bulk deletion.
            .with_disable_bulk_delete(true)
            .with_retry(retry)
            .with_http_connector(Connector(self.http_client()?))
            .build()
            .map_err(|error| describe(&self.endpoint, &error))
    }

    fn http_client(&self) -> Result<reqwest::Client, StoreError> {
        let roots = self.ca.as_ref().map(|pem| {
            CertificateDer::pem_slice_iter(pem.as_bytes())
                .flatten()
                .collect()
        });
        crate::access::http::client(roots, self.allow_local_addresses, READ_TIMEOUT)
            .map_err(StoreError::new)
    }
}

/// Makes `object_store` use Ichor's HTTP client instead of its own.
#[derive(Debug)]
struct Connector(reqwest::Client);

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.0.clone()))
    }
}

/// Whether a service has rejected an upload because it had no checksum. The error of Amazon S3
/// names both checksum headers. Other services name only `Content-MD5`.
pub(super) fn asks_for_checksum(error: &object_store::Error) -> bool {
    let text = error.to_string().to_lowercase();
    text.contains("content-md5") || text.contains("x-amz-checksum")
}

/// Converts an error into a message with a remedy. The response of a service may quote the access
/// key, so the message contains only its error code [never-show-secrets].
pub(super) fn describe(place: &str, error: &object_store::Error) -> StoreError {
    let first: &(dyn Error + 'static) = error;
    let causes = || std::iter::successors(Some(first), |cause| (*cause).source());
    let text = error.to_string();
    let root = causes().last().map_or_default(ToString::to_string);
    let word_after = |marker: &str| {
        let (_, rest) = text.split_once(marker)?;
        let word = rest
            .split(|letter: char| !letter.is_ascii_alphanumeric())
            .next()?;
        Some(ichor_crds::text::bounded(word, 64))
    };
    let error_code = word_after("<Code>")
        .or_else(|| Some(format!("HTTP status {}", word_after("status code: ")?)));

    let is_unreachable = causes().any(|cause| {
        cause
            .downcast_ref::<reqwest::Error>()
            .is_some_and(reqwest::Error::is_connect)
    });
    let has_timed_out =
        causes().any(|cause| cause.downcast_ref().is_some_and(reqwest::Error::is_timeout));
    // A response that is not HTTP points to a wrong endpoint, so it is not reported as a broken
    // connection.
    let is_http = !causes().any(|cause| cause.downcast_ref().is_some_and(hyper::Error::is_parse));
    let has_broken = causes().any(|cause| {
        cause
            .downcast_ref::<HttpError>()
            .is_some_and(|failure| is_http && failure.kind() != HttpErrorKind::Connect)
    });

    // Most causes have no error type of their own, so they are recognized by their text. The
    // boolean says that no connection to the store could be made.
    let (text, is_unreachable) = match error_code {
        Some(code) => (
            format!("{place} responded with {code}{}", remedy(&code)),
            false,
        ),
        None if root.contains("not valid for name")
            || root.contains("NotValid")
            || root.to_lowercase().contains("expired") =>
        {
            (
                format!(
                    "{place}: {root}. The store needs a current certificate with its address as a subjectAltName"
                ),
                false,
            )
        }
        None if root.contains("certificate") => (
            format!("{place}: {root}. A private store needs its CA: caBundle, or --ca-file"),
            false,
        ),
        None if root.contains("lookup") => (
            format!("{place}: {root}. Check the name; many services also need pathStyle: true"),
            false,
        ),
        None if text.contains("redirect") => (
            format!("{place} responded with a redirect; check the endpoint and the region"),
            false,
        ),
        None if is_unreachable && has_timed_out => (
            format!("{place}: {}", ichor_core::common::text::NO_RESPONSE),
            true,
        ),
        None if has_broken && !is_unreachable => (
            format!("the connection to {place} broke: {root}. Check the store and the network"),
            false,
        ),
        None if causes().any(<dyn Error>::is::<std::io::Error>) || is_unreachable => {
            (format!("{place}: {root}"), is_unreachable)
        }
        None => (
            format!(
                "{place} gave no usable response; check that it is the endpoint of an S3 service"
            ),
            false,
        ),
    };
    StoreError {
        text: ichor_crds::text::bounded(&text, 900),
        is_unreachable,
    }
}

/// Returns the advice that is appended to a message with this S3 error code.
fn remedy(code: &str) -> &'static str {
    match code {
        "InvalidAccessKeyId" => {
            "; check the credentials. Temporary ones also need their session token"
        }
        "SignatureDoesNotMatch" => "; check the credentials",
        "ExpiredToken" | "InvalidToken" => {
            "; renew the temporary credentials, or remove a session token that belongs to others"
        }
        "AccessDenied" | "HTTP status 403" => {
            "; check the access key and its secret, and that the credentials allow to list, read, write and delete"
        }
        "NoSuchBucket" => "; create the bucket, or correct its name",
        "AuthorizationHeaderMalformed" | "PermanentRedirect" => {
            "; check the region. That of Garage is usually \"garage\""
        }
        _ => "",
    }
}
