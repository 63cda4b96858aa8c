//! Generates the messages and services from `proto/`, without `protoc`.

use std::path::PathBuf;
use std::{env, fs};

const PACKAGE: &str = "ichor/v1alpha1";

fn main() -> anyhow::Result<()> {
    println!("cargo::rerun-if-changed=proto");
    let mut files = Vec::new();
    for entry in fs::read_dir(format!("proto/{PACKAGE}"))? {
        files.push(format!("{PACKAGE}/{}", entry?.file_name().display()));
    }
    files.sort();
    let mut compiler = protox::Compiler::new(["proto"])?;
    compiler.include_source_info(true).open_files(&files)?;
    let descriptors = PathBuf::from(env::var("OUT_DIR")?).join("descriptors.bin");
    fs::write(&descriptors, compiler.encode_file_descriptor_set())?;
    connectrpc_build::Config::new()
        .descriptor_set(descriptors)
        .files(&files)
        .emit_rerun_directives(false)
        .gate_client_feature(true)
        .include_file("_connectrpc.rs")
        .compile()
}
