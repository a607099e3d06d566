#!/usr/bin/env bash
# Makes the packages for crates.io, where the name raft-core belongs to a different project. Compiles and uploads nothing.
#
#   scripts/package.sh NAME URL [DIRECTORY]
#
#   NAME        the name of the package raft-core on crates.io
#   URL         the public repository, for the manifests
#   DIRECTORY   gets a copy of the workspace with that name, and the packages in target/package; by default a temporary one
#
# The checkout keeps the name raft-core, because its users depend on that. No Rust source differs in the copy.
set -euo pipefail
checkout="$(cd "$(dirname "$0")/.." && pwd)"
# shellcheck source=scripts/lib.sh
. "$checkout/scripts/lib.sh"

check_arguments() {
  [[ "$name" =~ ^[a-z][a-z0-9_-]{0,63}$ ]] ||
    fail "'$name' is not a package name: use at most 64 lowercase letters, digits, - and _, and begin with a letter"

  # For crates.io, - and _ are the same character.
  ! grep -qx "name = \"${name//[-_]/[-_]}\"" "$checkout/Cargo.lock" ||
    fail "the name $name belongs to a crate of the workspace or to a dependency: choose a different one"

  [[ "$repository" =~ ^https?://[[:alnum:]][[:alnum:]._~:/%+-]*$ ]] ||
    fail "'$repository' is not the URL of a repository: give one such as https://example.org/you/raft"
}

# edit FILE SED_ARGUMENT...
edit() {
  sed -E "${@:2}" "$1" >"$1.new"
  mv "$1.new" "$1"
}

# The dependency keeps its key, so the manifests of the other crates and all paths in the sources stay valid.
rename_package() {
  edit raft-core/Cargo.toml "s/^name = \"raft-core\"$/name = \"$name\"/"
  edit Cargo.toml \
    -e "s/^raft-core = \{ /&package = \"$name\", /" \
    -e "s/^(\[profile\.[a-z]+\.package\.)raft-core\]$/\1$name]/"
  cargo update --quiet --workspace
}

# The texts that crates.io shows must not send readers to the other project. A path such as raft-core/src stays.
rename_in_texts() {
  local renamed="s#(^|[^/[:alnum:]-])raft-core($|[^/[:alnum:]-])#\1$name\2#g"
  local member
  for member in "${members[@]}"; do
    edit "$member/Cargo.toml" "/^description = /$renamed"
    [ ! -e "$member/README.md" ] || edit "$member/README.md" "$renamed"
  done

  cat >>raft-core/README.md <<END

The library of this package is named \`raft_core\`: after \`cargo add $name\`, write \`use raft_core::Node\`.
Where the documentation says raft-core, it means this package. The package of that name on crates.io is a different project.
END
}

add_repository() {
  edit Cargo.toml "s|^\[workspace\.package\]$|&\nrepository = \"$repository\"|"
  local member
  for member in "${members[@]}"; do
    edit "$member/Cargo.toml" 's/^\[package\]$/&\nrepository.workspace = true/'
  done
}

# A package holds only the files of its own folder.
add_licences() {
  local member
  for member in "${members[@]}"; do cp LICENSE-MIT LICENSE-APACHE "$member"; done
}

[[ $# = 2 || $# = 3 ]] || fail "usage: scripts/package.sh NAME URL [DIRECTORY]"
name="$1"
repository="$2"
check_arguments
need_toolchain

directory="${3:-$(mktemp -d)}"
mkdir -p "$directory"
[ -z "$(ls -A "$directory")" ] || fail "$directory is not empty: name a new directory"
cd "$directory"
# Cargo packages no file that a repository ignores, and the copy should not end up in a commit.
! git rev-parse --git-dir >/dev/null 2>&1 || fail "$directory is within a Git repository: name a directory outside it"

git -C "$checkout" ls-files -z --cached --others --exclude-standard | tar -C "$checkout" --null -T - -cf - | tar -xmf -
read -ra members < <(sed -n 's/^members = \[\(.*\)\]$/\1/p' Cargo.toml | tr -d '",')

rename_package
rename_in_texts
add_repository
add_licences
cargo package --quiet --locked --workspace --exclude 'raft-test-*' --exclude raft-bench --exclude job-queue --exclude tally --no-verify --target-dir target

echo "The packages are in $PWD/target/package. Nothing was uploaded."
if [ -z "$(git -C "$checkout" status --porcelain)" ]; then
  echo "To publish them, run 'cargo publish --workspace' in $PWD."
else
  echo "Do not publish them: they include changes that are not committed."
fi
