//! Compiles the protobuf files that the simulator shares with the client, without a system `protoc`. The descriptors are kept for
//! conversion to JSON at run time.

use std::error::Error;
use std::path::PathBuf;

use prost::Message;

const FOLDER: &str = "../../talos/proto";
const FILES: [&str; 6] = [
    "common.proto",
    "machine.proto",
    "storage.proto",
    "cosi.proto",
    "specs.proto",
    "time.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed={FOLDER}");
    let descriptors = protox::compile(FILES, [FOLDER])?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("descriptors.bin"), descriptors.encode_to_vec())?;
    tonic_prost_build::configure()
        .build_client(false)
        .build_server(false)
        .compile_fds(descriptors)?;
    Ok(())
}
