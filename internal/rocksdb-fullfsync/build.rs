//! Compiles RocksDB's file I/O with `HAVE_FULLFSYNC` on macOS. `src/lib.rs` says why.

use std::env;
use std::error::Error;
use std::path::Path;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    if env::var("CARGO_CFG_TARGET_OS")? != "macos" {
        return Ok(());
    }

    let is_forced = env::var("ROCKSDB_COMPILE")
        .is_ok_and(|value| value == "1" || value.eq_ignore_ascii_case("true"));
    if env::var_os("ROCKSDB_LIB_DIR").is_some() && !is_forced {
        println!(
            "cargo::warning=RocksDB is prebuilt: make sure that it was compiled with HAVE_FULLFSYNC"
        );
        return Ok(());
    }

    let source = Path::new(&env::var("DEP_ROCKSDB_CARGO_MANIFEST_DIR")?).join("rocksdb");
    let standard = env::var("ROCKSDB_CXX_STD").unwrap_or_else(|_| "c++20".to_owned());
    let mut build = cc::Build::new();
    for name in DEFINES {
        build.define(name, None);
    }
    build
        .cpp(true)
        .std(standard.trim_start_matches("-std="))
        .warnings(false)
        .flag("-include")
        .flag("cstdint")
        .include(source.join("include"))
        .include(&source)
        .define("HAVE_FULLFSYNC", None)
        .file(source.join("env/io_posix.cc"))
        .link_lib_modifier("+whole-archive")
        .try_compile("rocksdb_fullfsync")?;

    Ok(())
}

/// The macros with which `librocksdb-sys` compiles RocksDB for macOS. The layouts of classes depend on them.
const DEFINES: [&str; 6] = [
    "HAVE_ALIGNED_NEW",
    "HAVE_UINT128_EXTENSION",
    "NDEBUG",
    "OS_MACOSX",
    "ROCKSDB_LIB_IO_POSIX",
    "ROCKSDB_PLATFORM_POSIX",
];
