//! The files of the page, which `make page` builds from `web/`.

use axum::response::{IntoResponse as _, Response};
use http::header::{ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, VARY};
use http::{HeaderMap, HeaderValue, StatusCode, Uri};
use ichor_api::PageFiles;

/// What a program without the page says.
pub const NO_PAGE: &str = "This binary was built without the web UI, so it serves only the API. To get the web UI, use the binary from a release archive, or install Node.js and run: make release";

const INDEX: &str = "index.html";

/// Whether the program has the page.
pub fn has_page() -> bool {
    PageFiles::get(INDEX).is_some()
}

/// Answers with a file. Every other path is a view of the page.
pub async fn get(uri: Uri, headers: HeaderMap) -> Response {
    // The name of an asset contains a hash of its content.
    let (name, cache) = match uri.path().strip_prefix('/') {
        Some(name) if name.starts_with("assets/") => (name, "max-age=31536000, immutable"),
        _ => (INDEX, "no-cache"),
    };
    let kind = match name.rsplit('.').next() {
        Some("js") => "text/javascript",
        Some("css") => "text/css",
        Some("svg") => "image/svg+xml",
        _ => "text/html; charset=utf-8",
    };
    let accepted = headers.get(ACCEPT_ENCODING).and_then(|it| it.to_str().ok());
    let packed = accepted
        .filter(|it| it.contains("gzip"))
        .and_then(|_| PageFiles::get(&format!("{name}.gz")));
    let is_packed = packed.is_some();
    let Some(file) = packed.or_else(|| PageFiles::get(name)) else {
        let text = if has_page() { "not found" } else { NO_PAGE };
        return (StatusCode::NOT_FOUND, text).into_response();
    };
    let mut response = (
        [
            (CONTENT_TYPE, kind),
            (CACHE_CONTROL, cache),
            (VARY, "accept-encoding"),
        ],
        file.data,
    )
        .into_response();
    if is_packed {
        response
            .headers_mut()
            .insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response
}
