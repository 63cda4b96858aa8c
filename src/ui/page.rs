//! Serves the static files of the web UI, which `make page` builds from `web/`.

use axum::response::{IntoResponse as _, Response};
use http::header::{ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, VARY};
use http::{HeaderMap, HeaderValue, StatusCode, Uri};
use ichor_api::PageFiles;

/// The message of a binary that was built without the web UI.
pub const NO_WEB_UI: &str = "This binary was built without the web UI, so it serves only the API. To get the web UI, use the binary from a release archive, or install Node.js and run: make release";

const INDEX: &str = "index.html";

/// Whether this binary contains the web UI.
pub fn has_web_ui() -> bool {
    PageFiles::get(INDEX).is_some()
}

/// Responds with a static file. Every path outside `assets/` gets `index.html`, because the browser
/// picks the view for the path.
pub async fn get(uri: Uri, headers: HeaderMap) -> Response {
    // The name of an asset contains a hash of its content, so browsers may cache it forever.
    let (name, cache) = match uri.path().strip_prefix('/') {
        Some(name) if name.starts_with("assets/") => (name, "max-age=31536000, immutable"),
        _ => (INDEX, "no-cache"),
    };
    let content_type = match name.rsplit('.').next() {
        Some("js") => "text/javascript",
        Some("css") => "text/css",
        Some("svg") => "image/svg+xml",
        _ => "text/html; charset=utf-8",
    };
    let accepts_gzip = headers
        .get(ACCEPT_ENCODING)
        .and_then(|value| value.to_str().ok())
        .is_some_and(|encodings| encodings.contains("gzip"));
    let compressed = if accepts_gzip {
        PageFiles::get(&format!("{name}.gz"))
    } else {
        None
    };
    let is_compressed = compressed.is_some();
    let Some(file) = compressed.or_else(|| PageFiles::get(name)) else {
        let text = if has_web_ui() { "not found" } else { NO_WEB_UI };
        return (StatusCode::NOT_FOUND, text).into_response();
    };
    let mut response = (
        [
            (CONTENT_TYPE, content_type),
            (CACHE_CONTROL, cache),
            (VARY, "accept-encoding"),
        ],
        file.data,
    )
        .into_response();
    if is_compressed {
        response
            .headers_mut()
            .insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response
}
