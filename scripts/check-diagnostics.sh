#!/usr/bin/env bash
# Checks what the compiler tells a user whose type lacks a trait of raft-core. That depends on the compiler's version.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh
need_toolchain

cargo build --locked -p raft-core
built="${CARGO_TARGET_DIR:-target}/debug"

# expect_error TEXT PROGRAM
expect_error() {
  local said
  said="$(rustc --edition 2024 --crate-type lib --emit metadata=- -L "$built/deps" \
    --extern "raft_core=$built/libraft_core.rlib" - <<<"$2" 2>&1 >/dev/null)" || true
  [[ "$said" = *"$1"* ]] || fail "the compiler does not say '$1' of '$2', but: $said"
}

expect_error "the trait \`TypedStateMachine\` is not implemented" \
  'struct Own; fn machine() -> impl raft_core::StateMachine { raft_core::TypedAdapter(Own) }'
expect_error 'TypedNode<TypedAdapter<Own>>' \
  'struct Own; fn typed<M: raft_core::typed::TypedCommands>() {} fn own() { typed::<Own>() }'
