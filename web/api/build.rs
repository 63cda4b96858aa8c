//! Generates the messages and services of the web UI's API from `proto/`, without `protoc`.
//!
//! A release build embeds the files of the web UI, so it is also rebuilt when they change.

use std::path::PathBuf;
use std::{env, fs};

const PACKAGE: &str = "ichor/v1alpha1";

fn main() -> anyhow::Result<()> {
    println!("cargo::rerun-if-changed=proto");
    if env::var("PROFILE")? == "release" {
        println!("cargo::rerun-if-changed=../dist");
    }
    let mut files = Vec::new();
    for entry in fs::read_dir(format!("proto/{PACKAGE}"))? {
        files.push(format!("{PACKAGE}/{}", entry?.file_name().display()));
    }
    files.sort();
    let mut compiler = protox::Compiler::new(["proto"])?;
    compiler.include_source_info(true).open_files(&files)?;
    let descriptors = PathBuf::from(env::var("OUT_DIR")?).join("descriptors.bin");
    fs::write(&descriptors, compiler.encode_file_descriptor_set())?;
    // Reject unknown fields in JSON. If they were ignored, a request to reboot one machine with a
    // misspelled field "machine" would reboot the whole cluster.
    let mut config = connectrpc_build::CodeGenConfig::default();
    config.generate_json = true;
    config.message_attributes = vec![(".".to_owned(), "#[serde(deny_unknown_fields)]".to_owned())];
    connectrpc_build::Config::new()
        .buffa_config(config)
        .descriptor_set(descriptors)
        .files(&files)
        .emit_rerun_directives(false)
        .gate_client_feature(true)
        .include_file("_connectrpc.rs")
        .compile()
}
