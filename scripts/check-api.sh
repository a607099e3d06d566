#!/usr/bin/env bash
# Fails if a library crate no longer has the public API or the features of the latest release in scripts/released.
# That release was checked against its predecessors. With --all, the working tree is compared with each of them too.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

# It must read the JSON of the toolchain's rustdoc, whose format changes with most versions of Rust.
tool_version=0.51.0
tool="$tools_directory/bin/cargo-semver-checks"

need_semver_checks() {
  [ "$("$tool" semver-checks --version 2>/dev/null)" = "cargo-semver-checks $tool_version" ] && return
  echo "installing cargo-semver-checks $tool_version into $tools_directory, once: some minutes"
  # Full optimisation takes far longer than it ever saves.
  CARGO_TARGET_DIR="$scratch/tool" CARGO_PROFILE_RELEASE_OPT_LEVEL=0 CARGO_PROFILE_RELEASE_LTO=off \
    CARGO_PROFILE_RELEASE_CODEGEN_UNITS=16 \
    cargo install --locked --force --root "$tools_directory" "cargo-semver-checks@$tool_version" ||
    fail "cannot install cargo-semver-checks $tool_version, which needs Rust 1.93 or later"
}

# One line for each feature that these options turn on: the crate, the feature and the word $1.
features() {
  cargo tree --locked --workspace --depth 0 --edges normal --prefix none --format '{p} {f}' "${@:2}" |
    awk -v kind="$1" '$NF !~ /\)$/ { count = split($NF, names, ","); for (i = 1; i <= count; i++) print $1, names[i], kind }'
}

# Describes the workspace of the current directory in the new directory $1: a JSON file for each library, and the features.
# With `api_check`, items that the documentation hides are compared like any other.
describe() {
  mkdir "$1"
  local flags="-Z unstable-options --output-format json --document-private-items --document-hidden-items"
  rm -f "$CARGO_TARGET_DIR"/doc/*.json
  RUSTDOC="$scratch/rustdoc" \
    RUSTDOCFLAGS="$flags --cap-lints allow --cfg api_check" \
    cargo doc --quiet --locked --workspace --all-features --lib --no-deps
  mv "$CARGO_TARGET_DIR"/doc/*.json "$1"
  { features exists --all-features && features is-default; } | LC_ALL=C sort -u >"$1/features"
}

describe_release() {
  git cat-file -e "$commit^{commit}" 2>/dev/null ||
    fail "commit $commit of scripts/released is not in this clone: run 'git fetch --unshallow'"
  echo "describing the API of $commit, once"
  rm -rf "$scratch/sources"
  mkdir "$scratch/sources"
  git archive "$commit" | tar -x -C "$scratch/sources"
  (
    cd "$scratch/sources"
    # Under the same version, Cargo would take the released crates for those of the working tree.
    version="$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)"
    renamed="s/version = \"=\{0,1\}$version\"/version = \"0.0.0-r$commit\"/"
    sed -i.old -e "/^version = /$renamed" -e "/path = /$renamed" Cargo.toml
    cargo update --quiet --workspace
    describe "$scratch/released"
  )
  mkdir -p "$(dirname "$released")"
  # Renamed within one directory, so that an interrupted run leaves no half of it.
  mv "$scratch/released" "$released.$$"
  mv "$released.$$" "$released"
}

# Release ffeac9a has the key-value store, its runtime and the benchmark in raft-examples, which re-exports them from their
# own crates. The tool does not follow re-exports, so each part is compared with the crate that defines it.
# tests/e2e/released/paths.rs tests the re-exports, and `cli::LogFormat`, which has moved alone.
split_examples() {
  local whole="$released/raft_examples.json" crate
  # shellcheck disable=SC2016 # The variables are those of jq.
  local select='{own: "raft_examples", bench: "raft_bench", config: "raft_service", session: "raft_service"} as $homes
    | .index as $all
    | .index[.root | tostring] |= (.name = $crate
      | .inner.module.items |= map(select(($homes[$all[tostring].name // ""] // "raft_kv") == $crate)))
    | (.index[] | select(.name == "cli").inner.module.items // empty)
      |= map(select($all[tostring].inner.use.name != "LogFormat"))'
  for crate in raft_examples raft_kv raft_service; do
    jq -c --arg crate "$crate" "$select" "$whole" >"$1/$crate.json"
  done
  jq -c '.index as $all | .root = ($all[.root | tostring].inner.module.items[] | select($all[tostring].name == "bench"))
    | .index[.root | tostring] |= (.name = "raft_bench" | .inner.module.is_crate = true)' "$whole" >"$1/raft_bench.json"
}

# Releases up to 0.1.3 define in raft-admin what it now re-exports from raft-cluster. Each item is compared at its new path:
#
#   raft_admin::{autopilot, health}       raft_cluster::{autopilot, health}
#   raft_admin::cluster                   the root of raft_cluster
#   the reports in raft_admin::server     raft_cluster::api or raft_cluster::health, whichever exports the name today
#
# An item of `server` that neither exports is still required of raft-admin. raft-admin/tests/it/reexports.rs tests the old paths.
split_admin() {
  # shellcheck disable=SC2016 # The variables are those of jq.
  local definitions='
    def items($parent): .index[$parent | tostring].inner.module.items;
    def name($id): .index[$id | tostring] | select(.visibility == "public") | .inner.use.name // .name;
    def named($parent; $names): [items($parent)[] as $id | select(name($id) | IN($names[])) | $id];
    def top($name): named(.root; [$name])[];
    def exported_today($name): $current[0] | [name(items(top($name))[])];
    top("server") as $server
    | named($server; exported_today("api")) as $to_api
    | named($server; exported_today("health")) as $to_health'
  local split=(jq -c --slurpfile current "$scratch/current/raft_cluster.json")

  # shellcheck disable=SC2016
  "${split[@]}" "$definitions"'
    | items($server) -= $to_api + $to_health
    | reduce top("autopilot", "cluster", "health") as $moved (.; items($moved) = [])
  ' "$released/raft_admin.json" >"$1/raft_admin.json"

  # shellcheck disable=SC2016
  "${split[@]}" "$definitions"'
    | .root as $root
    | top("health") as $health
    | items($root) = [top("autopilot"), $health, $server, items(top("cluster"))[]]
    | items($health) += $to_health
    | items($server) = $to_api
    | .index[$server | tostring].name = "api"
    | .index[$root | tostring].name = "raft_cluster"
  ' "$released/raft_admin.json" >"$1/raft_cluster.json"
}

# Releases up to 0.1.7 define in raft-admin what it now re-exports from raft-http. Each item is compared at its new path:
#
#   raft_admin::http                      the root of raft_http
#   raft_admin::signals                   raft_http::signals
#   access control in raft_admin::server  raft_http::access, if that exports the name today
#
# raft-admin/tests/it/reexports.rs tests the old paths.
split_http() {
  # shellcheck disable=SC2016 # The variables are those of jq.
  local definitions='
    def items($parent): .index[$parent | tostring].inner.module.items;
    def name($id): .index[$id | tostring] | select(.visibility == "public") | .inner.use.name // .name;
    def named($parent; $names): [items($parent)[] as $id | select(name($id) | IN($names[])) | $id];
    def top($name): named(.root; [$name])[];
    top("server") as $server
    | named($server; $current[0] | [name(items(top("access"))[])]) as $to_access'
  local split=(jq -c --slurpfile current "$scratch/current/raft_http.json")
  mv "$1/raft_admin.json" "$scratch/whole.json"

  # shellcheck disable=SC2016
  "${split[@]}" "$definitions"'
    | items($server) -= $to_access
    | reduce top("http", "signals") as $moved (.; items($moved) = [])
  ' "$scratch/whole.json" >"$1/raft_admin.json"

  # shellcheck disable=SC2016
  "${split[@]}" "$definitions"'
    | .root as $root
    | items($root) = [top("signals"), $server, items(top("http"))[]]
    | items($server) = $to_access
    | .index[$server | tostring].name = "access"
    | .index[$root | tostring].name = "raft_http"
  ' "$scratch/whole.json" >"$1/raft_http.json"
}

# Compares the working tree with the release $commit.
compare_with_release() {
  released="$cache_directory/api/$commit-$(rustc -vV | cksum | cut -d ' ' -f 1)"
  [ -d "$released" ] || describe_release
  rm -rf "$scratch/baselines"
  cp -R "$released" "$scratch/baselines"
  [ -e "$released/raft_kv.json" ] || split_examples "$scratch/baselines"
  [ -e "$released/raft_cluster.json" ] || split_admin "$scratch/baselines"
  [ -e "$released/raft_http.json" ] || split_http "$scratch/baselines"

  broken=()
  for baseline in "$scratch/baselines"/*.json; do
    file="$(basename "$baseline")"
    # As a minor release, any breaking change fails, whatever the version numbers are.
    if "$tool" semver-checks --release-type minor --baseline-rustdoc "$baseline" \
      --current-rustdoc "$scratch/current/$file" >"$scratch/said" 2>&1; then
      echo "${file%.json}: compatible with ${commit:0:7}"
    else
      cat "$scratch/said"
      broken+=("${file%.json}")
    fi
  done
  while read -r crate feature kind; do
    echo "$crate: the feature $feature has changed; in the release it ${kind/-/ }"
    broken+=("$crate/$feature")
  done < <(LC_ALL=C comm -23 "$released/features" "$scratch/current/features")

  [ "${#broken[@]}" = 0 ] ||
    fail "not compatible with the release $commit: ${broken[*]}. Keep the old item and deprecate it"
}

case "$*" in
  "") releases="$(tail -n 1 scripts/released)" ;;
  --all) releases="$(cat scripts/released)" ;;
  *) fail "usage: scripts/check-api.sh [--all]" ;;
esac

need_toolchain
need_rocksdb
need_package jq jq
CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-target}"
mkdir -p "$CARGO_TARGET_DIR"
CARGO_TARGET_DIR="$(cd "$CARGO_TARGET_DIR" && pwd)"
export CARGO_TARGET_DIR
scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT
need_semver_checks

# Only rustdoc may see this variable. Build scripts watch it, and all dependencies would be compiled again.
printf '#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec "%s" "$@"\n' "$(rustc --print sysroot)/bin/rustdoc" >"$scratch/rustdoc"
chmod +x "$scratch/rustdoc"

describe "$scratch/current"
for commit in $releases; do
  compare_with_release
done
