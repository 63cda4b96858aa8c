//! Caches the summaries of all objects for the web UI, separately for each credential. All browser
//! tabs of a user share one watch of each kind.

mod table;
mod watches;

use super::user::User;
use connectrpc::ConnectError;
use futures::Stream;
use http::HeaderValue;
use ichor_api::{Objects, WatchObjectsResponse};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use table::{Cursor, Table};
use tokio::sync::watch;

/// Minimum time between updates, so that a busy cluster cannot freeze a tab.
const UPDATE_INTERVAL_MIN: Duration = Duration::from_millis(200);
/// Maximum time between messages. Proxies close an idle connection, and the browser treats a silent
/// stream as broken.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(20);
/// Minimum time for which a user's watches continue after the last tab has closed.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);

/// The table of each `Authorization` header. The key `None` stands for the kubeconfig.
type Tables = Mutex<HashMap<Option<HeaderValue>, watch::Sender<Table>>>;

/// The cached objects of all users.
#[derive(Default)]
pub struct Mirrors(Arc<Tables>);

impl Mirrors {
    /// Streams all objects that the user may read, and then their changes. The stream ends with an
    /// error if the API server rejects the user's credentials.
    pub(crate) fn follow(
        &self,
        user: User,
        namespace: &str,
    ) -> impl Stream<Item = Result<WatchObjectsResponse, ConnectError>> + use<> {
        let start = (self.subscribe(user, namespace), Cursor::default());
        futures::stream::try_unfold(start, |(mut table, mut cursor)| async move {
            if cursor.is_between_passes() && !cursor.is_new() {
                tokio::time::sleep(UPDATE_INTERVAL_MIN).await;
                tokio::time::timeout(HEARTBEAT_INTERVAL, table.changed())
                    .await
                    .ok();
            }
            // A pass sends all changed entries in the order of their keys, and may take several
            // messages. Only its first message marks the table as seen. A change during the pass
            // must still wake the stream, because the pass may already be beyond the changed key.
            let message = if cursor.is_between_passes() {
                table.borrow_and_update().next_message(&mut cursor)
            } else {
                table.borrow().next_message(&mut cursor)
            }?;
            Ok(Some((message, (table, cursor))))
        })
    }

    /// Returns all objects that the user may read.
    pub async fn list(&self, user: User, namespace: &str) -> Result<Objects, ConnectError> {
        let mut table = self.subscribe(user, namespace);
        let settled = table
            .wait_for(|table| {
                table.synced || !table.outage.is_empty() || table.fatal_error.is_some()
            })
            .await
            .map_err(|_| ConnectError::unavailable("The watch has ended."))?;
        settled.all()
    }

    /// Subscribes to the user's table. If there is none yet, starts the watches that fill it.
    fn subscribe(&self, user: User, namespace: &str) -> watch::Receiver<Table> {
        let mut tables = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(table) = tables.get(&user.authorization) {
            return table.subscribe();
        }
        let (table, receiver) = watch::channel(Table::default());
        tables.insert(user.authorization.clone(), table.clone());
        let tables = Arc::clone(&self.0);
        let namespace = namespace.to_owned();
        tokio::spawn(async move {
            let error = tokio::select! {
                error = watches::run(&user.client, &namespace, &table) => error,
                // With a kubeconfig there is only one user. Those watches continue without a tab,
                // so that a new tab gets the objects at once.
                () = wait_until_unused(&table), if user.authorization.is_some() => ConnectError::unavailable("The watch has ended."),
            };
            tables
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .remove(&user.authorization);
            table.send_modify(|table| table.fatal_error = Some(error));
        });
        receiver
    }
}

/// Returns once the last subscriber has left, and the table still has none after [`IDLE_TIMEOUT`].
async fn wait_until_unused(table: &watch::Sender<Table>) {
    loop {
        table.closed().await;
        tokio::time::sleep(IDLE_TIMEOUT).await;
        if table.is_closed() {
            return;
        }
    }
}
