#!/usr/bin/env bash
# Measures which lines of the protocol and of the event loop the simulations execute, and fails below the required shares.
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

# usage: instrumented CARGO_COMMAND [OPTION...]
instrumented() {
  # Build scripts are instrumented too, and would leave their profiles among the sources.
  LLVM_PROFILE_FILE="$target/build.profraw" RUSTFLAGS="-C instrument-coverage" cargo "$@" --locked --target-dir "$target"
}

say "building the instrumented simulator"
instrumented build --release -p raft-sim --bin simulate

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

# Only the simulation of the directory runs the layer above the host. It is short, so it is not optimised.
say "building the simulation of the directory"
tests="$(instrumented test -p raft-cluster --lib --no-run --profile dev --message-format json-render-diagnostics |
  sed -n 's/.*"executable":"\([^"]*\)".*/\1/p')"
LLVM_PROFILE_FILE="$target/directory.profraw" "$tests" simulation::cluster:: --test-threads 1

"$profdata" merge --sparse "$target"/{nodes,hosts,directory}.profraw --output "$target/run.profdata"

# usage: require FOLDER PERCENT [FURTHER_PROGRAM]
require() {
  local measured=("$program" ${3:+--object "$3"} --instr-profile "$target/run.profdata" --sources "$1")
  local listing="$target/${1##*/}-lines.txt"
  "$cov" show --show-instantiations=false "${measured[@]}" >"$listing"

  # `llvm-cov report` would count only the best instance of a generic function, and each program has its own.
  local lines executed
  read -r lines executed < <("$cov" export --format lcov "${measured[@]}" |
    awk -F '[:,]' '$1 == "DA" { lines += 1; executed += $3 > 0 } END { print lines + 0, executed + 0 }')
  say "$executed of $lines lines of $1 were executed; $listing has the count of each"
  ((executed * 100 > lines * $2)) ||
    fail "the simulations must execute more than $2 % of $1: add the missing situations, or delete dead code"
}

require raft-core/src/consensus 95
require raft-core/src/host/groups 95 "$tests"
