//! Compiles the protobuf subset without a system `protoc` [build-without-protoc].

use prost_types::DescriptorProto;
use prost_types::field_descriptor_proto::Label;

/// The lists that the client reads or sends. An empty element has two bytes on the wire and up to a hundred in memory,
/// so all other lists are left out of its messages, and prost skips them.
const LISTS: [&str; 21] = [
    "addresses",
    "alt_names",
    "args",
    "cpu",
    "details",
    "errors",
    "events",
    "extra_args",
    "ids",
    "keys",
    "members",
    "messages",
    "peer_urls",
    "secondary_disks",
    "services",
    "stats",
    "symlinks",
    "system_partitions_to_wipe",
    "unmet_conditions",
    "values",
    "warnings",
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let files = ["machine.proto", "cosi.proto", "specs.proto", "time.proto"];
    let mut descriptors = protox::compile(files, ["proto"])?;
    let files = descriptors.file.iter_mut();
    files
        .flat_map(|file| &mut file.message_type)
        .for_each(keep_lists);
    tonic_prost_build::configure()
        .build_server(false)
        .build_transport(false)
        .compile_fds(descriptors)?;
    Ok(())
}

fn keep_lists(message: &mut DescriptorProto) {
    let fields = &mut message.field;
    fields.retain(|field| field.label() != Label::Repeated || LISTS.contains(&field.name()));
    // Answers have a message for each node that was asked, and the client asks only one. Without a list, the messages
    // of a hostile node are merged into one.
    for field in fields.iter_mut().filter(|field| field.name() == "messages") {
        field.set_label(Label::Optional);
    }
}
