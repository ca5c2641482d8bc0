#!/usr/bin/env bash
# Runs protoc on Tenure's proto files, with the plugins for Go. protoc.txt and go.mod have their versions.
set -euo pipefail
here="$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)"

python="$("$here/../../scripts/install.sh" pip "$here/protoc.txt")"
plugins=()
for plugin in protoc-gen-go protoc-gen-go-grpc; do plugins+=("--plugin=$plugin=$(go tool -C "$here" -n "$plugin")"); done
exec "$python/python3" -m grpc_tools.protoc --proto_path "$here/../../crates/tenure-proto/proto" "${plugins[@]}" "$@"
