//! The released services, messages and enums of `ichor ui` still exist, with the same numbers and types.

use super::names::{Names, check};
use anyhow::{Context as _, Result};
use ichor_ground::paths::workspace;
use prost_types::field_descriptor_proto::Label;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, MethodDescriptorProto,
};
use std::path::Path;
use walkdir::WalkDir;

#[test]
fn released_services_messages_and_enums_exist() -> Result<()> {
    check("api", &names(&workspace())?)
}

/// Returns the services of a checkout with their methods, its messages with their fields, and its enums with their values.
pub fn names(tree: &Path) -> Result<Names> {
    // Releases up to 0.3.0 have the folder at the top.
    let root = ["web/api/proto", "api/proto"].map(|it| tree.join(it));
    let root = root.into_iter().find(|it| it.exists());
    let root = root.context("the checkout has no .proto files")?;
    let mut files = Vec::new();
    for entry in WalkDir::new(&root) {
        let path = entry?.into_path();
        if path.extension().is_some_and(|it| it == "proto") {
            files.push(path.strip_prefix(&root)?.to_owned());
        }
    }
    let mut found = Names::new();
    for file in protox::compile(files, [root])?.file {
        let package = file.package();
        for service in &file.service {
            let methods = service.method.iter().map(|it| method(package, it));
            found.insert(format!("{package}.{}", service.name()), methods.collect());
        }
        add_enums(&mut found, package, &file.enum_type);
        add_messages(&mut found, package, package, &file.message_type);
    }
    Ok(found)
}

fn add_messages(found: &mut Names, package: &str, scope: &str, messages: &[DescriptorProto]) {
    for message in messages {
        let name = format!("{scope}.{}", message.name());
        add_enums(found, &name, &message.enum_type);
        add_messages(found, package, &name, &message.nested_type);
        let fields = message.field.iter().map(|it| field(package, it));
        found.insert(name, fields.collect());
    }
}

fn add_enums(found: &mut Names, scope: &str, enums: &[EnumDescriptorProto]) {
    for item in enums {
        let values = item.value.iter();
        let values = values.map(|it| format!("{}={}", it.name(), it.number()));
        found.insert(format!("{scope}.{}", item.name()), values.collect());
    }
}

/// Returns a word such as `WatchObjects(WatchObjectsRequest)->stream:WatchObjectsResponse`.
fn method(package: &str, method: &MethodDescriptorProto) -> String {
    let side = |is_stream: bool, message: &str| {
        let stream = if is_stream { "stream:" } else { "" };
        format!("{stream}{}", relative(package, message))
    };
    let input = side(method.client_streaming(), method.input_type());
    let output = side(method.server_streaming(), method.output_type());
    format!("{}({input})->{output}", method.name())
}

/// Returns a word such as `addresses=7:repeated:string`.
fn field(package: &str, field: &FieldDescriptorProto) -> String {
    let label = match field.label() {
        Label::Repeated => "repeated:",
        _ if field.proto3_optional() => "optional:",
        _ => "",
    };
    let scalar = field.r#type().as_str_name().to_lowercase();
    let kind = match field.type_name() {
        "" => scalar.trim_start_matches("type_"),
        name => relative(package, name),
    };
    format!("{}={}:{label}{kind}", field.name(), field.number())
}

/// Returns the name of a type without its package, unless it is in another one.
fn relative<'a>(package: &str, name: &'a str) -> &'a str {
    name.strip_prefix(&format!(".{package}.")).unwrap_or(name)
}
