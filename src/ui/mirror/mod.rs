//! Keeps the summaries of all objects for each credential, so that the tabs of a user share one watch of each kind.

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
const PACE: Duration = Duration::from_millis(200);
/// Maximum time between messages. Proxies close a silent connection, and the page a broken one.
const HEARTBEAT: Duration = Duration::from_secs(20);
/// The watches continue for at least this long without a tab.
const LINGER: Duration = Duration::from_mins(1);

type Tables = Mutex<HashMap<Option<HeaderValue>, watch::Sender<Table>>>;

#[derive(Default)]
pub struct Mirrors(Arc<Tables>);

impl Mirrors {
    /// Returns all objects that the user may read, and then their changes. It ends with an error if their credentials are rejected.
    pub fn follow(
        &self,
        user: User,
        namespace: &str,
    ) -> impl Stream<Item = Result<WatchObjectsResponse, ConnectError>> + use<> {
        let start = (self.subscribe(user, namespace), Cursor::default());
        futures::stream::try_unfold(start, |(mut table, mut cursor)| async move {
            if cursor.is_drained() && !cursor.is_new() {
                tokio::time::sleep(PACE).await;
                tokio::time::timeout(HEARTBEAT, table.changed()).await.ok();
            }
            let message = if cursor.is_drained() {
                table.borrow_and_update().next(&mut cursor)
            } else {
                table.borrow().next(&mut cursor)
            }?;
            Ok(Some((message, (table, cursor))))
        })
    }

    /// Returns all objects that the user may read.
    pub async fn list(&self, user: User, namespace: &str) -> Result<Objects, ConnectError> {
        let mut table = self.subscribe(user, namespace);
        let table = table
            .wait_for(|it| it.synced || !it.outage.is_empty() || it.end.is_some())
            .await;
        table
            .map_err(|_| ConnectError::unavailable("The watch has ended."))?
            .all()
    }

    fn subscribe(&self, user: User, namespace: &str) -> watch::Receiver<Table> {
        let mut tables = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(table) = tables.get(&user.authorization) {
            return table.subscribe();
        }
        let (table, receiver) = watch::channel(Table::default());
        tables.insert(user.authorization.clone(), table.clone());
        let (tables, namespace) = (Arc::clone(&self.0), namespace.to_owned());
        tokio::spawn(async move {
            let error = tokio::select! {
                error = watches::run(&user.client, &namespace, &table) => error,
                // The one user of a kubeconfig keeps the objects, so that each new tab has them at once.
                () = unused(&table), if user.authorization.is_some() => ConnectError::unavailable("The watch has ended."),
            };
            tables
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .remove(&user.authorization);
            table.send_modify(|it| it.end = Some(error));
        });
        receiver
    }
}

async fn unused(table: &watch::Sender<Table>) {
    loop {
        table.closed().await;
        tokio::time::sleep(LINGER).await;
        if table.is_closed() {
            return;
        }
    }
}
