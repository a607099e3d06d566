//! Generates the messages and the service. `protox` takes the place of an installed `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=queue.proto");
    let descriptors = protox::compile(["queue.proto"], ["."])?;
    Ok(tonic_prost_build::compile_fds(descriptors)?)
}
