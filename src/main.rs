//! Ichor runs Talos Linux clusters from Kubernetes objects.

use mimalloc::MiMalloc;
use std::process::ExitCode;

/// The allocator of musl, which published releases would use otherwise, is slow with several threads.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    ichor::cli::main()
}
