//! Generates the Rust code for `proto/`. protox parses the files, so no `protoc` is needed. prost and tonic generate the code.

use std::{env, error::Error, fs, path::PathBuf};

use protox::prost::Message;

/// All files, relative to `proto/`. To add a file, add it here. Its package becomes a module of `src/lib.rs`.
const FILES: &[&str] = &[
    "etcd/auth.proto",
    "etcd/authpb.proto",
    "etcd/cluster.proto",
    "etcd/election.proto",
    "etcd/header.proto",
    "etcd/kv.proto",
    "etcd/lease.proto",
    "etcd/lock.proto",
    "etcd/maintenance.proto",
    "etcd/mvccpb.proto",
    "etcd/watch.proto",
    "grpc/health.proto",
    "tenure/log.proto",
    "tenure/peer.proto",
    "tenure/v1/calls.proto",
    "tenure/v1/clients.proto",
    "tenure/v1/events.proto",
    "tenure/v1/leases.proto",
    "tenure/v1/pools.proto",
    "tenure/v1/transactions.proto",
    "tenure/v1/upgrades.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    let out_dir = PathBuf::from(env::var("OUT_DIR")?);

    let files = protox::compile(FILES, ["proto"])?;

    // Comments and source positions take most of the space, and nothing reads them at run time.
    let mut descriptors = files.clone();
    for file in &mut descriptors.file {
        file.source_code_info = None;
    }
    fs::write(out_dir.join("descriptors.bin"), descriptors.encode_to_vec())?;

    let services = env::var_os("CARGO_FEATURE_GRPC").is_some();
    tonic_prost_build::configure()
        .build_client(services)
        .build_server(services)
        // Methods that a service does not implement return UNIMPLEMENTED.
        .generate_default_stubs(true)
        .codec_path("crate::codec::SmallCodec")
        .bytes(".")
        // Both headers have the same fields, and are one type in Rust.
        .extern_path(".tenure.v1.ResponseHeader", "crate::etcdserverpb::ResponseHeader")
        .include_file("modules.rs")
        .compile_fds(files)?;
    Ok(())
}
