#!/usr/bin/env bash
# Runs the benchmarks of docs/internals/benchmarks.md one after the other, with one program. It takes over two hours.
#
#   scripts/bench-all.sh DIR [PART…]
#
# DIR gets the output of each part, and setup.txt with the commit, the program and the machine. To resume, run the command again: it skips
# the parts that have ended, even with a missed goal. To repeat parts, name them. The exit code is 1 if a part failed or missed a goal.
#
# The part `server` rewrites the marked section of the page. Copy the other figures from DIR/PART.txt. The build times, the memory of
# `tenure snapshot`, and the experiments on etcd's late expiry have no part.
#
# TENURE_BIN and ETCD_BIN choose the programs, as for bench.sh. LARGE_FLAGS has options for `sizing.py large`, to fit it to the machine.
# The header of each script names the tools that it needs.
set -euo pipefail

parts=(server memory agent xds envoy console events go python java node takeover pools spring sessions gateway audit data small medium large million)

part_server() { scripts/bench.sh --results "$results/server" --docs; }
part_memory() { PATH="$(dirname "$ETCD_BIN"):$PATH" scripts/isolated.sh scripts/memory.sh; }
part_agent() { scripts/agent.sh; }
part_xds() { scripts/xds.sh; }
part_envoy() { scripts/envoy.sh; }
part_console() { scripts/console.sh bench --rounds 3 --seconds 4 --writes 5; }
part_events() { scripts/events.py; }
part_java() { clients/java/bench.sh; }
part_node() { scripts/bench-node.sh; }
part_takeover() { scripts/bench-takeover.sh; }
part_pools() { scripts/bench-pools.sh; }
part_spring() { clients/java/bench.sh caches; }
part_gateway() { PATH="$(scripts/install.sh debian wrk):$PATH" scripts/gateway.sh; }
part_small() { scripts/sizing.py small; }
part_medium() { scripts/sizing.py medium; }
# shellcheck disable=SC2086 # Several words.
part_large() { scripts/sizing.py large ${LARGE_FLAGS:-}; }
part_million() { scripts/sizing.py million; }

# This test starts a debug build of the commit, not TENURE_BIN. It measures only memory.
part_sessions() { TENURE_SESSIONS=1000000 cargo test --workspace --test program -- sessions::memory --nocapture; }

part_go() {
	go test -C clients/go -run XXX -bench BenchmarkLocks
	go test -C clients/go -run XXX -bench Cancelled -benchtime 100000x
}

part_python() {
	local python
	python="$(scripts/install.sh pip clients/python/requirements.txt)/python"
	serve
	PYTHONPATH=clients/python/src "$python" -B clients/python/bench.py "$endpoint"
	PYTHONPATH=clients/python/src "$python" -B clients/python/bench.py "$endpoint" --cancel 100000
}

part_audit() {
	serve --audit-log "$work/audit.log"
	local audited="$endpoint"
	serve
	echo "The first server has an audit log."
	"$TENURE_BIN" bench put --endpoints "$audited" --against "$endpoint" --duration 20s --rounds 10
}

# What one operation adds to IN USE and to resident memory. The first pass makes the server allocate its buffers.
part_data() {
	local count=500000 workload
	for workload in 'put --value-size 16' put lock; do
		serve
		for _ in 1 2; do
			# shellcheck disable=SC2086 # Several words.
			"$TENURE_BIN" bench $workload --endpoints "$endpoint" --total $count --rounds 1 --duration 10m --keep >/dev/null
			sleep 10
			curl -fs --noproxy '*' "$endpoint/metrics" | grep -E '^(etcd_mvcc_db_total_size_in_use_in|process_resident_memory)_bytes'
		done | awk -v name="$workload" -v count=$count '$1 in first { print name ":", $1, int(($2 - first[$1]) / count) } { first[$1] = $2 }'
	done
}

# serve FLAG…: starts a new server until the end of the part, and sets $endpoint.
serve() {
	endpoint="$(python3 -c 'import socket; print("%s:%d" % socket.create_server(("127.0.0.1", 0)).getsockname())')"
	"$TENURE_BIN" serve --data-dir "$work/$endpoint" --listen-client-urls "http://$endpoint" --listen-peer-urls '' --log-level error "$@" &
	curl -fs --noproxy '*' --retry 30 --retry-delay 1 --retry-all-errors -o /dev/null "$endpoint/health"
}

# run PART: saves the output, and then the exit code, which marks the part as ended.
run() {
	local begun=$SECONDS
	echo "bench-all: $1" >&2
	rm -f "$results/$1.status"
	# With `||` instead, the part would continue after an error.
	set +e
	(
		set -e
		work="$(mktemp -d)"
		trap 'jobs -pr | xargs -r kill; wait; rm -rf "$work"' EXIT
		"part_$1"
	) >"$results/$1.txt" 2>"$results/$1.log"
	echo "exit code $? after $((SECONDS - begun)) s, on $(date -u +'%F %R')" >"$results/$1.status"
	set -e
}

setup() {
	echo "commit: $(git rev-parse HEAD)$(git diff --quiet HEAD -- . ':!docs' || echo ', with changes')"
	echo "program: SHA-256 $(sha256sum <"$TENURE_BIN" | cut -d' ' -f1)"
	"$ETCD_BIN" --version | sed -n 1p
	echo "machine: $(nproc) cores ($(awk -F ': ' '/^model name/ { print $2; exit }' /proc/cpuinfo))," \
		"$(awk '/^MemTotal/ { printf "%.0f", $2 / 2^20 }' /proc/meminfo) GiB, $(uname -sr)"
}

refuse() { echo "bench-all: $*" >&2 && exit 2; }

case "${1:-}" in
-h | --help) sed -n '2,/^set /s/^# \?//p' "${BASH_SOURCE[0]}" && echo && echo "Parts: ${parts[*]}" && exit ;;
'' | -*) refuse "usage: scripts/bench-all.sh DIR [PART…]" ;;
esac
results="$(realpath -m "$1")"
shift
for part in "$@"; do declare -F "part_$part" >/dev/null || refuse "unknown part $part; use one of: ${parts[*]}"; done

root="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)"
[ -n "${TENURE_BIN:-}" ] || (cd "$root" && cargo build --release --bin tenure)
TENURE_BIN="$(realpath -e "${TENURE_BIN:-${CARGO_TARGET_DIR:-$root/target}/release/tenure}")"
ETCD_BIN="$(realpath -e "${ETCD_BIN:-$("$root/scripts/install.sh" go etcd)/etcd}")"
export TENURE_BIN ETCD_BIN
cd "$root"
trap 'exit 130' INT TERM

mkdir -p "$results"
[ -e "$results/setup.txt" ] || setup >"$results/setup.txt"
# A later commit may correct a script, but the program and the machine must stay the same.
setup | diff -I '^commit: ' "$results/setup.txt" - >&2 || refuse "$results has results of another program or machine"
for part in "${@:-${parts[@]}}"; do
	if [ $# -gt 0 ] || [ ! -e "$results/$part.status" ]; then run "$part"; fi
done
cd "$results"
grep -H '' -- *.status
! grep -qv '^exit code 0 ' -- *.status
