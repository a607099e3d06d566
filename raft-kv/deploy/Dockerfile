# docker build -f raft-kv/deploy/Dockerfile -t kv .
#
# start-node.sh lists the container's variables. For your own program, copy both files, put its package and name into the
# lines that build and copy kv, and set PROGRAM.
FROM rust:1-bookworm AS build
WORKDIR /source
COPY . .
# scripts/check-image.sh reads this line and the COPY lines.
RUN cargo build --locked --release -p raft-examples -p raft-admin --features raft-examples/redb,raft-examples/quic,raft-examples/grpc,raft-examples/s3 --bin kv --bin raftctl

FROM debian:bookworm-slim
# Backups to S3 verify the server with the system's CAs.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists/*
COPY --from=build /source/target/release/kv /usr/local/bin/
COPY --from=build /source/target/release/raftctl /usr/local/bin/
COPY raft-kv/deploy/start-node.sh /usr/local/bin/start-node
# A new volume gets the owner of this directory.
RUN install -d -o 1000 /data
USER 1000
ENV PROGRAM=kv
CMD ["start-node"]
