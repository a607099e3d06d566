# Three nodes on one machine:
#   kv certs --cluster orders --node 1,2,3 --operator ann --directory certs && chmod a+r certs/node-*.key
#   export READ_TOKEN="$(head -c 32 /dev/urandom | base64)"
#   docker compose -f raft-kv/deploy/compose.yaml up
# Each node sees only its own key. Single files are mounted, so restart the nodes one by one after a renewal.
# One secret can replace the certificates, if clients may use plain HTTP. Docker then creates empty folders in `certs`.
#   (umask 077; head -c 32 /dev/urandom | base64 > ~/orders.secret) && export KV__RAFT__TLS__SECRET="$(cat ~/orders.secret)"
x-node: &node
  build: { context: ../.., dockerfile: raft-kv/deploy/Dockerfile }
  restart: unless-stopped
  stop_grace_period: 30s
  environment:
    CLUSTER: orders
    NODES: kv-1 kv-2 kv-3
    OPERATORS: ann
    KV__RAFT__TLS__SECRET: # Passed on only if it is set.
    READ_TOKEN: "${READ_TOKEN:-}" # For Prometheus, and the dashboard at https://127.0.0.1:8001/raft (with a secret: http).
    TOKEN: "${TOKEN:-}" # For changes in the dashboard.
    WRITE_TOKEN: "${WRITE_TOKEN:-}" # For the application.
services:
  kv-1:
    <<: *node
    hostname: kv-1
    ports: ["127.0.0.1:8001:8001"]
    volumes:
      - ../../certs/authority.pem:/certs/authority.pem:ro
      - ../../certs/node-1.pem:/certs/node-1.pem:ro
      - ../../certs/node-1.key:/certs/node-1.key:ro
      - kv-1:/data
  kv-2:
    <<: *node
    hostname: kv-2
    ports: ["127.0.0.1:8002:8001"]
    volumes:
      - ../../certs/authority.pem:/certs/authority.pem:ro
      - ../../certs/node-2.pem:/certs/node-2.pem:ro
      - ../../certs/node-2.key:/certs/node-2.key:ro
      - kv-2:/data
  kv-3:
    <<: *node
    hostname: kv-3
    ports: ["127.0.0.1:8003:8001"]
    volumes:
      - ../../certs/authority.pem:/certs/authority.pem:ro
      - ../../certs/node-3.pem:/certs/node-3.pem:ro
      - ../../certs/node-3.key:/certs/node-3.key:ro
      - kv-3:/data
volumes: { kv-1: , kv-2: , kv-3: }
