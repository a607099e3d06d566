#!/usr/bin/env bash
# Fuzzes the parsers, one target after another. Part of the long tier.
#
#   scripts/fuzz.sh [seconds] [target...]     default: 600 seconds for each target in tests/fuzz/fuzz_targets
#
# The build and the growing corpus stay outside the clone. Only an input that finds a fault is written
# into it, to tests/fuzz/inputs/TARGET, where the ordinary tests replay it.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

cargo_fuzz_version=0.13.2

seconds=600
if [[ "${1:-}" =~ ^[0-9]+$ ]]; then
  seconds=$((10#$1))
  shift
fi
[ "$seconds" -gt 0 ] || fail "the time for each target must be at least one second"

known=(tests/fuzz/fuzz_targets/*.rs)
known=("${known[@]##*/}")
known=("${known[@]%.rs}")
[ $# -gt 0 ] || set -- "${known[@]}"
for target in "$@"; do
  [ -f "tests/fuzz/fuzz_targets/$target.rs" ] || fail "there is no fuzz target '$target': name one of ${known[*]}"
done

need_toolchain
need_package c++ g++ # libFuzzer is written in C++.
export PATH="$tools_directory/bin:$PATH"
if [ "$(cargo fuzz --version 2>/dev/null)" != "cargo-fuzz $cargo_fuzz_version" ]; then
  echo "installing cargo-fuzz $cargo_fuzz_version into $tools_directory"
  cargo install cargo-fuzz --version "$cargo_fuzz_version" --locked --debug --root "$tools_directory" ||
    fail "cargo-fuzz cannot be installed: see the error above"
fi
# cargo-fuzz has no --locked, and would change the lock file.
cargo fetch --quiet --locked --manifest-path tests/fuzz/Cargo.toml ||
  fail "tests/fuzz/Cargo.lock is out of date: run 'cargo fetch --manifest-path tests/fuzz/Cargo.toml' and commit it"

# Some targets create and sync files for every input.
memory="${TMPDIR:-/dev/shm}"
[ -w "$memory" ] || memory=/tmp
scratch="$(mktemp -d "$memory/raft-fuzz.XXXXXX")"
trap 'rm -rf "$scratch"' EXIT

build_directory="${CARGO_TARGET_DIR:-$cache_directory}/fuzz"
host="$(rustc -vV | sed -n 's/^host: //p')"
TIMEFORMAT='%R seconds, CPU: %U in the program and %S in the system'
failed=()
for target in "$@"; do
  # The project forbids unsafe code, so it needs no sanitizer, and therefore no nightly toolchain.
  cargo fuzz build --fuzz-dir tests/fuzz --sanitizer none --debug-assertions --codegen-units 64 --no-cfg-fuzzing \
    --target "$host" --target-dir "$build_directory" "$target"
  program="$build_directory/$host/release/$target"
  corpus="$build_directory/corpus/$target"
  log="$build_directory/$target.log"
  mkdir -p "$corpus"
  echo "fuzzing $target for $seconds seconds; the log is $log"
  # `cargo fuzz run` would create directories in the clone.
  if time RUST_BACKTRACE=0 TMPDIR="$scratch" "$program" -max_total_time="$seconds" -timeout=30 -max_len=4096 \
    -artifact_prefix="tests/fuzz/inputs/$target/" "-report_slow_units=$((seconds + 30))" \
    "$corpus" "tests/fuzz/inputs/$target" >"$log" 2>&1; then
    grep -a -e '^INFO: Loaded 1 modules' -e '^#[0-9]*.DONE' "$log"
    continue
  fi
  failed+=("$target")
  grep -av -e "^#" -e NEW_FUNC "$log" | tail -n 20 | cut -c 1-1000
  input="$(sed -n 's/.*Test unit written to //p' "$log")"
  case "$target" in wal | host_wal) crate=raft-test-backends ;; backup) crate=raft-admin ;; *) crate=raft-core ;; esac
  echo "replay the input alone:  RUST_BACKTRACE=1 $program -timeout=30 $input"
  echo "or with the others:      cargo test -p $crate fuzzing"
  echo "Fix the fault, name the input for what it shows, and commit both."
done
[ ${#failed[@]} -eq 0 ] || fail "fuzzing found a fault in: ${failed[*]}"
