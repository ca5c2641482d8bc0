#!/usr/bin/env bash
# Compares Tenure's server and agent with a Consul server, which is its own agent: CPU time of HTTP and DNS queries, of
# keys and of locks, memory, and the delay of blocked queries. It also compares a session check with the agent's health check.
#
#   scripts/agent.sh                                       10,000 instances in 1,000 services
#   scripts/agent.sh -kv                                   only KV reads, KV writes and lock handovers
#   scripts/agent.sh -services 20 -waiters 50 -round 1s    a short trial; -help lists all options
#
# Needs Linux and Go, and micromamba unless CONSUL_BIN is set. TENURE_BIN chooses the program, as for bench.sh.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

work="$(mktemp -d)" pids=()
trap '[ ${#pids[@]} = 0 ] || kill "${pids[@]}"; wait; rm -rf "$work"' EXIT

go build -C compat/consul -o "$work/bench" ./bench
case "${1:-}" in -h | -help | --help) "$work/bench" -help && exit ;; esac
consul="${CONSUL_BIN:-$(scripts/install.sh conda consul=1.7.3)/consul}"
[ -n "${TENURE_BIN:-}" ] || cargo build --release --bin tenure
tenure="${TENURE_BIN:-${CARGO_TARGET_DIR:-target}/release/tenure}"

# Each blocked query has its own connection.
ulimit -n "$(ulimit -Hn)"
read -r client peer http dns consul_http consul_dns raft gossip < <(python3 -c '
import socket
print(*(one.getsockname()[1] for one in [socket.create_server(("127.0.0.1", 0)) for _ in range(8)]))')

# start NAME URL COMMAND…: waits until the URL has a response that is not empty.
start() {
	"${@:3}" >"$work/$1.log" 2>&1 &
	pids+=($!)
	for _ in $(seq 300); do
		case "$(curl -fs --noproxy '*' "$2")" in '' | '""') sleep 0.2 ;; *) return ;; esac
	done
	echo "$1 has not started:" >&2 && tail "$work/$1.log" >&2 && exit 1
}

start server "127.0.0.1:$client/health" "$tenure" serve --data-dir "$work/server" \
	--listen-client-urls "http://127.0.0.1:$client" --advertise-client-urls "http://127.0.0.1:$client" \
	--listen-peer-urls "http://127.0.0.1:$peer" --initial-advertise-peer-urls "http://127.0.0.1:$peer" \
	--initial-cluster "default=http://127.0.0.1:$peer"
start agent "127.0.0.1:$http/health" "$tenure" agent --endpoints "127.0.0.1:$client" --state-dir "$work/agent" \
	--listen "127.0.0.1:$http" --dns "127.0.0.1:$dns" --node node-1
# With -dev, Consul would write nothing to disk.
start consul "127.0.0.1:$consul_http/v1/status/leader" "$consul" agent -server -bootstrap -data-dir "$work/consul" \
	-bind 127.0.0.1 -http-port "$consul_http" -dns-port "$consul_dns" -server-port "$raft" -serf-lan-port "$gossip" \
	-serf-wan-port -1 -node node-1 -log-level warn \
	-hcl 'disable_update_check = true' -hcl 'limits { http_max_conns_per_client = 100000 }'

"$work/bench" -tenure "127.0.0.1:$http 127.0.0.1:$dns ${pids[1]} ${pids[0]}" \
	-consul "127.0.0.1:$consul_http 127.0.0.1:$consul_dns ${pids[2]}" "$@"
