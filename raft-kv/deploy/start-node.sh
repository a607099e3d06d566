#!/bin/sh
# Starts one node of a cluster in a container. All nodes have the same settings; each finds itself by its name.
#
#   PROGRAM      the program to run (default: kv). Its file, or the first word of its --version, has the name of its service
#   CLUSTER      the name of the cluster
#   NODES        the host names of the initial members, in their order: "kv-0.kv kv-1.kv kv-2.kv". Never change them. A node
#                with a later number in its name joins these: kv-3 is node 4
#   NAME         the host name of this node (default: hostname)
#   ZONE         the zone of this host, only for a program with many groups
#   CERTS        the directory with authority.pem, node-1.pem, node-1.key, node-2.pem ..., or with only the file `secret`
#                (default: /certs)
#   DATA         the directory of this node's data, which must outlive the container (default: /data)
#   LISTEN       the address to listen on (default: 0.0.0.0)
#   OPERATORS    the clients that may change the cluster, by the names in their certificates: "ann, ben"
#   TOKEN        a secret with the same permission, for browsers and other clients without a certificate
#   WRITE_TOKEN  a secret with write permission, for the application
#   READ_TOKEN   a secret with read permission, for instance for Prometheus
#
# Variables such as KV__RAFT__TUNING__ELECTION_TIMEOUT set any other key. They begin with the name of the service.
#
# A node without a certificate uses the cluster's secret, from that file or from KV__RAFT__TLS__SECRET. Clients then use plain HTTP.
# To move to certificates, add authority.pem, then those of the nodes, and then remove the secret, each with a rolling restart.
set -euf
: "${CLUSTER:?}" "${NODES:?}"

# Prints a text as a TOML string. The node rejects a line break within it.
quote() { printf '"%s"' "$(printf '%s\n' "$1" | sed 's/[\\"]/\\&/g')"; }

# Sets the key $1 of [access], unless the token $2 is empty. Tokens stay out of the file, and so out of the volume.
export_token() {
  [ -n "$2" ] || return 0
  # The variable begins with the name of the service. Service::run prints that before the version.
  version="$("$program" --version 2>/dev/null)" ||
    printf 'warning: %s has no --version, so %s works only if its service has the same name\n' "$program" "$1" >&2
  for service in "${program##*/}" "${version%% *}"; do
    prefix="$(printf '%s' "$service" | tr -c '[:alnum:]' _ | tr '[:lower:]' '[:upper:]')"
    case "$prefix" in [[:upper:]]*) export "${prefix}__ACCESS__$1=$2" ;; esac
  done
}

program="${PROGRAM:-kv}"
name="${NAME:-$(hostname)}" certs="${CERTS:-/certs}" data="${DATA:-/data}" listen="${LISTEN:-0.0.0.0}"
id=0 number=0 peers='' members='' operators=''
for node in $NODES; do
  number=$((number + 1))
  members="$members$(quote "$node:8001"), "
  case "$node" in "$name" | "$name".*) id=$number ;; esac
  peers="$peers
[peers.$number]
raft = $(quote "$node:7001")
http = $(quote "$node:8001")
"
done
join=
if [ "$id" = 0 ]; then
  id="${name##*[!0-9]}" host="${NAME:-$(hostname -f)}"
  [ -n "$id" ] || { printf '%s is none of the nodes (%s), and its name has no number\n' "$name" "$NODES" >&2; exit 2; }
  case "${NODES%% *}" in *-0 | *-0.*) id=$((id + 1)) ;; esac
  join="join = [$members]"
  peers="
[peers.$id]
raft = $(quote "$host:7001")
http = $(quote "$host:8001")
"
fi
for operator in $(printf '%s' "${OPERATORS:-}" | tr ",\"'" '   '); do
  operators="$operators$(quote "$operator"), "
done
zone=
[ -z "${ZONE:-}" ] || zone="placement.zone = $(quote "$ZONE")"

export_token OPERATE_TOKEN "${TOKEN:-}"
export_token WRITE_TOKEN "${WRITE_TOKEN:-}"
export_token READ_TOKEN "${READ_TOKEN:-}"

has_tls_variable() {
  env | grep -Eq "^[A-Z0-9_]+__RAFT__TLS__$1=."
}

https=true secret=''
authorities="authorities = $(quote "$certs/authority.pem")"
own="certificate = $(quote "$certs/node-$id.pem")
key = $(quote "$certs/node-$id.key")"
if has_tls_variable 'SECRET(_FILE)?' || [ -f "$certs/secret" ]; then
  has_tls_variable 'SECRET(_FILE)?' || secret="secret_file = $(quote "$certs/secret")"
  if [ ! -f "$certs/node-$id.pem" ] && ! has_tls_variable CERTIFICATE; then
    https=false own=''
    [ -f "$certs/authority.pem" ] || authorities=''
  fi
fi

umask 077
mkdir -p -- "$data"
cat >"$data/node.toml" <<END
cluster = $(quote "$CLUSTER")
id = $id
http = $(quote "$listen:8001")
https = $https
$join
$zone

[access]
operators = [$operators]

[raft]
listen = $(quote "$listen:7001")
directory = $(quote "$data/node")

[raft.tuning]
verify_interval = "24h"

[raft.tls]
$secret
$own
$authorities
$peers
END
exec "$program" serve --config "$data/node.toml"
