#!/usr/bin/env bash
# Checks the library for Go, and tests it on real servers. Arguments go to `go test`.
#
#   TENURE_BIN    the server (default: target/debug/tenure)
#   ETCD_BIN      etcd, also for its gRPC proxy (default: built with Go)
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
export TENURE_BIN="${TENURE_BIN:-${CARGO_TARGET_DIR:-$PWD/../../target}/debug/tenure}"
ETCD_BIN="${ETCD_BIN:-$(../../scripts/install.sh go etcd)/etcd}"
export ETCD_BIN
# With the same flags as scripts/compat.sh, Go reuses what it has compiled.
export GOFLAGS="${GOFLAGS:-} -trimpath"
# The tests choose their own servers.
unset TENURE_ENDPOINTS TENURE_MULTIPLEX

gofmt -l . | awk '{ print $0 ": error: run gofmt" } END { exit NR > 0 }'
go vet ./...

generated="$(mktemp -d)"
trap 'rm -rf "$generated"' EXIT
./generate.sh "$generated"
diff -ru tenurepb "$generated/tenurepb" || { echo "error: run clients/go/generate.sh" >&2 && exit 1; }

# The test of the guide installs the library from this machine's downloads. It needs more go.mod files than a build does.
go mod graph >/dev/null
# `go vet` has checked more than `go test` would, which would analyze all dependencies again.
../../scripts/isolated.sh go test -race -vet=off -count 1 -parallel 4 "$@" ./...
