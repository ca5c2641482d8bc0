#!/usr/bin/env bash
# Compares the locks of the package for Node.js with redlock. Each has one server that fsyncs each write. It takes two minutes.
# The program is TENURE_BIN, or target/release/tenure.
set -euo pipefail
root="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)"

if [ "${1:-}" != --isolated ]; then
	source "$root/scripts/node.sh"
	TENURE_BIN="$(realpath "${TENURE_BIN:-$root/target/release/tenure}")"
	PATH="$PATH:$("$root/scripts/install.sh" debian redis-server)"
	export TENURE_BIN
	scratch="$(mktemp -d "$root/target/bench-node.XXXXXX")"
	trap 'rm -rf "$scratch"' EXIT
	npm install --silent --prefix "$scratch" redlock@4.2.0 ioredis@6.2.0
	"$root/scripts/isolated.sh" "$root/scripts/bench-node.sh" --isolated "$scratch"
	exit
fi

cd "$2"
trap 'kill $(jobs -p); wait' EXIT
redis-server --bind 127.0.0.1 --port 16379 --appendonly yes --appendfsync always >redis.log &
"$TENURE_BIN" serve --data-dir=data --listen-client-urls=http://127.0.0.1:12379 2>server.log &
"$TENURE_BIN" agent --endpoints=127.0.0.1:12379 --listen=127.0.0.1:18500 --dns=off --socket=off 2>agent.log &
node "$root/clients/node/bench.js" http://127.0.0.1:18500 16379 "$PWD"
