#!/usr/bin/env bash
# usage: scripts/with-s3.sh COMMAND...
#
# Runs the command while an S3 server with the empty bucket "backups" listens on 127.0.0.1. The command gets
# S3_TEST_ENDPOINT, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. The server is SeaweedFS, which is installed from
# conda-forge with micromamba unless `weed` is on the PATH.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

[ $# -gt 0 ] || fail "usage: scripts/with-s3.sh COMMAND..."
need_package curl curl
need_package python3 python3
need_tool weed 4.18 seaweedfs false

place="$(mktemp -d)"
server=""
finish() {
  # Its data is discarded, so the server need not shut down in order.
  [ -z "$server" ] || { kill -KILL "$server" && wait "$server"; } 2>/dev/null || true
  rm -rf "$place"
}
trap finish EXIT

unset AWS_SESSION_TOKEN AWS_REGION
export AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY="secret-$RANDOM$RANDOM"
cat >"$place/s3.json" <<END
{"identities": [{"name": "test", "actions": ["Admin", "Read", "List", "Write"],
  "credentials": [{"accessKey": "$AWS_ACCESS_KEY_ID", "secretKey": "$AWS_SECRET_ACCESS_KEY"}]}]}
END

# Each of the four parts of the server needs two free ports.
read -r -a ports < <(python3 -c '
import socket
sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(8)]
print(*(each.getsockname()[1] for each in sockets))')
options=()
at=0
for part in s3 master volume filer; do
  options+=("-$part.port=${ports[at]}" "-$part.port.grpc=${ports[at + 1]}")
  at=$((at + 2))
done
export S3_TEST_ENDPOINT="http://127.0.0.1:${ports[0]}"

(cd "$place" && exec weed server -s3 -dir="$place" -ip=127.0.0.1 -ip.bind=127.0.0.1 "${options[@]}" \
  -s3.config="$place/s3.json" -s3.port.iceberg=0 -master.telemetry=false -master.volumeSizeLimitMB=64 -volume.max=32 \
  -filer.localSocket="$place/filer.sock" -s3.localSocket="$place/s3.sock") >"$place/log" 2>&1 &
server=$!

request() {
  curl -s --fail --noproxy '*' --max-time 30 -o /dev/null --aws-sigv4 aws:amz:us-east-1:s3 \
    -u "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' \
    -X "$1" "$S3_TEST_ENDPOINT/$2" "${@:3}"
}

# The server accepts a bucket before it can store objects.
is_ready() {
  request PUT backups || true
  request PUT backups/probe -H 'content-type: text/plain' -d probe && request DELETE backups/probe
}

deadline=$((SECONDS + 180))
until is_ready; do
  if ! kill -0 "$server" 2>/dev/null || [ "$SECONDS" -ge "$deadline" ]; then
    tail -n 30 "$place/log" >&2
    fail "the S3 server did not start: its log is above"
  fi
  sleep 1
done

"$@"
