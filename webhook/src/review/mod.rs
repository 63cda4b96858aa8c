//! Decodes the frame of an AdmissionReview and keeps the objects in it as text. A request whose object cannot be
//! decoded still gets an answer with its UID (kube#1905) [bounded-reviews], and unused parts (managed fields, the
//! status of the other object) never use memory. Size limits are checked before anything is decoded.

pub(crate) mod answer;
pub(crate) mod bounds;
pub(crate) mod denial;
pub(crate) mod field;
pub(crate) mod object_names;

use ichor_crds::text::bounded;
use k8s_openapi::api::authentication::v1::UserInfo;
use serde::Deserialize;
use serde_json::value::RawValue;
use std::borrow::Cow;

/// The supported version. The API server chooses it from the webhook configuration, so another version is an error
/// there.
pub(crate) const API_VERSION: &str = "admission.k8s.io/v1";
/// The kind of the frame.
pub(crate) const KIND: &str = "AdmissionReview";

/// Maximum size of the caller's user info as JSON, in bytes.
const MAX_USER_BYTES: usize = 256 << 10;
/// Maximum number of strings, lists and maps in it.
const MAX_USER_VALUES: usize = 8_192;
/// Maximum length of a name in the frame, in bytes. Names of objects and namespaces are shorter.
const MAX_NAME_BYTES: usize = 512;

/// The operation of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum Operation {
    Create,
    Update,
    Delete,
    Connect,
}

impl Operation {
    /// The name in the review and in metrics.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Create => "CREATE",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
            Self::Connect => "CONNECT",
        }
    }
}

/// Group and resource of the object. The version is always the one in the webhook configuration (`matchPolicy:
/// Equivalent`).
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct ResourceName<'a> {
    #[serde(borrow)]
    pub(crate) group: Cow<'a, str>,
    #[serde(borrow)]
    pub(crate) resource: Cow<'a, str>,
}

/// A request whose objects are still text.
#[derive(Debug)]
pub(crate) struct Request<'a> {
    pub(crate) uid: String,
    pub(crate) resource: ResourceName<'a>,
    pub(crate) sub_resource: Option<Cow<'a, str>>,
    pub(crate) name: String,
    pub(crate) namespace: String,
    pub(crate) operation: Operation,
    pub(crate) user_info: UserInfo,
    pub(crate) object: Option<&'a RawValue>,
    pub(crate) old_object: Option<&'a RawValue>,
    pub(crate) dry_run: Option<bool>,
    /// Empty if the caller has named none.
    pub(crate) field_manager: Cow<'a, str>,
}

/// The options of a write.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Options<'a> {
    #[serde(borrow)]
    field_manager: Cow<'a, str>,
}

/// A request before its size limits are checked.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Unchecked<'a> {
    #[serde(borrow)]
    uid: Cow<'a, str>,
    #[serde(borrow)]
    resource: ResourceName<'a>,
    #[serde(borrow, default)]
    sub_resource: Option<Cow<'a, str>>,
    #[serde(borrow, default)]
    name: Cow<'a, str>,
    #[serde(borrow, default)]
    namespace: Cow<'a, str>,
    operation: Operation,
    #[serde(borrow)]
    user_info: &'a RawValue,
    #[serde(borrow, default)]
    object: Option<&'a RawValue>,
    #[serde(borrow, default)]
    old_object: Option<&'a RawValue>,
    #[serde(default)]
    dry_run: Option<bool>,
    #[serde(borrow, default)]
    options: Option<Options<'a>>,
}

impl<'a> Unchecked<'a> {
    /// Checks the size limits.
    fn check(self) -> Result<Request<'a>, String> {
        for (field, text) in [("name", &self.name), ("namespace", &self.namespace)] {
            if text.len() > MAX_NAME_BYTES {
                return Err(format!("{field} is longer than {MAX_NAME_BYTES} bytes"));
            }
        }
        Ok(Request {
            uid: self.uid.into_owned(),
            resource: self.resource,
            sub_resource: self.sub_resource,
            name: self.name.into_owned(),
            namespace: self.namespace.into_owned(),
            operation: self.operation,
            user_info: user(self.user_info.get())?,
            object: self.object,
            old_object: self.old_object,
            dry_run: self.dry_run,
            field_manager: self.options.unwrap_or_default().field_manager,
        })
    }
}

/// Decodes the caller after checking the size limits.
fn user(text: &str) -> Result<UserInfo, String> {
    if text.len() > MAX_USER_BYTES {
        return Err(format!("userInfo is longer than {MAX_USER_BYTES} bytes"));
    }
    if !bounds::holds_at_most(MAX_USER_VALUES, text) {
        return Err(format!("userInfo has more than {MAX_USER_VALUES} strings"));
    }
    serde_json::from_str(text).map_err(|error| format!("userInfo: {error}"))
}

/// Why a body does not contain a valid request.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ReviewError {
    /// The body is not JSON.
    #[error("the body is not JSON: {0}")]
    NotJson(String),
    /// The body is JSON of another kind.
    #[error("the body must be kind {KIND}, not \"{0}\"")]
    NotAReview(String),
    /// The version of the review is not supported.
    #[error(
        "the review has version \"{0}\", but only {API_VERSION} is supported; correct admissionReviewVersions in the webhook configuration"
    )]
    OtherVersion(String),
    /// The review has no request, or a request without a UID.
    #[error("the review has no request with a uid")]
    NoRequest,
    /// The request cannot be decoded, but its UID is known.
    #[error("the request cannot be read: {reason}")]
    BadRequest {
        /// UID of the request.
        uid: String,
        /// The problem.
        reason: String,
    },
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Frame<'a, R> {
    #[serde(borrow, default)]
    api_version: Cow<'a, str>,
    #[serde(borrow, default)]
    kind: Cow<'a, str>,
    // A plain `default` would require a default of `R`.
    #[serde(default = "Option::default")]
    request: Option<R>,
}

#[derive(Deserialize)]
struct OnlyUid<'a> {
    #[serde(borrow)]
    uid: Cow<'a, str>,
}

/// Decodes the request in `body`.
pub(crate) fn decode(body: &[u8]) -> Result<Request<'_>, ReviewError> {
    decode_valid(body).map_or_else(|| decode_in_steps(body), Ok)
}

/// Decodes the frame and the request in one pass; `None` if either is invalid.
fn decode_valid(body: &[u8]) -> Option<Request<'_>> {
    let frame: Frame<'_, Unchecked<'_>> =
        serde_json::from_str(std::str::from_utf8(body).ok()?).ok()?;
    if frame.kind != KIND || frame.api_version != API_VERSION {
        return None;
    }
    let request = frame.request?.check().ok()?;
    is_uid(&request.uid).then_some(request)
}

/// Decodes the frame before the request, so that an error names the invalid part.
fn decode_in_steps(body: &[u8]) -> Result<Request<'_>, ReviewError> {
    let frame: Frame<'_, &RawValue> =
        serde_json::from_slice(body).map_err(|e| ReviewError::NotJson(e.to_string()))?;
    if frame.kind != KIND {
        return Err(ReviewError::NotAReview(shorten(&frame.kind)));
    }
    if frame.api_version != API_VERSION {
        return Err(ReviewError::OtherVersion(shorten(&frame.api_version)));
    }
    let text = frame.request.ok_or(ReviewError::NoRequest)?.get();
    let read = serde_json::from_str::<Unchecked<'_>>(text).map_err(|error| error.to_string());
    let reason = match read.and_then(Unchecked::check) {
        Ok(request) if is_uid(&request.uid) => return Ok(request),
        Ok(_) => return Err(ReviewError::NoRequest),
        Err(reason) => reason,
    };
    match serde_json::from_str::<OnlyUid<'_>>(text) {
        Ok(OnlyUid { uid }) if is_uid(&uid) => Err(ReviewError::BadRequest {
            uid: uid.into_owned(),
            reason,
        }),
        _ => Err(ReviewError::NoRequest),
    }
}

/// Whether the UID is valid in an answer.
fn is_uid(uid: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&uid.len())
}

/// Shortens a text of the caller for a message.
pub(crate) fn shorten(text: &str) -> String {
    bounded(text, 64)
}
