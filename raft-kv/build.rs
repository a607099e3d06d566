//! Finds the Cargo.lock that the demonstration uses as its input: the workspace's, or in a package its own.

use std::env;
use std::error::Error;
use std::path::Path;

fn main() -> Result<(), Box<dyn Error>> {
    let package = env::var("CARGO_MANIFEST_DIR")?;
    let lock = match Path::new(&package).join("Cargo.lock").exists() {
        true => "Cargo.lock",
        false => "../Cargo.lock",
    };
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-env=DEMO_INPUT={lock}");
    Ok(())
}
