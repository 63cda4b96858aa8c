//! Writes Kubernetes Events. Equal Events are counted as a series.

use ichor_core::Notice;
use ichor_crds::text::bounded_bytes;
use k8s_openapi::api::core::v1::ObjectReference;
use kube::api::ObjectMeta;
use kube::core::Status;
use kube::runtime::events::{Event, EventType, Recorder, Reporter};
use kube::{Client, Resource};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// Maximum length of a note in bytes. The API server accepts 1024.
const NOTE_MAX: usize = 1000;
/// Time limit for writing one Event.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of Events in a queue.
const QUEUED_MAX: usize = 256;
/// Maximum number of Events that are remembered to count their repetitions.
const RECENT_MAX: usize = 256;

/// Writes Events. A failed write is only logged.
#[derive(Clone)]
pub struct Events {
    client: Client,
    reporter: Reporter,
    recent: Arc<Mutex<VecDeque<Recent>>>,
}

/// An Event that was written recently. It has its own recorder, because a [`Recorder`] ignores notes: it would count an Event with a new
/// note as a repetition of the old one.
struct Recent {
    regarding: ObjectReference,
    notice: Notice,
    recorder: Recorder,
}

impl std::fmt::Debug for Events {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Events")
    }
}

impl Events {
    /// Creates a writer for the Events of the process `instance`.
    pub fn new(client: Client, instance: String) -> Self {
        let reporter = Reporter {
            controller: "ichor-controller".to_owned(),
            instance: Some(instance),
        };
        Self {
            client,
            reporter,
            recent: Arc::default(),
        }
    }

    /// Writes one Event about `regarding`.
    pub async fn publish(&self, regarding: &ObjectReference, notice: &Notice) {
        let reason = &notice.reason;
        tracing::info!(object = regarding.name, %reason, "{}", notice.note);
        let notice = Notice {
            note: bounded_bytes(&notice.note, NOTE_MAX),
            ..notice.clone()
        };
        let recorder = self.recorder(regarding, &notice);
        let event = Event {
            type_: if notice.warning {
                EventType::Warning
            } else {
                EventType::Normal
            },
            reason: reason.clone(),
            note: Some(notice.note),
            action: reason.clone(),
            secondary: None,
        };
        match tokio::time::timeout(TIMEOUT, recorder.publish(&event, regarding)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, %reason, "an Event could not be written"),
            Err(_) => tracing::warn!(%reason, "an Event could not be written in time"),
        }
    }

    /// Returns the recorder of an equal recent Event, or a new one.
    fn recorder(&self, regarding: &ObjectReference, notice: &Notice) -> Recorder {
        let mut recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        let known = recent
            .iter()
            .find(|known| known.regarding == *regarding && known.notice == *notice);
        if let Some(known) = known {
            return known.recorder.clone();
        }
        let recorder = Recorder::new(self.client.clone(), self.reporter.clone());
        recent.truncate(RECENT_MAX - 1);
        recent.push_front(Recent {
            regarding: regarding.clone(),
            notice: notice.clone(),
            recorder: recorder.clone(),
        });
        recorder
    }

    /// Writes the Events of a queue until `stop`.
    ///
    /// # Errors
    /// Never. A failed write is only logged.
    pub(super) async fn write_queued(
        self,
        mut queue: Queued,
        stop: CancellationToken,
    ) -> anyhow::Result<()> {
        let work = async {
            while let Some((regarding, notice)) = queue.recv().await {
                self.publish(&regarding, &notice).await;
            }
        };
        stop.run_until_cancelled(work).await;
        Ok(())
    }
}

/// Events that wait to be written, with the objects that they are about.
pub(super) type Queued = mpsc::Receiver<(ObjectReference, Notice)>;

/// Adds Events to a queue, for callers that must not wait until they are written.
#[derive(Clone, Debug)]
pub(super) struct EventQueue(mpsc::Sender<(ObjectReference, Notice)>);

impl EventQueue {
    pub(super) fn new() -> (Self, Queued) {
        let (sender, queued) = mpsc::channel(QUEUED_MAX);
        (Self(sender), queued)
    }

    /// Adds an Event about an object that cannot be decoded. If the queue is full, there is only a log line.
    pub(super) fn undecodable<K: Resource<DynamicType = ()>>(&self, metadata: &ObjectMeta) {
        let name = metadata.name.clone().unwrap_or_default();
        let kind = K::kind(&()).into_owned();
        tracing::warn!(%kind, %name, "an object cannot be decoded");
        let note = format!(
            "this version of Ichor cannot decode this {kind} and ignores it; compare it with kubectl explain {kind}"
        );
        self.warn::<K>(metadata, "Undecodable", note);
    }

    /// Adds an Event if the cause of an error is that a status does not fit its CRD. No condition can say that.
    pub(super) fn refused_status<K: Resource<DynamicType = ()>>(
        &self,
        metadata: &ObjectMeta,
        error: &anyhow::Error,
    ) {
        let refusal = error.chain().find_map(|cause| match cause.downcast_ref() {
            Some(kube::Error::Api(status)) => describe_refusal(status),
            _ => None,
        });
        if let Some(refusal) = refusal {
            let note = format!(
                "{refusal}, and Ichor cannot continue. Apply the CRDs of Ichor {}",
                env!("CARGO_PKG_VERSION")
            );
            self.warn::<K>(metadata, "StatusRefused", note);
        }
    }

    fn warn<K: Resource<DynamicType = ()>>(
        &self,
        metadata: &ObjectMeta,
        reason: &str,
        note: String,
    ) {
        let regarding = ObjectReference {
            api_version: Some(K::api_version(&()).into_owned()),
            kind: Some(K::kind(&()).into_owned()),
            name: metadata.name.clone(),
            namespace: metadata.namespace.clone(),
            uid: metadata.uid.clone(),
            ..ObjectReference::default()
        };
        let notice = Notice {
            warning: true,
            reason: reason.to_owned(),
            note,
        };
        self.0.try_send((regarding, notice)).ok();
    }
}

/// The text before the name of a field that strict validation has refused.
const UNKNOWN_FIELD: &str = "strict decoding error: unknown field \"";

/// Whether the API server has refused an object because its CRD lacks a field.
pub(super) fn is_unknown_field(response: &Status) -> bool {
    response.message.contains(UNKNOWN_FIELD)
}

/// Says which field the API server has refused; `None` if the response has another cause.
fn describe_refusal(response: &Status) -> Option<String> {
    // Strict validation gives no details. Its message begins with the kind.
    if let Some((_, fields)) = response.message.split_once(UNKNOWN_FIELD) {
        let (kind, _) = response.message.split_once(' ')?;
        let (field, _) = fields.split_once('"')?;
        return Some(format!(
            "the CRD of {kind} lacks {field}, so the API server refuses the status"
        ));
    }
    if !response.is_invalid() {
        return None;
    }
    let details = response.details.as_ref()?;
    // The message of a cause may repeat the value.
    let cause = details
        .causes
        .iter()
        .find(|cause| cause.field.starts_with("status"))?;
    Some(format!(
        "the API server has refused {} of {} {}, so its status is old",
        cause.field, details.kind, details.name
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::{Request, Response};
    use k8s_openapi::api::events::v1::Event as Written;
    use kube::client::Body;

    /// Returns a client whose API server accepts every write, and the written Events.
    fn recorded() -> (Client, mpsc::UnboundedReceiver<Written>) {
        let (sender, written) = mpsc::unbounded_channel();
        let service = tower::service_fn(move |request: Request<Body>| {
            let sender = sender.clone();
            async move {
                let body = request.into_body().collect_bytes().await?;
                let event = serde_json::from_slice(&body).expect("an Event");
                sender.send(event).expect("the test runs");
                Ok::<_, kube::Error>(Response::new(Body::from(body)))
            }
        });
        (Client::new(service, "ichor-system"), written)
    }

    #[tokio::test]
    async fn only_events_with_equal_notes_are_a_series() {
        let (client, mut written) = recorded();
        let events = Events::new(client, "test".to_owned());
        let notice = |note: &str| Notice {
            warning: false,
            reason: "DriftCorrected".to_owned(),
            note: note.to_owned(),
        };
        let machine = |name: &str| ObjectReference {
            name: Some(name.to_owned()),
            ..ObjectReference::default()
        };
        for (name, note, count) in [
            ("a", "reverted the hostname", None),
            ("a", "reverted the hostname", Some(2)),
            ("a", "reverted the network", None),
            ("b", "reverted the network", None),
            ("a", "reverted the network", Some(2)),
            ("a", "reverted the hostname", Some(3)),
        ] {
            events.publish(&machine(name), &notice(note)).await;
            let event = written.try_recv().expect("an Event");
            let found = event.series.map(|series| series.count);
            assert_eq!(
                (event.note.as_deref(), found),
                (Some(note), count),
                "{name}"
            );
        }
        for number in 0..=RECENT_MAX {
            events.recorder(&machine("a"), &notice(&number.to_string()));
        }
        let recent = events.recent.lock().expect("no panic").len();
        assert_eq!(recent, RECENT_MAX);
    }
}
