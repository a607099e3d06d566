#!/usr/bin/env bash
# Runs the tests of every crate except raft-store-rocksdb and the benchmark, documentation examples included, with fixed seeds.
# Leaves the slowest tests to the gate. Installs nothing. Uses cargo-nextest if it is installed.
#
# With arguments it runs `cargo test` with them, slow tests included, and compiles incrementally: scripts/test.sh -p raft-core elections
# With RAFT_ALL_FEATURES=1, as in the gate, it adds the slowest tests, the benchmark, RocksDB, S3 and fjall, and installs what RocksDB needs.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

# Parts of the names of the slowest tests.
slowest=(
  # Long procedures with real processes.
  operating:: deploy:: matrix:: links:: wrong_majority:: tenants:: shards:: sqlite::cluster:: linearizable:: own_backends::
  contract:: released_data:: releases::
  # Clusters of many hosts.
  whole_cluster:: simulation::cluster:: simulation::large_state::
  # Thousands of repetitions, or minutes of heartbeats on a paused clock.
  node::healing:: node::schedule:: year:: oracle:: thousands_of_reconnects broken_stores::disk:: round_trips:: corrupt_state::
  simulation::autopilot:: switching::generated:: order::nodes::generated_ a_query_ends_when_its_result_is_too_large
  # Further runs of a conformance suite on the same backend.
  conformance::hosted:: small_segments::
)

# The features of a package, without those that only the gate tests. Cargo refuses features of packages that are not selected.
features_of() {
  case "$1" in
    raft-examples | raft-bench) echo "$1/redb,$1/quic,$1/grpc,$1/sqlite," ;;
    raft-kv | raft-service | raft-backends) echo "$1/redb,$1/quic,$1/grpc," ;;
    raft-admin) echo "$1/metrics,$1/http2," ;;
    raft-transport-stream) echo "$1/tcp,$1/tls," ;;
  esac
}

need_toolchain
choose_single_build
choose_test_threads

packages=()
previous=""
separator=--
for argument in "$@"; do
  case "$previous" in -p | --package) packages+=("$argument") ;; esac
  case "$argument" in
    --package=*) packages+=("${argument#*=}") ;;
    -p?*) packages+=("${argument#-p}") ;;
    --) separator="" ;;
  esac
  previous="$argument"
done
options=(--locked)
left_out="Left out: the benchmark, RocksDB, S3 and the sample store on fjall, which .ci/run tests, and the long checks of scripts/long.sh."
if [ -n "${RAFT_ALL_FEATURES:-}" ]; then
  need_rocksdb
  left_out="Left out: the long checks of scripts/long.sh."
  options+=(--all-features)
  [ "${#packages[@]}" != 0 ] || [[ " $* " == *" --workspace "* ]] || options+=(--workspace)
else
  if [ "${#packages[@]}" = 0 ]; then
    packages=(raft-examples raft-admin)
    # The default members lack raft-sqlite.
    [[ " $* " == *" --workspace "* ]] || options+=(--workspace --exclude '*rocksdb*' --exclude raft-bench)
  fi
  features=""
  for package in "${packages[@]}"; do features+="$(features_of "$package")"; done
  options+=(--features "$features")
fi

skipped=(${separator:+"$separator"} --skip ::long::)
if [ $# = 0 ] && [ -z "${RAFT_ALL_FEATURES:-}${RAFT_LONG:-}" ]; then
  for name in "${slowest[@]}"; do skipped+=(--skip "$name"); done
  left_out+=$'\nLeft out: the slowest tests. .ci/run has them too.'
fi
if [ $# = 0 ] && [ -z "${RAFT_LONG:-}" ]; then
  export RAFT_SINGLE_VARIANT=1
  left_out+=$'\nLeft out: the further variants (lone or hosted, and the stores) of each cluster test. scripts/long.sh complete has them.'
fi
if ! command -v chromedriver >/dev/null; then
  skipped+=(--skip in_a_browser::)
  left_out+=$'\nLeft out: the tests in a browser, because chromedriver is missing'
  left_out+=" (Debian: apt-get install chromium chromium-driver)."
fi
if ! command -v promtool >/dev/null; then
  skipped+=(--skip alerts::promtool_)
  left_out+=$'\nLeft out: the test of the alerts, because promtool is missing (Debian: apt-get install prometheus).'
fi
if ! command -v nginx >/dev/null || ! command -v haproxy >/dev/null; then
  skipped+=(--skip through_proxies::)
  left_out+=$'\nLeft out: the tests through proxies, because nginx or haproxy is missing (Debian: apt-get install nginx haproxy).'
elif ! command -v traefik >/dev/null || ! command -v caddy >/dev/null; then
  skipped+=(--skip traefik_and_caddy::)
  left_out+=$'\nLeft out: the tests through Traefik and Caddy, because one of them is missing (conda-forge has both).'
fi
echo "$left_out"

# beside COMMAND...: runs it in the background. `finish` prints its output.
beside() {
  "$@" >"$outputs/${#jobs[@]}" 2>&1 &
  jobs+=($!)
}

# finish COMMAND...: runs it, and waits for the others. Fails if any of them fails, and then the output ends with a failure.
finish() {
  local code=0 job
  "$@" || code=$?
  for job in "${!jobs[@]}"; do
    if wait "${jobs[job]}"; then
      [ "$code" = 0 ] || continue
    else
      code=$?
    fi
    cat "$outputs/$job"
  done
  return "$code"
}

jobs=()
outputs="$(mktemp -d)"
trap 'rm -rf "$outputs"' EXIT

if [ $# != 0 ]; then
  RAFT_EDITING=1 cargo test "${options[@]}" "$@" "${skipped[@]}"
else
  cargo test "${options[@]}" --no-run
  # The documentation examples use one core, so they run beside the other tests.
  beside cargo test "${options[@]}" --doc
  if command -v cargo-nextest >/dev/null; then
    finish cargo nextest run "${options[@]}" "${skipped[@]}"
  else
    # Cargo runs one test binary at a time, and leaves cores idle at the end of each. So three sets run side by side:
    # `programs`, the binaries named `it`, and the rest.
    RUST_TEST_THREADS=$((RUST_TEST_THREADS / 3 + 2))
    beside cargo test "${options[@]}" --no-fail-fast --test 'p*' "${skipped[@]}"
    beside cargo test "${options[@]}" --no-fail-fast --lib --bins --test '[!pi]*' "${skipped[@]}"
    finish cargo test "${options[@]}" --no-fail-fast --test 'i*' "${skipped[@]}"
  fi
fi
printf '\nThe tests passed in %s s.\n%s\n' "$SECONDS" "$left_out"
