#!/usr/bin/env bash
# Builds this tree and the last release, and runs a benchmark of both in turn.
#
#   scripts/compare-release.sh [--runs N] BENCHMARK [OPTION...]     as in: writes --only wal
#
# RELEASE names a different commit. With RELEASED_PROGRAMS=DIRECTORY the release is not built: its optimised programs are
# in a folder there that has its short commit hash as its name.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

[ $# -gt 0 ] || fail "name a benchmark, as in: $0 writes --only wal"
need_toolchain
release="${RELEASE:-$(cat scripts/released)}"
commit="$(git rev-parse --verify --quiet "$release^{commit}")" || fail "the commit $release is not in this clone: fetch it"
target="${CARGO_TARGET_DIR:-$PWD/target}"
arguments=" $* "

# build SOURCES TARGET_DIRECTORY
build() {
  local programs=(--bin bench)
  # Up to 0.1.8 this program belongs to the examples.
  [ -e "$1/examples/src/bin/bench.rs" ] || programs+=(-p raft-bench)
  if [[ "$arguments" == *" service "* ]]; then
    programs+=(--bin kv --bin counter)
    if grep -q '^sqlite =' "$1/examples/Cargo.toml"; then programs+=(--bin sqlite --features sqlite); fi
  fi
  cargo build --locked --release --manifest-path "$1/Cargo.toml" --target-dir "$2" -p raft-examples "${programs[@]}"
}

if [ -n "${RELEASED_PROGRAMS:-}" ]; then
  other="$RELEASED_PROGRAMS/${commit:0:7}"
else
  sources="$target/releases/${commit:0:7}"
  mkdir -p "$sources"
  # The files get the time of the commit, so a second run compiles nothing.
  git archive "$commit" | tar -x -C "$sources"
  build "$sources" "$sources/target"
  other="$sources/target/release"
fi
build . "$target"
exec "$target/release/bench" compare --with "$other" "$@"
