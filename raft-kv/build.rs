//! Finds the Cargo.lock that the demonstration uses as its input: the workspace's, or in a package
//! its own. Also tells the demonstration whether it is optimised.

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
    println!("cargo::rustc-env=DEMO_OPT_LEVEL={}", env::var("OPT_LEVEL")?);
    Ok(())
}
