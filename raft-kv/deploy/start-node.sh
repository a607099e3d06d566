#!/bin/sh
# Starts one node of a cluster in a container. All nodes have the same settings; each finds itself by its name.
#
#   CLUSTER   the name of the cluster
#   NODES     the host names of the initial members, in their order: "kv-0.kv kv-1.kv kv-2.kv". Never change them. A node
#             with a later number in its name joins these: kv-3 is node 4
#   NAME      the host name of this node (default: hostname)
#   CERTS     the directory with authority.pem, node-1.pem, node-1.key, node-2.pem ... (default: /certs)
#   DATA      the directory of this node's data, which must outlive the container (default: /data)
#   LISTEN    the address to listen on (default: 0.0.0.0)
#   OPERATORS the clients that may make changes, by the names in their certificates: '"ann", "ben"'
#   TOKEN     a secret with the same permission, for browsers and other clients without a certificate
#   READ_TOKEN  a secret with read permission, for instance for Prometheus
set -eu
: "${CLUSTER:?}" "${NODES:?}"
name="${NAME:-$(hostname)}" certs="${CERTS:-/certs}" data="${DATA:-/data}" listen="${LISTEN:-0.0.0.0}"
id=0 number=0 peers= members=
for node in $NODES; do
  number=$((number + 1))
  members="$members\"$node:8001\", "
  case "$node" in "$name" | "$name".*) id=$number ;; esac
  peers="$peers
[peers.$number]
raft = \"$node:7001\"
http = \"$node:8001\"
"
done
join=
if [ "$id" = 0 ]; then
  id="${name##*[!0-9]}" host="${NAME:-$(hostname -f)}"
  [ -n "$id" ] || { echo "$name is none of the nodes ($NODES), and its name has no number" >&2; exit 2; }
  case "${NODES%% *}" in *-0 | *-0.*) id=$((id + 1)) ;; esac
  join="join = [$members]"
  peers="
[peers.$id]
raft = \"$host:7001\"
http = \"$host:8001\"
"
fi
umask 077 # The file below contains the tokens.
mkdir -p "$data"
cat >"$data/node.toml" <<END
cluster = "$CLUSTER"
id = $id
http = "$listen:8001"
https = true
$join

[access]
operators = [${OPERATORS:-}]
operate_token = "${TOKEN:-}"
read_token = "${READ_TOKEN:-}"

[raft]
listen = "$listen:7001"
directory = "$data/node"

[raft.tls]
certificate = "$certs/node-$id.pem"
key = "$certs/node-$id.key"
authorities = "$certs/authority.pem"
$peers
END
exec kv serve --config "$data/node.toml"
