//! Generates the messages and the service, and the serde code by which Raft stores and checks them. `protox` takes the place of an
//! installed `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=queue.proto");
    let descriptors = protox::compile(["queue.proto"], ["."])?;

    let mut serde = pbjson_build::Builder::new();
    for file in &descriptors.file {
        serde.register_file_descriptor(file.clone());
    }
    serde
        .preserve_proto_field_names()
        .ignore_unknown_fields()
        .btree_map(["."])
        .build(&[".queue"])?;

    Ok(tonic_prost_build::configure()
        .btree_map(".")
        .compile_fds(descriptors)?)
}
