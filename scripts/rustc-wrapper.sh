#!/usr/bin/env bash
# Cargo calls this with the compiler and its arguments; see `choose_single_build` in lib.sh.
# It needs Bash: dash drops variables with a hyphen in their name, such as CARGO_BIN_EXE_raft-kv.
#
# Cargo.toml optimises some libraries in the profile `test`, because tests spend their time in them. Cargo applies that to a
# package's tests and programs too, where it costs minutes and saves seconds, and has no setting for a single target.
#
# One codegen unit takes the least CPU time. In the profile it would apply to the dependencies too, and rebuild them.
set -- "$@" -C codegen-units=1
case " $* " in
  *" --crate-type lib "*) exec "$@" ;;
  *" debug-assertions=on "*) exec "$@" -C opt-level=0 ;;
  *) exec "$@" ;;
esac
