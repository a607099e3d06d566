//! Makes RocksDB use `F_FULLFSYNC` on macOS. This crate has no API, and does nothing on other systems.
//!
//! On macOS, `fsync` leaves the data in the drive's cache, where a power failure loses it. RocksDB calls
//! `fcntl(F_FULLFSYNC)` instead if it is compiled with `HAVE_FULLFSYNC`, which `librocksdb-sys` does not define.
//! A crate cannot set the compiler flags of its dependencies.
//!
//! All syncs of RocksDB are in one source file, `env/io_posix.cc`: those of the WAL, the SST files, the MANIFEST and
//! directories. The build script compiles that file again with `HAVE_FULLFSYNC`, and links the result
//! unconditionally. The linker then has no reason to take the original from the archive of `librocksdb-sys`.
//!
//! A prebuilt RocksDB (`ROCKSDB_LIB_DIR`) is used as it is. RocksDB's own Makefile and CMake files define
//! `HAVE_FULLFSYNC` on macOS.

// Puts this crate before RocksDB on the linker's command line.
#[cfg(target_os = "macos")]
use librocksdb_sys as _;
