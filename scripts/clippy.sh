#!/usr/bin/env bash
# Clippy on all crates, targets and features. Also fails on a public type that is exhaustive and was not released
# that way: such a type can never get another field or variant. The crates in tests/ have no users, and are exempt.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

list=scripts/exhaustive-types.txt

need_toolchain
need_component clippy clippy
need_rocksdb
scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT
touch "$scratch/found"

# Writes the file and the name of each exhaustive type to a file, and prints all other output.
sift() {
  awk -v found="$scratch/found" '
    /^warning: exported (enums|structs) should not be exhaustive/ { inside = 1; file = ""; name = ""; next }
    inside && /^$/ { if (file !~ /^tests\//) print file, name >found; inside = 0; next }
    inside && file == "" && $1 == "-->" { file = $2; sub(/:[0-9]+:[0-9]+$/, "", file) }
    inside && name == "" && match($0, /pub (enum|struct) [$A-Za-z0-9_]+/) {
      name = substr($0, RSTART, RLENGTH); sub(/.* /, "", name); next
    }
    inside || /^warning: .* generated [0-9]+ warnings?/ { next }
    { print; fflush() }'
}

cargo clippy --color never --keep-going --locked --workspace --all-targets --all-features -- -D warnings \
  --force-warn clippy::exhaustive_enums --force-warn clippy::exhaustive_structs 2>&1 | sift ||
  fail "clippy has found errors"

export LC_ALL=C
sort -u -o "$scratch/found" "$scratch/found"
sed '/^#/d' "$list" | sort >"$scratch/released"
{
  comm -13 "$scratch/released" "$scratch/found" |
    sed 's/ /: /; s/$/ is public and exhaustive: mark it #[non_exhaustive], or give it a private field/'
  comm -23 "$scratch/released" "$scratch/found" |
    sed "s/ /: /; s|\$| is in $list, but is no exhaustive type of that file: if it has moved, correct the line|"
} >"$scratch/findings"
cat "$scratch/findings"
[ ! -s "$scratch/findings" ] || fail "the exhaustive types are not those of the release"
