#!/usr/bin/env bash
# Checks that the crates install like any other. Publishes nothing, and installs only into a temporary directory.
#
#   scripts/check-packages.sh [STEP...]     all steps by default: contents packaged git raftctl newest verify
#
# The step `git` uses the last commit. The others use the files as they are.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

checkout="$PWD"
version="$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)"
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$PWD/target}/packages"
published=(--workspace --exclude 'raft-test-*' --exclude job-queue)
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT

# Unpacks every package into $work/crates.
unpack() {
  [ ! -d "$work/crates" ] || return 0
  rm -f "$CARGO_TARGET_DIR"/package/*.crate
  cargo package --quiet --locked "${published[@]}" --allow-dirty --no-verify
  mkdir "$work/crates"
  local package
  for package in "$CARGO_TARGET_DIR"/package/*.crate; do tar -xzmf "$package" -C "$work/crates"; done
}

step_contents() {
  unpack
  local package name file key pictures
  for package in "$work"/crates/*; do
    name="$(basename "$package")"
    [ -s "$package/README.md" ] || fail "$name has no README.md"
    for file in LICENSE-MIT LICENSE-APACHE; do
      cmp -s "$file" "$package/$file" || fail "$name lacks $file, or has a different text: copy it from the root"
    done
    for key in 'description = ' 'keywords = ' 'license = ' '\[package.metadata.docs.rs\]'; do
      grep -q "^$key" "$package/Cargo.toml" || fail "the manifest of $name lacks $key"
    done
    pictures="$(find "$package" -type f | grep -iE '\.(png|jpe?g|gif|svg|webp)$' || true)"
    [ -z "$pictures" ] || fail "$name contains pictures: exclude them in its manifest: $pictures"
  done
  # Cargo only warns of a program that a manifest excludes, and `verify` would not build it.
  diff <(ls examples/src/bin) <(ls "$work/crates/raft-examples-$version/src/bin") || fail "raft-examples lacks a program"
}

# The README's dependency lines.
dependencies() {
  grep -E '^[a-z-]+ = \{ (git|version) = ' README.md || fail "README.md shows no dependency lines"
}

# Builds and runs `hello` as a project of its own. Its dependencies are in $work/$1.toml.
run_hello() {
  local project="$work/$1"
  mkdir -p "$project/src"
  cp examples/src/bin/hello.rs "$project/src/main.rs"
  printf '[package]\nname = "hello"\nedition = "2024"\n[workspace]\n[dependencies]\n' |
    cat - "$work/$1.toml" >"$project/Cargo.toml"
  (cd "$project" && cargo run) | tee "$project/output"
  [ "$(grep -c 'reads 42$' "$project/output")" = 3 ] || fail "hello ($1) did not read 42 on three nodes"
}

step_packaged() {
  unpack
  local package
  {
    dependencies | sed "s|git = \"[^\"]*\"|version = \"=$version\"|"
    echo '[patch.crates-io]'
    for package in "$work"/crates/*; do
      echo "$(basename "$package" "-$version") = { path = \"$package\" }"
    done
  } >"$work/packaged.toml"
  run_hello packaged
}

step_git() {
  dependencies | sed "s|/path/to/clone|$checkout|" >"$work/git.toml"
  run_hello git
}

step_raftctl() {
  local line words
  line="$(grep -o 'cargo install [^`]*' README.md)" || fail "README.md shows no cargo install line"
  read -ra words <<<"$line"
  "${words[@]}" --debug --root "$work/installed"
  "$work/installed/bin/raftctl" certs --cluster installed --node 1 --directory "$work/certs"
  [ -s "$work/certs/node-1.pem" ] || fail "the installed raftctl made no certificate"
}

# A copy of the workspace, with the newest dependencies that its manifests allow.
step_newest() {
  need_rocksdb
  mkdir "$work/newest"
  git ls-files -z --cached --others --exclude-standard | tar --null -T - -cf - | tar -xmf - -C "$work/newest"
  (
    cd "$work/newest"
    CARGO_RESOLVER_INCOMPATIBLE_RUST_VERSIONS=allow cargo update
    # Nothing is linked, so RocksDB's C++ need not be compiled.
    ROCKSDB_LIB_DIR=/nonexistent RUSTFLAGS="-D warnings" CARGO_TARGET_DIR="$CARGO_TARGET_DIR/newest" \
      cargo check --workspace --all-features --all-targets
  )
}

# Cargo builds each package by itself. A package has no profiles, so RocksDB gets the workspace's flags here,
# with which a compiler cache knows it.
step_verify() {
  need_rocksdb
  cargo package --locked "${published[@]}" --allow-dirty \
    --config profile.dev.package.librocksdb-sys.opt-level=1 --config profile.dev.package.librocksdb-sys.debug=false
}

need_toolchain
[ $# -gt 0 ] || set -- contents packaged git raftctl newest verify
for step in "$@"; do
  declare -F "step_$step" >/dev/null || fail "there is no step $step: see the top of $0"
  printf '\npackages: %s\n' "$step"
  "step_$step"
done
echo "packages: passed $*"
