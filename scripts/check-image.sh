#!/usr/bin/env bash
# Checks raft-kv/deploy/Dockerfile without Docker, on a copy of the files that .dockerignore lets into the build.
#
#   scripts/check-image.sh           cargo resolves the packages and features of the build command; compiles nothing
#   scripts/check-image.sh --build   also runs that command, into CARGO_TARGET_DIR, and starts the image's programs
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

mode="$*"
[[ -z "$mode" || "$mode" = --build ]] || fail "usage: scripts/check-image.sh [--build]"
need_toolchain

dockerfile="$PWD/raft-kv/deploy/Dockerfile"
target="${CARGO_TARGET_DIR:-target}"
[[ "$target" = /* ]] || target="$PWD/$target"
export CARGO_TARGET_DIR="$target"
context="$(mktemp -d)"
trap 'rm -rf "$context"' EXIT

rules="$(grep -Ev '^(#|$)' .dockerignore)"
[[ "$rules" = '*'* && "$(grep -v '^!' <<<"$rules")" = '*' ]] ||
  fail ".dockerignore must be the rule '*' and exceptions from it: this script understands no other rule"
allowed=()
while read -r pattern; do
  allowed+=(":(glob)$pattern" ":(glob)$pattern/**")
done < <(sed -n 's/^!//p' <<<"$rules")
# tar keeps the files' times, so cargo reuses what it has built from the checkout.
git ls-files -z --cached --others --exclude-standard -- "${allowed[@]}" | tar -cf - --null -T - | tar -xf - -C "$context"
cd "$context"

while read -r source; do
  [ -e "$source" ] || fail "the Dockerfile copies $source, which is not in the build context: add it to .dockerignore"
done < <(awk '$1 == "COPY" && $2 !~ /^--from/ { print $2 }' "$dockerfile")

arguments="$(sed -n 's/^RUN cargo build //p' "$dockerfile")"
[ -n "$arguments" ] || fail "$dockerfile has no line that begins with 'RUN cargo build'"
read -ra selection < <(sed -E 's/--release|--bin [^ ]+//g' <<<"$arguments")
cargo tree "${selection[@]}" >/dev/null ||
  fail "the Dockerfile's build command does not work in the build context: correct it, or add the missing files to .dockerignore"
[ "$mode" = --build ] || exit 0

sh -c "cargo build $arguments"
while read -r program; do
  "$target/${program#/source/target/}" --help >/dev/null || fail "the image's program $program does not start"
done < <(awk '$1 == "COPY" && $2 == "--from=build" { print $3 }' "$dockerfile")
