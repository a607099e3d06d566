#!/bin/sh
# Cargo calls this with the compiler and its arguments; see `choose_single_build` in lib.sh.
#
# Cargo.toml optimises some libraries in debug builds, because tests spend their time in them. Cargo applies that to a
# package's tests and programs too, where it costs minutes and saves seconds, and has no setting for a single target.
case " $* " in
  *" --crate-type lib "*) exec "$@" ;;
  *" debug-assertions=on "*) exec "$@" -C opt-level=0 ;;
  *) exec "$@" ;;
esac
