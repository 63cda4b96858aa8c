//! The server of the web UI and its API. It calls `actions` with the credentials of the user, and
//! has no permissions of its own [page-acts-as-the-user].

mod dialog;
mod error;
mod guard;
mod login;
mod mirror;
mod page;
mod server;
mod services;
mod state;
mod summary;
mod user;

pub use login::Login;
pub use page::{NO_WEB_UI, has_web_ui};
pub use server::{Tls, serve};

use axum::middleware::from_fn_with_state;
use std::sync::Arc;

/// Returns the routes of the web UI and its API. `hosts` lists the host names that the server
/// accepts in addition to the loopback names.
pub fn router(
    client: kube::Client,
    namespace: &str,
    login: Login,
    hosts: Vec<String>,
) -> axum::Router {
    let ui = Arc::new(state::Ui::new(client, namespace, login));
    let api = services::router(ui).into_axum_service();
    axum::Router::new()
        .route("/", axum::routing::get(page::get))
        .route("/{*path}", axum::routing::get(page::get).post_service(api))
        .layer(from_fn_with_state(Arc::new(hosts), guard::check))
}
