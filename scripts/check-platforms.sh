#!/usr/bin/env bash
# With the minimum Rust version, checks that the default members compile without warnings for this machine, macOS
# and Windows. Nothing is linked or run.
#
# Installs that version with rustup or, failing that, from conda-forge with micromamba into the project's cache.
# Zig, as the C++ compiler for macOS, comes from the PATH or from conda-forge.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

macos=aarch64-apple-darwin
windows=x86_64-pc-windows-msvc
minimum="$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)"
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$PWD/target}/platforms"
export RUSTFLAGS="-D warnings"

# Puts the minimum version first on the PATH.
use_minimum_rust() {
  local prefix="$cache_directory/rust-$minimum"
  if [ ! -d "$prefix/lib/rustlib/$windows" ]; then
    echo "installing Rust $minimum with rustup, with the standard libraries of $macos and $windows"
    if command -v rustup >/dev/null &&
      rustup toolchain install "$minimum" --no-self-update --profile minimal --target "$macos,$windows"; then
      prefix="$(rustup run "$minimum" rustc --print sysroot)"
    else
      command -v micromamba >/dev/null || fail "cannot install Rust $minimum: install rustup from https://rustup.rs"
      echo "rustup did not install it: installing it from conda-forge into $prefix"
      micromamba create -q -y -p "$prefix" --override-channels -c conda-forge \
        "rust=$minimum" "rust-std-$macos=$minimum" "rust-std-$windows=$minimum"
    fi
  fi
  # A directory of links, because a conda environment also brings a C compiler of its own.
  mkdir -p "$CARGO_TARGET_DIR/bin"
  ln -sf "$prefix/bin/cargo" "$prefix/bin/rustc" "$CARGO_TARGET_DIR/bin"
  export PATH="$CARGO_TARGET_DIR/bin:$PATH"
  [[ "$(rustc --version)" == "rustc $minimum."* ]] || fail "expected Rust $minimum in $prefix, found $(rustc --version)"
}

# ring's build script needs a C compiler for the target, and its output is needed only for linking. So it is
# overridden, by the name in the `links` key of ring's manifest.
cross_check() {
  local target="$1" ring
  shift
  ring="$(cargo pkgid ring)"
  ring="${ring##*@}"
  cargo check --locked --target "$target" --config "target.$target.ring_core_${ring//./_}_.rustc-cfg=[]" "$@"
}

need_zig() {
  export PATH="$PATH:$cache_directory/zig/bin"
  command -v zig >/dev/null && return
  command -v micromamba >/dev/null || fail "Zig is missing: install it from https://ziglang.org"
  echo "installing Zig from conda-forge into $cache_directory/zig"
  micromamba create -q -y -p "$cache_directory/zig" --override-channels -c conda-forge zig=0.15
}

# Compiles raft-rocksdb-fullfsync for macOS, without the rest of RocksDB, and looks at the result. This also
# notices a RocksDB that syncs in a different file.
check_fullfsync() {
  local place="$CARGO_TARGET_DIR/fullfsync" manifest source archive found
  manifest="$(cargo metadata --locked --format-version 1 | grep -o '"[^"]*/librocksdb-sys-[^"/]*/Cargo.toml"')"
  source="$(dirname "${manifest//\"/}")"
  found="$(sed "s|^|$source/rocksdb/|" "$source/rocksdb_lib_sources.txt" |
    xargs grep -slE '(^|[ (:])f(data)?sync\([a-z]' | grep -v fault_injection || true)"
  [ "$found" = "$source/rocksdb/env/io_posix.cc" ] || fail "RocksDB must sync only in env/io_posix.cc, but does in: $found"

  mkdir -p "$place"
  touch "$place/bindings.rs"
  cat >"$place/c++" <<'END'
#!/usr/bin/env bash
# Zig has different names for targets.
for word in "$@"; do [[ "$word" == --target=* ]] || words+=("$word"); done
exec zig c++ -target aarch64-macos "${words[@]}"
END
  chmod +x "$place/c++"
  cargo clean --quiet --target "$macos" -p raft-rocksdb-fullfsync
  env "CXX_${macos//-/_}=$place/c++" "AR_${macos//-/_}=zig ar" \
    cargo check --locked --target "$macos" -p raft-rocksdb-fullfsync \
    --config "target.$macos.rocksdb.cargo_manifest_dir='$source'" \
    --config "target.$macos.rocksdb.rustc-env.OUT_DIR='$place'"
  archive="$(find "$CARGO_TARGET_DIR/$macos" -name librocksdb_fullfsync.a)"
  # This error message is compiled only with HAVE_FULLFSYNC.
  grep -qF 'while fcntl(F_FULLFSYNC)' "$archive" || fail "$archive does not use F_FULLFSYNC"
}

need_toolchain
need_zig
use_minimum_rust
features=raft-examples/redb,raft-examples/quic,raft-examples/grpc,raft-examples/s3,raft-admin/metrics

echo "checking this machine, with the tests"
cargo check --locked --features "$features,raft-examples/sqlite,raft-examples/fjall" --all-targets
echo "checking $macos"
cross_check "$macos" --features "$features"
echo "checking $windows"
cross_check "$windows" --features "$features"
echo "checking that RocksDB uses F_FULLFSYNC on $macos"
check_fullfsync
echo "Rust $minimum compiles the default members for this machine, $macos and $windows"
