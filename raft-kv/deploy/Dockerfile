# docker build -f raft-kv/deploy/Dockerfile -t kv .
FROM rust:1-bookworm AS build
WORKDIR /source
COPY . .
RUN cargo build --locked --release -p raft-examples --bin kv

FROM debian:bookworm-slim
COPY --from=build /source/target/release/kv /usr/local/bin/
COPY raft-kv/deploy/start-node.sh /usr/local/bin/start-node
# A new volume gets the owner of this directory.
RUN install -d -o 1000 /data
USER 1000
CMD ["start-node"]
