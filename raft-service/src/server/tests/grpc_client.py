"""Calls the service of grpc_calls.rs. The arguments are `http` or `https`, and the address of each host."""
import sys
from pathlib import Path

import grpc

# A message has one short string, in field 1.
CODEC = (lambda text: bytes([10, len(text)]) + text.encode(), lambda message: message[2:].decode())
OPTIONS = [("grpc.enable_http_proxy", 0)]
METADATA = [("queue", "acme"), ("authorization", "Bearer secret"), ("idempotency-key", "first")]

scheme, *addresses = sys.argv[1:]
for address in addresses:
    if scheme == "https":
        credentials = grpc.ssl_channel_credentials(Path("authority.pem").read_bytes())
        channel = grpc.secure_channel(address, credentials, OPTIONS)
    else:
        channel = grpc.insecure_channel(address, OPTIONS)
    draw = channel.unary_unary("/test.Queue/Draw", *CODEC)
    echo = channel.stream_stream("/test.Queue/Echo", *CODEC)

    assert draw("", metadata=METADATA, timeout=120) == "3"
    assert list(echo(iter("abc"), metadata=METADATA, timeout=120)) == list("abc")

    error = draw.future("unknown", metadata=METADATA, timeout=120).exception()
    assert (error.code(), error.details()) == (grpc.StatusCode.UNKNOWN, "größer"), error
    assert ("raft-code", "unknown") in error.trailing_metadata(), error

    if scheme == "https":
        error = draw.future("", timeout=120).exception()
        assert error.code() == grpc.StatusCode.UNAUTHENTICATED, error
    channel.close()
