//! The generated messages, and their descriptors for converting requests and responses to JSON.

use std::sync::LazyLock;

use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor, SerializeOptions};

#[allow(missing_docs, clippy::pedantic)]
pub mod common {
    include!(concat!(env!("OUT_DIR"), "/common.rs"));
}
#[allow(missing_docs, clippy::pedantic)]
pub mod machine {
    include!(concat!(env!("OUT_DIR"), "/machine.rs"));
}
#[allow(missing_docs, clippy::pedantic)]
pub mod storage {
    include!(concat!(env!("OUT_DIR"), "/storage.rs"));
}
#[allow(missing_docs, clippy::pedantic)]
pub mod cosi {
    include!(concat!(env!("OUT_DIR"), "/cosi.resource.rs"));
}
#[allow(missing_docs, clippy::pedantic)]
pub mod specs {
    include!(concat!(env!("OUT_DIR"), "/specs.rs"));
}

#[allow(missing_docs, clippy::pedantic)]
pub mod time {
    include!(concat!(env!("OUT_DIR"), "/time.rs"));
}

/// Descriptors of all files in `talos/proto/`.
///
/// If the embedded bytes cannot be decoded, the pool is empty. A unit test checks this.
pub static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(&include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"))[..])
        .unwrap_or_default()
});

/// Returns the method of an HTTP path `/package.Service/Method`, if the simulator supports it.
pub fn method(path: &str) -> Option<MethodDescriptor> {
    let (service, method) = path.trim_start_matches('/').split_once('/')?;
    POOL.get_service_by_name(service)?
        .methods()
        .find(|candidate| candidate.name() == method)
}

/// Converts the request of a method to protobuf JSON with proto field names, as in the recordings.
pub fn request_json(method: &MethodDescriptor, bytes: &[u8]) -> Option<serde_json::Value> {
    to_json(&DynamicMessage::decode(method.input(), bytes).ok()?)
}

/// Converts one message of a response to protobuf JSON with proto field names.
pub fn response_json(method: &MethodDescriptor, bytes: &[u8]) -> Option<serde_json::Value> {
    to_json(&DynamicMessage::decode(method.output(), bytes).ok()?)
}

fn to_json(message: &DynamicMessage) -> Option<serde_json::Value> {
    let options = SerializeOptions::new().use_proto_field_name(true);
    message
        .serialize_with_options(serde_json::value::Serializer, &options)
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::Engine as _;
    use serde_json::Value;
    use std::collections::BTreeSet;

    #[test]
    fn descriptors_decode() {
        assert!(method("/machine.MachineService/Reset").is_some());
        assert!(method("/cosi.resource.State/Watch").is_some());
        assert!(method("/machine.MachineService/Nope").is_none());
    }

    /// Types of resources that Ichor reads, with the messages of their specs. Recorded volumes contain no strings to compare.
    const READ: [(&str, &str); 7] = [
        ("BootIDs", "BootID"),
        ("EtcdMembers", "EtcdMember"),
        ("HostnameStatuses", "HostnameStatus"),
        ("Infos", "ClusterInfo"),
        ("LinkStatuses", "LinkStatus"),
        ("Nodenames", "Nodename"),
        ("SystemInformations", "SystemInformation"),
    ];

    /// The client and the simulator share the field numbers, so they are compared with real machines: the strings in the protobuf form of
    /// each recorded spec must be the same as in its YAML form.
    #[test]
    fn recorded_specs_have_the_same_strings_as_their_yaml() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/recordings");
        let files = std::fs::read_dir(folder).expect(folder);
        let files = files.map(|file| file.expect("a file").path());
        let mut compared = BTreeSet::new();
        for file in files.filter(|path| path.is_file()) {
            let text = std::fs::read_to_string(file).expect("a recording");
            for line in text.lines() {
                let Ok(line) = serde_json::from_str::<Value>(line) else {
                    continue;
                };
                visit(&line, &mut |resource| compared.extend(compare(resource)));
            }
        }
        let missing = READ.iter().filter(|(kind, _)| !compared.contains(kind));
        assert_eq!(missing.collect::<Vec<_>>(), Vec::<&(&str, &str)>::new());
    }

    fn visit(value: &Value, see: &mut impl FnMut(&Value)) {
        if value["metadata"]["type"].is_string() && value["spec"]["proto_spec"].is_string() {
            see(value);
        }
        match value {
            Value::Array(items) => items.iter().for_each(|item| visit(item, see)),
            Value::Object(fields) => fields.values().for_each(|field| visit(field, see)),
            _ => {}
        }
    }

    /// Returns the type if a string was compared.
    fn compare(resource: &Value) -> Option<&'static str> {
        let kind = resource["metadata"]["type"].as_str()?.split('.').next()?;
        let (kind, message) = READ.iter().find(|(known, _)| *known == kind)?;
        let spec = resource["spec"]["proto_spec"].as_str()?;
        let bytes = base64::engine::general_purpose::STANDARD.decode(spec);
        let message = POOL.get_message_by_name(&format!("specs.{message}"));
        let spec = DynamicMessage::decode(message.expect("a message"), &*bytes.expect("base64"));
        let spec = spec.expect("protobuf");
        let yaml = resource["spec"]["yaml_spec"].as_str()?;
        let yaml: Value = serde_saphyr::from_str(yaml).expect("YAML");
        let plain = |name: &str| name.replace('_', "").to_lowercase();
        let mut compared = None;
        // Texts of the firmware are bytes. They are compared as texts, too.
        let firmware = ["manufacturer", "product_name", "serial_number"];
        for (field, value) in spec.fields() {
            let text = match value.as_bytes() {
                Some(bytes) if firmware.contains(&field.name()) => std::str::from_utf8(bytes).ok(),
                _ => value.as_str(),
            };
            let mut same = yaml.as_object().into_iter().flatten();
            let same = same.find(|(name, _)| plain(name) == plain(field.name()));
            let expected = same.and_then(|(_, expected)| expected.as_str());
            if text.is_some() {
                assert_eq!(text, expected, "{kind} {}: {yaml}", field.name());
                compared = Some(*kind);
            }
        }
        compared
    }
}
