#!/usr/bin/env bash
# Cargo calls this with the compiler and its arguments; see `choose_single_build` in lib.sh.
# It needs Bash: dash drops variables with a hyphen in their name, such as CARGO_BIN_EXE_raft-kv.

# These settings are not in the profile. There they would make Cargo compile the dependencies again, and keep separate
# builds for editing and for the whole suite.
if [ -n "${RAFT_EDITING:-}" ]; then
  previous=""
  for argument in "$@"; do
    [ "$previous" != --out-dir ] || set -- "$@" -C "incremental=$argument/../incremental"
    previous="$argument"
  done
else
  # One codegen unit takes the least CPU time.
  set -- "$@" -C codegen-units=1
fi

# Cargo.toml optimises some libraries in the profile `test`, because tests spend their time in them. Cargo applies that to a
# package's tests and programs too, where it costs minutes and saves seconds, and has no setting for a single target.
case " $* " in
  *" --crate-type lib "*) exec "$@" ;;
  *" debug-assertions=on "*) exec "$@" -C opt-level=0 ;;
  *) exec "$@" ;;
esac
