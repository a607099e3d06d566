#!/usr/bin/env bash
# Runs a command on a private loopback network that has the packet size of Ethernet, and loses packets at random.
#
#   scripts/lossy.sh PERCENT COMMAND...     as in: 1 target/release/bench writes --only tcp,tls,quic
#
# With 0 it only limits the size of packets. It needs Linux, `ip`, for any loss `iptables`, and the permission to create a user
# namespace. The machine's own network is not changed.
set -euo pipefail

if [[ $# -lt 2 || ! "$1" =~ ^[0-9]{1,2}(\.[0-9]+)?$ ]]; then
  echo "usage: scripts/lossy.sh PERCENT COMMAND...   (PERCENT is below 100)" >&2
  exit 2
fi

in_namespace() {
  local probability
  probability="$(LC_ALL=C awk -v percent="$1" 'BEGIN { printf "%f", percent / 100 }')"
  shift

  ip link set lo up mtu 1500
  if [ "$probability" != 0.000000 ]; then
    # Without segmentation offload, the filter drops single packets and not whole bursts.
    ip link set lo gso_max_segs 1
    iptables -A INPUT -m statistic --mode random --probability "$probability" -j DROP
  fi
  echo "TCP's congestion control is $(cat /proc/sys/net/ipv4/tcp_congestion_control)" >&2
  exec "$@"
}

export PATH="$PATH:/usr/sbin"
exec unshare --map-root-user --net bash -euc "$(declare -f in_namespace); in_namespace \"\$@\"" lossy "$@"
