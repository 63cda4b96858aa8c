//! Reads COSI resources of a node.

use crate::class;
use crate::connection::Connection;
use crate::error::{Class, Kind, TalosError};
use crate::meter::MESSAGE_LIMIT;
use crate::proto::cosi::state_client::StateClient;
use crate::proto::cosi::{GetOptions, GetRequest, ListOptions, ListRequest, Metadata, Resource};
use futures::TryStreamExt;
use prost::DecodeError;
use tonic::Request;
use tonic::metadata::MetadataValue;

/// A resource type with its namespace.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Type {
    pub(crate) namespace: &'static str,
    pub(crate) name: &'static str,
}

/// Maximum number of resources of one type, because a faulty node could send them without end.
pub(crate) const LIST_LIMIT: usize = 4096;

impl Connection {
    fn state(&self) -> StateClient<crate::wire::Wire> {
        StateClient::with_origin(self.wire(), self.origin())
            .max_decoding_message_size(MESSAGE_LIMIT)
    }

    /// Reads one resource; `None` if it does not exist, or if an older Talos does not know its type.
    pub(crate) async fn get<S>(&self, kind: Type, id: &str) -> Result<Option<S>, TalosError>
    where
        S: prost::Message + Default,
    {
        self.get_large(kind, id, MESSAGE_LIMIT).await
    }

    /// As [`Self::get`], for an answer of up to `limit` bytes.
    pub(crate) async fn get_large<S>(
        &self,
        kind: Type,
        id: &str,
        limit: usize,
    ) -> Result<Option<S>, TalosError>
    where
        S: prost::Message + Default,
    {
        let resource = self.resource(kind, id, limit).await?.map(decode);
        let spec = resource.map(|resource| resource.map(|(_, spec)| spec));
        spec.transpose()
            .map_err(|fault| self.undecodable(kind, &fault))
    }

    /// As [`Self::get_large`], with its metadata and both forms of its spec.
    pub(crate) async fn resource(
        &self,
        kind: Type,
        id: &str,
        limit: usize,
    ) -> Result<Option<Resource>, TalosError> {
        self.send_get(kind, get_request(kind, id), limit).await
    }

    /// Reads the metadata of a resource. Talos 1.15 shows some sensitive resources to every role that
    /// accepts a spec without its secrets (`redactable/mode.go`).
    pub(crate) async fn metadata(
        &self,
        kind: Type,
        id: &str,
    ) -> Result<Option<Metadata>, TalosError> {
        let mut request = get_request(kind, id);
        request
            .metadata_mut()
            .insert("x-talos-dev-redact", MetadataValue::from_static("accept"));
        let resource = self.send_get(kind, request, MESSAGE_LIMIT).await?;
        Ok(resource.and_then(|resource| resource.metadata))
    }

    async fn send_get(
        &self,
        kind: Type,
        request: Request<GetRequest>,
        limit: usize,
    ) -> Result<Option<Resource>, TalosError> {
        let mut state = self.state().max_decoding_message_size(limit);
        let call = self.call(kind.name, self.usual(), async {
            Ok(state.get(request).await?.into_inner().resource)
        });
        match call.await {
            Err(fault) if is_absent(&fault) => Ok(None),
            answer => answer,
        }
    }

    /// Lists what `keep` returns for the ID and the spec of each resource of a type; empty if the node does not know
    /// the type. A decoded spec can be much larger than its bytes, so only one exists at a time.
    pub(crate) async fn list<S, T>(
        &self,
        kind: Type,
        keep: impl FnMut(String, S) -> T,
    ) -> Result<Vec<T>, TalosError>
    where
        S: prost::Message + Default,
    {
        self.list_large(kind, MESSAGE_LIMIT, keep).await
    }

    /// As [`Self::list`], for resources of up to `limit` bytes.
    pub(crate) async fn list_large<S, T>(
        &self,
        kind: Type,
        limit: usize,
        mut keep: impl FnMut(String, S) -> T,
    ) -> Result<Vec<T>, TalosError>
    where
        S: prost::Message + Default,
    {
        let read = |resource| decode(resource).map(|(id, spec)| keep(id, spec));
        self.list_with(kind, limit, read).await
    }

    /// Lists the ID and the YAML of each resource of a type, such as `Disks.block.talos.dev`; empty if the node does not know the type.
    pub async fn resources_as_yaml(
        &self,
        namespace: &'static str,
        name: &'static str,
    ) -> Result<Vec<(String, String)>, TalosError> {
        let read = |resource: Resource| {
            let id = resource.metadata.unwrap_or_default().id;
            Ok((id, resource.spec.unwrap_or_default().yaml_spec))
        };
        self.list_with(Type { namespace, name }, MESSAGE_LIMIT, read)
            .await
    }

    async fn list_with<T>(
        &self,
        kind: Type,
        limit: usize,
        mut read: impl FnMut(Resource) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, TalosError> {
        let request = ListRequest {
            namespace: kind.namespace.to_owned(),
            r#type: kind.name.to_owned(),
            options: Some(ListOptions::default()),
        };
        let mut state = self.state().max_decoding_message_size(limit);
        let call = self.call(kind.name, self.usual(), async {
            let mut stream = state.list(request).await?.into_inner();
            let mut kept = Vec::new();
            // Reads one more than allowed to detect too many.
            while kept.len() <= LIST_LIMIT
                && let Some(item) = stream.try_next().await?
            {
                match item.resource.map(&mut read).transpose() {
                    Ok(resource) => kept.extend(resource),
                    Err(fault) => return Ok(Err(fault)),
                }
            }
            Ok(Ok(kept))
        });
        match call.await {
            Ok(Ok(kept)) if kept.len() > LIST_LIMIT => {
                let address = self.address();
                Err(class::too_large(
                    address,
                    kind.name,
                    LIST_LIMIT,
                    "resources",
                ))
            }
            Ok(Ok(kept)) => Ok(kept),
            Ok(Err(fault)) => Err(self.undecodable(kind, &fault)),
            Err(fault) if is_absent(&fault) => Ok(Vec::new()),
            Err(fault) => Err(fault),
        }
    }

    pub(crate) fn undecodable(&self, kind: Type, fault: &DecodeError) -> TalosError {
        self.invalid_answer(kind.name)
            .with_remote(fault.to_string())
    }

    /// An error for an invalid answer.
    pub(crate) fn invalid_answer(&self, what: &str) -> TalosError {
        let address = self.address();
        TalosError::new(
            address,
            Class::Invalid,
            Kind::Garbled,
            format!("{address} sent an answer that cannot be decoded ({what})"),
        )
        .outcome_unknown()
    }
}

fn get_request(kind: Type, id: &str) -> Request<GetRequest> {
    Request::new(GetRequest {
        namespace: kind.namespace.to_owned(),
        r#type: kind.name.to_owned(),
        id: id.to_owned(),
        options: Some(GetOptions {}),
    })
}

/// Decodes the ID and the spec of a resource. A spec of zeros is empty.
pub(crate) fn decode<S>(resource: Resource) -> Result<(String, S), DecodeError>
where
    S: prost::Message + Default,
{
    let id = resource.metadata.unwrap_or_default().id;
    let spec = resource.spec.unwrap_or_default();
    Ok((id, S::decode(spec.proto_spec.as_slice())?))
}

/// A text of the firmware or of a file system, which may be no UTF-8.
pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).trim().to_owned()
}

fn is_absent(fault: &TalosError) -> bool {
    // An unsupported method means that this is not Talos; only the resource type may be unknown.
    fault.class() == Class::Gone || fault.kind() == Kind::Unsupported
}

#[cfg(test)]
mod tests {
    use crate::proto::machine::VersionResponse;
    use crate::proto::{cosi, specs};
    use prost::Message as _;

    /// The empty elements of a list have two bytes each on the wire and up to a hundred in memory.
    #[test]
    fn lists_that_the_client_does_not_read_are_not_decoded() {
        // Metadata with finalizers, labels and annotations.
        let metadata = [0x4a_u8, 0, 0x52, 0, 0x5a, 0].repeat(1000);
        let metadata = cosi::Metadata::decode(metadata.as_slice()).expect("metadata");
        assert_eq!(metadata, cosi::Metadata::default());
        let keys = [0x8a_u8, 1, 0].repeat(1000);
        let volume = specs::VolumeStatus::decode(keys.as_slice()).expect("a volume");
        assert_eq!(volume, specs::VolumeStatus::default());
        let messages = [0x0a_u8, 0].repeat(1000);
        let answer = VersionResponse::decode(messages.as_slice()).expect("an answer");
        assert_eq!(answer.encoded_len(), 2, "one message");
    }
}
