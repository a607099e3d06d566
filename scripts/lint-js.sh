#!/usr/bin/env bash
# Checks the JavaScript of the web UI and of its tests with ESLint, and its JSDoc types with TypeScript.
# Needs Node.js 20.19 or later. The tools are installed outside the clone, and check a copy of the sources there.
#
# To update them, edit scripts/lint-js/package.json, and run in that folder:
#   npm install --package-lock-only --omit-lockfile-registry-resolved
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/lib.sh
. scripts/lib.sh

command -v npm >/dev/null || fail "npm is missing: install Node.js 20.19 or later"

tools="$tools_directory/lint-js-$(cksum <scripts/lint-js/package-lock.json | cut -d' ' -f1)"
if [ ! -e "$tools/installed" ]; then
  mkdir -p "$tools"
  cp scripts/lint-js/package*.json "$tools"
  (cd "$tools" && npm ci --ignore-scripts --no-audit --no-fund && touch installed)
fi

copy="$(mktemp -d "$tools/sources.XXXXXX")"
trap 'rm -rf "$copy"' EXIT
cp scripts/lint-js/{eslint.config.js,tsconfig.json} "$copy"
find raft-admin -name '*.js' | tar -cf - -T - | tar -xf - -C "$copy"
cd "$copy"
"$tools/node_modules/.bin/eslint" --max-warnings 0 raft-admin
"$tools/node_modules/.bin/tsc"
