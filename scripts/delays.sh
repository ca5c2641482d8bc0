#!/usr/bin/env bash
# Measures how long the most expensive requests delay the renewals of another client, on a new server with 1,000,000 keys.
# Takes --keys and --members. TENURE_BIN names the program to use instead of a release build. There are no limits that can fail.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
[ -n "${TENURE_BIN:-}" ] || cargo build --release --locked
exec python3 compat/programs/delays.py "${TENURE_BIN:-${CARGO_TARGET_DIR:-target}/release/tenure}" "$@"
