//! Selects loom's atomics in the sources that this crate shares with raft-core.

fn main() {
    println!("cargo::rustc-check-cfg=cfg(loom)");
    println!("cargo::rustc-cfg=loom");
}
