#!/usr/bin/env bash
# Measures how fast the end of a lease reaches the agent's xDS subscribers, what they receive, and the agent's memory (RSS).
#
#   scripts/xds.sh                                            10,000 instances in 500 services, 200 subscribers; about a minute
#   scripts/xds.sh -services 20 -subscribers 5 -expiries 3    a short trial; -help lists all options
#
# A deadline counts from the moment when the last renewal was sent. So a delay is never too low, and it is too high by at most the
# round trip of that renewal: the "uncertainty". The cluster has one member, which fsyncs.
#
# Needs Linux and Go. TENURE_BIN chooses the program, as for bench.sh.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

work="$(mktemp -d)" pids=()
trap '[ ${#pids[@]} = 0 ] || kill "${pids[@]}"; wait; rm -rf "$work"' EXIT

go build -C compat/xds -trimpath -o "$work/bench" ./bench
case "${1:-}" in -h | -help | --help) "$work/bench" -help && exit ;; esac
[ -n "${TENURE_BIN:-}" ] || cargo build --release --bin tenure
tenure="${TENURE_BIN:-${CARGO_TARGET_DIR:-target}/release/tenure}"

read -r client http xds < <(python3 -c '
import socket
print(*("%s:%d" % one.getsockname() for one in [socket.create_server(("127.0.0.1", 0)) for _ in range(3)]))')

# start ADDRESS ARGUMENT…: waits until the process is healthy.
start() {
	"$tenure" "${@:2}" --log-level error &
	pids+=($!)
	curl -fs --noproxy '*' --retry 30 --retry-delay 1 --retry-all-errors -o /dev/null "$1/health"
}

start "$client" serve --data-dir "$work/server" --listen-client-urls "http://$client" --listen-peer-urls ''
start "$http" agent --endpoints "$client" --state-dir "$work/agent" --listen "$http" --dns off --xds "$xds"

"$work/bench" -server "$client" -xds "$xds" -agent-pid "${pids[1]}" "$@"
