#!/usr/bin/env bash
# The checks that take long, or whose result may change from day to day. A failed step does not stop the others.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

steps=(advisories peers features plain packages image diagnostics platforms rocksdb versions edits years rolling cluster s3 postgres grpcio complete loom seeds mutations mutants coverage simulation directory fuzz)

usage() {
  cat <<'END'
usage: scripts/long.sh [STEP...]     without a step, all of them; that takes hours

  advisories   known vulnerabilities and withdrawn versions of dependencies
  peers        the benchmark of other Raft libraries compiles
  features     builds with only some features have no warnings; for a change of a manifest or of a cfg(feature)
  plain        the README's test command as a user runs it, without the slowest tests, RocksDB, S3 and fjall
  packages     the crates can be packaged for crates.io, and the guide's service runs from the packages and from a clone
  image        the Dockerfile's build command works on the files that Docker gets
  diagnostics  the compiler's errors name the traits of the manual
  platforms    the minimum Rust version, macOS and Windows
  rocksdb      the store's tests with RocksDB compiled from source, as in a user's default build
  versions     the lone nodes and the hosts of the previous release are upgraded one at a time
  edits        each edit of a service in the manual goes through an upgrade, a rollback and a wiped disk
  years        2,000 generated years of edits and 2,000 of migrations, with the seeds of today
  rolling      every disk is replaced in turn under load, of lone nodes and of hosts with 500 groups
  cluster      300 tenants under load: 3, 9 and 6 hosts; a zone, the directory and all machines are lost
  s3           scheduled backups to a real S3 server (SeaweedFS) on loopback
  postgres     state machines on PostgreSQL, on loopback: existing rows, a new disk, a server that crashes alone
  grpcio       Python's gRPC client calls a tonic service on the only port of a node
  complete     every test with all features and without sampling: every disk fault, every flipped byte
  loom         the interleavings of the sequence lock behind published reads
  seeds        random scenarios, property tests and kills, with the seeds of today
  mutations    the tests find every mutation
  mutants      the tests catch a seeded sample of the mutants that cargo-mutants generates
  coverage     the simulations execute more than 95 % of the lines of the protocol and of the event loop
  simulation   1,000 simulated hours of one group and 1,000 of hosts, with the seeds of today
  directory    300 simulated hours of clusters that place their groups, with the seeds of today
  fuzz         ten minutes for each parser
END
}

# The tests of all steps share this build.
everything=(--locked --workspace --all-features)

step_advisories() {
  need_deny
  cargo deny --locked check advisories
}

# This program shares files with the benchmark, and is outside the workspace.
step_peers() {
  cargo clippy --locked --manifest-path benches/peers/Cargo.toml --target-dir "$CARGO_TARGET_DIR/peers" -- -D warnings
}

# The gate checks the examples without any feature.
step_features() {
  local chosen package
  for chosen in redb,tcp wal,sqlite quic grpc; do
    cargo clippy --locked -p raft-examples --no-default-features --features "$chosen" -- -D warnings
  done
  for package in raft-transport-tcp raft-backends raft-cluster raft-sim; do
    cargo clippy --locked -p "$package" --no-default-features -- -D warnings
  done
}

step_plain() {
  scripts/test.sh
}

step_packages() {
  scripts/check-packages.sh
  RAFT_PACKAGES="$(cd "$CARGO_TARGET_DIR/packages" && pwd)" \
    run_tests --run-ignored all -E 'test(/^getting_started::the_guide_builds_and_runs_a_service_/)'
  run_tests --run-ignored all -E 'test(the_readme_builds_a_service_and_tests_its_store_outside_the_checkout)'
  run_tests --run-ignored all -E 'test(the_page_builds_and_runs_from_a_git_url)'
}

step_image() {
  scripts/check-image.sh --build
}

step_diagnostics() {
  scripts/check-diagnostics.sh
}

step_platforms() {
  scripts/check-platforms.sh
}

# Runs tests with nextest, which fails if its filter selects none.
run_tests() {
  need_rocksdb
  need_nextest
  cargo nextest run --profile long "${everything[@]}" "$@"
}

# Its own target directory keeps the compiled C++, which a build with a prebuilt RocksDB would replace.
step_rocksdb() {
  export ROCKSDB_COMPILE=1
  export CARGO_TARGET_DIR="$CARGO_TARGET_DIR/rocksdb"
  need_rocksdb
  cargo test --locked --all-features -p raft-store-rocksdb -p raft-test-backends --lib --test rocksdb
}

step_versions() {
  run_tests --run-ignored all --no-capture -E 'test(/^two_builds::/)'
}

step_edits() {
  RAFT_LONG=1 run_tests --run-ignored all --test-threads 1 -E 'binary_id(raft-service::it) & test(/^edits::/)'
}

step_years() {
  local day=$(($(date +%s) / 86400))
  local first=$((day * 1000000000))
  YEAR_SEEDS="$first..$((first + 2000))" run_tests -E 'test(/(^|::)year::/)'
}

step_rolling() {
  run_tests --run-ignored all -E 'test(/^rolling::/)'
}

step_cluster() {
  RAFT_LONG=1 run_tests --run-ignored all -E 'test(/^tenants::disasters::/)'
}

step_s3() {
  need_rocksdb
  need_nextest
  scripts/with-s3.sh cargo nextest run --profile long "${everything[@]}" --run-ignored all \
    -E 'test(/^scheduled_backups::s3_server::/)'
}

step_postgres() {
  local installed='/usr/lib/postgresql/*/bin/initdb'
  if [ -z "${POSTGRES_BIN:-}" ]; then
    compgen -G "$installed" >/dev/null || apt_install postgresql ||
      fail "PostgreSQL is missing: set POSTGRES_BIN to the folder of initdb (Debian: apt-get install postgresql)"
    POSTGRES_BIN="$(dirname "$(compgen -G "$installed" | sort -V | tail -n 1)")"
  fi
  export POSTGRES_BIN
  run_tests --run-ignored all -E 'test(/^outside_database::postgres::/)'
}

step_grpcio() {
  export PYTHON="${PYTHON:-/usr/bin/python3}"
  "$PYTHON" -c 'import grpc' 2>/dev/null || apt_install python3-grpcio ||
    fail "grpcio is missing: set PYTHON to an interpreter that has it (Debian: apt-get install python3-grpcio)"
  run_tests --run-ignored all -E 'test(/grpc_calls::grpcio_/)'
}

step_complete() {
  need_browser
  need_promtool
  need_proxies
  RAFT_LONG=1 run_tests
  RAFT_LONG=1 run_tests --run-ignored only -E 'package(raft-bench) | package(raft-examples) & test(/^demo::/)'
}

step_loom() {
  cargo fmt --check --manifest-path raft-core/tests/loom/Cargo.toml
  cargo test --locked --manifest-path raft-core/tests/loom/Cargo.toml --target-dir "$CARGO_TARGET_DIR/loom"
}

# Each day has a thousand million seeds of its own.
step_seeds() {
  local day=$(($(date +%s) / 86400))
  local first=$((day * 1000000000))
  local seeds=("SCENARIO_SEEDS=$first..$((first + 100000))" "PROPTEST_RNG_SEED=$first" "RAFT_SEED=$first")
  echo "to repeat a failure, set: RAFT_LONG=1 ${seeds[*]}"
  export RAFT_LONG=1 "${seeds[@]}"
  run_tests -E 'package(raft-core) | test(/^scenario::random::/) | test(/^kill_and_restart::/)'
}

step_mutations() {
  run_tests --run-ignored all --no-capture -E 'test(every_fault_is_found)'
}

step_mutants() {
  need_tool cargo-mutants 27.1.0 cargo-mutants cargo_install cargo-mutants 27.1.0
  # A mutant may allocate in an endless loop. The unit is KiB.
  ulimit -d $((8 << 20))
  cargo test --locked -p raft-sim --test it every_sampled_mutant -- --ignored --nocapture
}

step_coverage() {
  scripts/coverage.sh
}

step_simulation() {
  cargo run --locked --release -p raft-sim -- run --lone --hours 1000
  cargo run --locked --release -p raft-sim -- run --hosts --hours 1000
}

step_directory() {
  local day=$(($(date +%s) / 86400))
  CLUSTER_HOURS=300 RAFT_SEED=$((day * 1000000000)) \
    cargo test --locked --release -p raft-cluster --lib a_cluster_keeps_its_promises_under_faults -- --nocapture
}

step_fuzz() {
  scripts/fuzz.sh
}

choose_steps "$@"

exec </dev/null
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/raft-target}"
need_toolchain
choose_test_threads

results=()
failed=""
for step in "${steps[@]}"; do
  say "step $((${#results[@]} + 1)) of ${#steps[@]}: $step"
  began=$SECONDS
  # In a condition the shell would ignore `set -e`, and a step would go on after its first failure.
  set +e
  (
    set -e
    "step_$step"
  )
  code=$?
  set -e
  result=passed
  [ "$code" = 0 ] || { result=FAILED && failed+=" $step"; }
  results+=("$result  $step ($((SECONDS - began)) s)")
done

printf '\nSummary\n'
printf '  %s\n' "${results[@]}"
[ -z "$failed" ] || fail "repeat with: scripts/long.sh$failed"
printf 'ALL STEPS PASSED in %s s\n' "$SECONDS"
