#!/usr/bin/env bash
# Generates the package tenurepb from leases.proto, calls.proto, upgrades.proto and pools.proto.
# The result is committed, so that users need no protoc.
#
#   clients/go/generate.sh [DIRECTORY]    writes DIRECTORY/tenurepb instead of clients/go/tenurepb
set -euo pipefail
here="$(dirname "${BASH_SOURCE[0]}")"

out="${1:-$here}" module=github.com/tenure/tenure/clients/go
options="module=$module,Mtenure/v1/calls.proto=$module/tenurepb,Mtenure/v1/upgrades.proto=$module/tenurepb"
options+=",Mtenure/v1/pools.proto=$module/tenurepb"
"$here/../../compat/go/protoc.sh" --go_out="$out" --go_opt="$options" --go-grpc_out="$out" --go-grpc_opt="$options" \
	tenure/v1/{leases,calls,upgrades,pools}.proto
