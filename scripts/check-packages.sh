#!/usr/bin/env bash
# Checks that the crates install like any other. Publishes nothing, and installs only into a temporary directory.
#
#   scripts/check-packages.sh [--as NAME URL] [STEP...]     all steps by default: contents packaged git raftctl newest verify
#
# scripts/package.sh makes the packages, with NAME and URL or with placeholders.
# The step `git` uses the last commit. The others use the files as they are.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

checkout="$PWD"
version="$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)"
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$PWD/target}/packages"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT

name=renamed-raft
repository=https://example.org/raft
if [ "${1:-}" = --as ]; then
  [ $# -ge 3 ] || fail "--as needs a name and a repository's URL"
  name="$2"
  repository="$3"
  shift 3
fi

# These two outlive the script. The test of the guide in tests/e2e builds on them, in the same target directory.
crates="$CARGO_TARGET_DIR/crates"
patch="$CARGO_TARGET_DIR/patch.toml"

# Unpacks every package into $crates. With the section in $patch, a project takes them from there instead of crates.io.
unpack() {
  [ ! -d "$work/renamed" ] || return 0
  scripts/package.sh "$name" "$repository" "$work/renamed" >/dev/null

  rm -rf "$crates"
  mkdir -p "$crates"
  local package
  for package in "$work"/renamed/target/package/*.crate; do tar -xzmf "$package" -C "$crates"; done

  # Otherwise Cargo takes a package below the checkout for a member of its workspace.
  for package in "$crates"/*; do printf '\n[workspace]\n' >>"$package/Cargo.toml"; done

  echo '[patch.crates-io]' >"$patch"
  for package in "$crates"/*; do
    echo "$(basename "$package" "-$version") = { path = \"$(cd "$package" && pwd)\" }" >>"$patch"
  done
}

# check_files PACKAGE
check_files() {
  local package="$crates/$1" file pictures bytes
  [ -s "$package/README.md" ] || fail "$1 has no README.md"
  for file in LICENSE-MIT LICENSE-APACHE; do
    cmp -s "$file" "$package/$file" || fail "$1 lacks $file, or has a different text: scripts/package.sh must copy it from the root"
  done

  pictures="$(find "$package" -type f | grep -iE '\.(png|jpe?g|gif|svg|webp)$' || true)"
  [ -z "$pictures" ] || fail "$1 contains pictures: exclude them in its manifest: $pictures"

  bytes="$(wc -c <"$work/renamed/target/package/$1.crate")"
  [ "$bytes" -le 10000000 ] || fail "$1 has $bytes bytes, and crates.io accepts 10 MB: exclude files in its manifest"
}

# check_manifest PACKAGE
check_manifest() {
  local manifest="$crates/$1/Cargo.toml" key problems
  for key in 'description = ' 'keywords = ' 'license = ' 'readme = "' 'repository = ' '\[package.metadata.docs.rs\]'; do
    grep -q "^$key" "$manifest" || fail "the manifest of $1 lacks $key"
  done

  problems="$(cargo metadata --no-deps --format-version 1 --manifest-path "$manifest" |
    jq -r --arg name "$name" --arg exact "=$version" '
      .packages[0]
      | (select(.keywords | length > 5) | "it has more than 5 keywords"),
        (.keywords[] | select(length > 20) | "the keyword \(.) has more than 20 characters"),
        (.dependencies[] | select(.req == "*") | "\(.name) has no version"),
        (.dependencies[] | select(.name == $name or (.name | startswith("raft-")))
          | select(.req != $exact) | "\(.name) is not pinned to \($exact)"),
        (select(.name == $name) | select(any(.targets[]; .kind == ["lib"] and .name == "raft_core") | not)
          | "its library is not named raft_core")')"
  [ -z "$problems" ] || fail "correct the manifest of $1: $problems"
}

# check_name PACKAGE: nothing in it leads to the project that owns the name raft-core on crates.io.
check_name() {
  local package="$crates/$1" advice
  ! grep -qx 'name = "raft-core"' "$package/Cargo.lock" ||
    fail "$1 depends on the name raft-core: use raft-core.workspace = true in its manifest"

  advice="$(grep -rnE --include '*.md' --include '*.rs' \
    'cargo (add|install) raft-core|raft-core = ("|\{ version)|(docs\.rs|crates\.io/crates)/raft[-_]core' "$package" || true)"
  [ -z "$advice" ] || fail "$1 sends its readers to a different project: point them to raft_service::raft_core: $advice"
}

step_contents() {
  need_package jq jq
  unpack
  [ -d "$crates/$name-$version" ] || fail "no package has the name $name"

  local folder package
  for folder in "$crates"/*; do
    package="$(basename "$folder")"
    check_files "$package"
    check_manifest "$package"
    check_name "$package"
  done

  # Cargo only warns of a program that a manifest excludes, and `verify` would not build it.
  diff <(ls examples/src/bin) <(ls "$crates/raft-examples-$version/src/bin") || fail "raft-examples lacks a program"
}

# The README's first block of dependencies.
dependencies() {
  awk '/^\[dependencies\]/ { found = 1 } found && /^```/ { exit } found' README.md | grep . ||
    fail "README.md shows no dependency lines"
}

# Builds and runs `hello` as a project of its own. Its dependencies are in $work/$1.toml.
run_hello() {
  local project="$work/$1"
  mkdir -p "$project/src"
  cp examples/src/bin/hello.rs "$project/src/main.rs"
  printf '[package]\nname = "hello"\nedition = "2024"\n[workspace]\n' | cat - "$work/$1.toml" >"$project/Cargo.toml"
  # The guide's project has the same settings for its dependencies.
  (cd "$project" && CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0 cargo run) | tee "$project/output"
  [ "$(grep -c 'reads 42$' "$project/output")" = 3 ] || fail "hello ($1) did not read 42 on three nodes"
}

step_packaged() {
  unpack
  dependencies |
    sed -e "s|git = \"[^\"]*\"|version = \"=$version\"|" -e "s|^raft-core = { |&package = \"$name\", |" |
    cat - "$patch" >"$work/packaged.toml"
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
  unpack
  cargo package --locked --manifest-path "$work/renamed/Cargo.toml" --workspace --exclude 'raft-test-*' --exclude raft-bench --exclude job-queue --exclude tally \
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
