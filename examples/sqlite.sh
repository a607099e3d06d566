#!/usr/bin/env bash
# Builds the example `sqlite`, and runs three nodes on this machine until Ctrl-C.
#
#   examples/sqlite.sh [DIRECTORY]    keeps the configuration files, data and logs there; default target/sqlite
#
# Node N listens on the ports ${HTTP_PORTS}N and ${RAFT_PORTS}N. PROGRAM names a build to run instead.
set -euo pipefail
root="$(cd "$(dirname "$0")/.." && pwd)"
directory="${1:-$root/target/sqlite}" http="127.0.0.1:${HTTP_PORTS:-800}" raft="127.0.0.1:${RAFT_PORTS:-700}"
if [ -z "${PROGRAM:-}" ]; then
  target="${CARGO_TARGET_DIR:-$root/target}"
  cargo build --manifest-path "$root/examples/Cargo.toml" --target-dir "$target" --features sqlite --bin sqlite
  PROGRAM="$target/debug/sqlite"
fi

mkdir -p "$directory"
nodes=()
trap 'kill "${nodes[@]}" 2>/dev/null || true; wait' INT TERM
for id in 1 2 3; do
  cat >"$directory/$id.toml" <<END
cluster = "sqlite"
id = $id
http = "$http$id"
peers.1 = { raft = "${raft}1", http = "${http}1" }
peers.2 = { raft = "${raft}2", http = "${http}2" }
peers.3 = { raft = "${raft}3", http = "${http}3" }
raft = { transport = "tcp", listen = "$raft$id", directory = "data/$id" }
END
  "$PROGRAM" serve --config "$directory/$id.toml" 2>>"$directory/$id.log" &
  nodes+=($!)
  echo "node $id has the process id $!, and logs to $directory/$id.log"
done
wait
