#!/usr/bin/env bash
# Checks the Python library, and tests it on real servers. Arguments go to pytest.
# The server is TENURE_BIN, or target/debug/tenure. etcd is ETCD_BIN, or is built with Go.
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")"
bin="$(../../scripts/install.sh pip requirements.txt)"
ETCD_BIN="${ETCD_BIN:-$(../../scripts/install.sh go etcd)/etcd}"
export ETCD_BIN
"$bin/ruff" check --quiet
"$bin/ruff" format --check --quiet
"$bin/mypy" --strict
./generate.sh --check
../../scripts/isolated.sh "$bin/pytest" -q "$@"
