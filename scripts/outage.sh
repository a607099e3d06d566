#!/usr/bin/env bash
# Measures how long the first write takes after the whole network was away: three nodes in a network namespace of
# their own, in which every packet between them is dropped for a while. Needs iptables and util-linux, not root.
#   scripts/outage.sh [tls|quic|grpc|tcp] [seconds...]
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/lib.sh

if [ "${1:-}" != inside ]; then
  command -v iptables >/dev/null || fail "iptables is missing: install it (Debian: apt-get install iptables)"
  cargo build --locked --release -p raft-examples --bin kv
  kv="${CARGO_TARGET_DIR:-target}/release/kv"
  exec unshare --map-root-user --net "$0" inside "$(realpath "$kv")" "$@"
fi

kv="$2" transport="${3:-tls}"
shift $(($# < 3 ? $# : 3))
ip link set lo up
directory="$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null; rm -rf "$directory"' EXIT
cd "$directory"
"$kv" certs --cluster outage --node 1,2,3 --directory certs >/dev/null

for id in 1 2 3; do
  {
    printf 'cluster = "outage"\nid = %s\nhttp = "127.0.0.1:810%s"\n' "$id" "$id"
    printf '[raft]\nstore = "wal"\ntransport = "%s"\n' "$transport"
    printf 'listen = "127.0.0.1:710%s"\ndirectory = "data/%s"\n' "$id" "$id"
    [ "$transport" = tcp ] || printf '[raft.tls]\ncertificate = "certs/node-%s.pem"\nkey = "certs/node-%s.key"\nauthorities = "certs/authority.pem"\n' "$id" "$id"
    for peer in 1 2 3; do
      printf '[peers.%s]\nraft = "127.0.0.1:710%s"\nhttp = "127.0.0.1:810%s"\n' "$peer" "$peer" "$peer"
    done
  } >"$id.toml"
  "$kv" serve --config "$id.toml" >"$id.log" 2>&1 &
done

write() {
  local began=$EPOCHREALTIME
  "$kv" put --config 1.toml --within 60s key value >/dev/null
  printf '%s ms' "$(((${EPOCHREALTIME/./} - ${began/./}) / 1000))"
}

each_way() {
  local protocol way
  for protocol in tcp udp; do
    for way in dport sport; do
      iptables "$1" INPUT -i lo -p "$protocol" "--$way" 7101:7103 -j DROP
    done
  done
}

write >/dev/null
printf '%s: a write takes %s\n' "$transport" "$(write)"
for seconds in "${@:-3 12 30}"; do
  for outage in $seconds; do
    each_way -A
    sleep "$outage"
    each_way -D
    printf '%s: after an outage of %s s the first write takes %s\n' "$transport" "$outage" "$(write)"
  done
done
