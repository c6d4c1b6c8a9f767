//! Compiles `schema/` with a pure-Rust compiler; no protoc.

#[path = "build/settings.rs"]
mod settings;

use prost::Message as _;

/// Words that the schema must keep because they are released, and what the generated code says instead.
const RUST_NAMES: [(&str, &str); 4] = [
    ("Capsule", "Checkpoint"),
    ("capsule", "checkpoint"),
    ("Guardian", "Standby"),
    ("guardian", "standby"),
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut files = Vec::new();
    for package in ["control", "call", "raft"] {
        for entry in std::fs::read_dir(format!("schema/voxmesh/{package}/v1"))? {
            files.push(entry?.path());
        }
    }
    files.retain(|path| path.extension().is_some_and(|extension| extension == "proto"));
    files.sort();
    println!("cargo:rerun-if-changed=schema");
    let mut descriptors = protox::compile(files, ["schema"])?;
    let out = std::path::PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("schema.bin"), descriptors.encode_to_vec())?;
    std::fs::write(out.join("settings.rs"), settings::generate(&descriptors)?)?;
    for message in descriptors.file.iter_mut().flat_map(|file| &mut file.message_type) {
        let fields = message.field.iter_mut().flat_map(|it| [&mut it.name, &mut it.type_name]);
        for name in fields.chain([&mut message.name]).flatten() {
            *name = RUST_NAMES.iter().fold(name.clone(), |name, (old, new)| name.replace(old, new));
        }
    }
    let grpc = std::env::var_os("CARGO_FEATURE_GRPC").is_some();
    tonic_prost_build::configure()
        // Replicas must encode a message to the same bytes.
        .btree_map(".")
        // Few of a million routes have one.
        .boxed(".voxmesh.control.v1.Route.policy")
        .boxed(".voxmesh.call.v1.CallSetup.caller")
        .boxed(".voxmesh.call.v1.CallProgress.cancel")
        .boxed(".voxmesh.call.v1.Caller.check")
        .boxed(".voxmesh.call.v1.RecordState.check")
        .boxed(".voxmesh.call.v1.CallSetup.program")
        .boxed(".voxmesh.call.v1.CallSetup.address")
        .boxed(".voxmesh.call.v1.CallSetup.screening")
        .boxed(".voxmesh.call.v1.Checkpoint.program")
        .boxed(".voxmesh.call.v1.CallMessage.kind.program")
        .boxed(".voxmesh.call.v1.CallMessage.kind.setup")
        .boxed(".voxmesh.call.v1.CallMessage.kind.transfer")
        .boxed(".voxmesh.call.v1.CallMessage.kind.bulletin")
        .boxed(".voxmesh.call.v1.TransferMessage.kind.order")
        .boxed(".voxmesh.call.v1.TransferMessage.kind.found")
        .boxed(".voxmesh.call.v1.TransferMessage.kind.join")
        .boxed(".voxmesh.call.v1.TransferMessage.kind.joined")
        .boxed(".voxmesh.call.v1.Checkpoint.kept_record")
        .boxed(".voxmesh.call.v1.Checkpoint.sdes")
        // They have keys.
        .skip_debug([".voxmesh.call.v1.WebRtcState", ".voxmesh.call.v1.SdesState"])
        .build_client(grpc)
        .build_server(grpc)
        .compile_fds(descriptors)?;
    Ok(())
}
