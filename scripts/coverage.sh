#!/usr/bin/env bash
# Measures which lines of the protocol and of the event loop the simulator executes, and fails below the required shares.
# usage: scripts/coverage.sh [HOURS]     simulated cluster-hours from seed 0, of lone nodes and of hosts, by default 20 each
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

hours="${1:-20}"

# Prints the path of an LLVM tool. The format of a profile changes with LLVM, so the version must be that of rustc.
llvm_tool() {
  command -v "$(rustc --print target-libdir)/../bin/$1" || command -v "$1-$llvm_version"
}

need_toolchain
llvm_version="$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')"
llvm_tool llvm-cov >/dev/null || rustup component add llvm-tools || apt_install "llvm-$llvm_version" || true
advice="run 'rustup component add llvm-tools', or install LLVM $llvm_version"
cov="$(llvm_tool llvm-cov)" || fail "llvm-cov is missing: $advice"
profdata="$(llvm_tool llvm-profdata)" || fail "llvm-profdata is missing: $advice"

# Different compiler flags would invalidate everything in a shared target directory.
target="${CARGO_TARGET_DIR:-target}/coverage"
mkdir -p "$target"
target="$(cd "$target" && pwd)"
program="$target/release/simulate"

# Build scripts are instrumented too, and would leave their profiles among the sources.
say "building the instrumented simulator"
LLVM_PROFILE_FILE="$target/build.profraw" RUSTFLAGS="-C instrument-coverage" \
  cargo build --locked --release -p raft-sim --bin simulate --target-dir "$target"

simulate=("$program" run --hours "$hours" --seed 0)
# Threads share the counters, so that two of them are several times slower than one.
if command -v taskset >/dev/null; then
  simulate=(taskset -c "$(taskset -cp $$ | sed 's/.*[ ,-]//')" "${simulate[@]}")
fi

# usage: profile NAME [OPTION...]
profile() {
  say "simulating $hours cluster-hours of $1"
  LLVM_PROFILE_FILE="$target/$1.profraw" "${simulate[@]}" "${@:2}" >"$target/$1.txt" ||
    fail "the simulation has failed: see $target/$1.txt"
}

# Only a host delegates liveness, and with it lets a group become idle.
profile nodes --lone
profile hosts --hosts
"$profdata" merge --sparse "$target/nodes.profraw" "$target/hosts.profraw" --output "$target/run.profdata"

# usage: require FOLDER PERCENT
require() {
  local measured=("$program" --instr-profile "$target/run.profdata" --sources "$1")
  local output="$target/${1##*/}"
  "$cov" show "${measured[@]}" >"$output-lines.txt"
  "$cov" report --show-region-summary=false --show-branch-summary=false "${measured[@]}" | tee "$output-report.txt"

  local lines missed
  read -r lines missed < <(awk '$1 == "TOTAL" { print $5, $6 }' "$output-report.txt") || fail "the report has no total"
  say "$((lines - missed)) of $lines lines were executed; $output-lines.txt has the count of each"
  (((lines - missed) * 100 > lines * $2)) ||
    fail "the simulator must execute more than $2 % of $1: add the missing situations, or delete dead code"
}

require raft-core/src/consensus 95
require raft-core/src/host/groups 95
