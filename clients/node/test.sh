#!/usr/bin/env bash
# Checks the package for Node.js, and tests it with real servers and agents. Arguments go to `node --test`.
# The program is TENURE_BIN, or target/debug/tenure. With the argument `install`, it only installs the tools.
set -euo pipefail
[ -z "${TENURE_BIN:-}" ] || TENURE_BIN="$(realpath "$TENURE_BIN")"

cd "$(dirname "${BASH_SOURCE[0]}")"
source ../../scripts/node.sh
install_node_packages .
[ "${1:-}" != install ] || exit 0
export TENURE_BIN="${TENURE_BIN:-$(realpath "${CARGO_TARGET_DIR:-../../target}/debug/tenure")}"
npm run --silent check
../../scripts/isolated.sh node --test --test-reporter=spec --test-timeout=300000 "$@" test/*.test.js
