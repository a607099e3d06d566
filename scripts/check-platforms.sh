#!/usr/bin/env bash
# With the minimum Rust version, checks that the default members compile without warnings for this machine, macOS
# and Windows. Nothing is linked or run.
#
# Installs that version with rustup or, failing that, from conda-forge with micromamba into the project's cache.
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

need_toolchain
use_minimum_rust
features=raft-examples/redb,raft-examples/quic,raft-admin/metrics

echo "checking this machine, with the tests"
cargo check --locked --features "$features" --all-targets
echo "checking $macos, with the tests"
cross_check "$macos" --features "$features" --all-targets
echo "checking $windows"
cross_check "$windows" --features "$features"
echo "Rust $minimum compiles the default members for this machine, $macos and $windows"
