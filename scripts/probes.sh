#!/usr/bin/env bash
# Compares what idle clients cost the server with the Go library of a commit, and with that of the working tree. Each client has its own
# connections, a lease and a watch. Both libraries get their own cluster, and run at the same time, so that other load affects both alike.
#
#   scripts/probes.sh COMMIT [CLIENTS [SECONDS [MEMBERS]]]    by default 1000 clients, 60 s and 1 member
#
# TENURE_BIN is the server of both clusters (default: target/release/tenure). Needs Linux.
set -euo pipefail

commit="${1:?usage: scripts/probes.sh COMMIT [CLIENTS [SECONDS [MEMBERS]]]}"
client_count="${2:-1000}" seconds="${3:-60}" member_count="${4:-1}"
root="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)"
tenure="$(realpath -e "${TENURE_BIN:-$root/target/release/tenure}")"
scratch="$(mktemp -d)"
trap 'exec 2>/dev/null; kill -KILL $(jobs -p) || true; wait; rm -rf "$scratch"' EXIT
cd "$scratch"
declare -A servers endpoints before used
started=()

build() {
	git -C "$root" archive "$commit" clients/go | tar --extract
	cp -r "$root/clients/go/internal/idle" clients/go/internal
	go build -C clients/go -trimpath -o "$scratch/old" ./internal/idle
	go build -C "$root/clients/go" -trimpath -o "$scratch/new" ./internal/idle
}

# start_cluster SIDE NETWORK
start_cluster() {
	local n peers
	peers="$(for n in $(seq "$member_count"); do echo "n$n=http://$2.$n:23800"; done | paste -sd,)"
	endpoints[$1]="$(seq -s, -f "$2.%g:23790" "$member_count")"
	for n in $(seq "$member_count"); do
		"$tenure" serve --name "n$n" --data-dir "$1-$n" --wal-segment-bytes=8388608 --ballast-bytes=0 --initial-cluster "$peers" \
			--listen-client-urls "http://$2.$n:23790" --advertise-client-urls "http://$2.$n:23790" \
			--listen-peer-urls "http://$2.$n:23800" --initial-advertise-peer-urls "http://$2.$n:23800" &>"$1-$n.log" &
		servers[$1]+=" $!"
		started+=($!)
	done
	await "$tenure" --endpoints "${endpoints[$1]}" put ready yes
	# Reads cost less at the leader, so both clusters need the same one.
	await "$tenure" --endpoints "${endpoints[$1]}" move-leader n1
}

await() {
	local deadline=$((SECONDS + 120))
	until "$@" &>/dev/null; do
		check_running
		((SECONDS < deadline)) || fail "timed out: $*"
		sleep 0.5
	done
}

check_running() {
	local pid
	for pid in "${started[@]}"; do kill -0 "$pid" 2>/dev/null || fail "a server or client has exited"; done
}

fail() {
	tail -n 5 ./*.log >&2
	echo "error: $1" >&2
	exit 1
}

cpu_ms() {
	local pid
	for pid in ${servers[$1]}; do cat "/proc/$pid/stat"; done |
		awk -v hz="$(getconf CLK_TCK)" '{ ticks += $14 + $15 } END { printf "%d", ticks * 1000 / hz }'
}

build
start_cluster old 127.0.1
start_cluster new 127.0.2
for side in old new; do
	TENURE_ENDPOINTS="${endpoints[$side]}" "./$side" -clients "$client_count" &>"$side.log" &
	started+=($!)
done
for side in old new; do await grep -x ready "$side.log"; done
# Probes begin when a watch has been quiet for some seconds.
sleep 10
for side in old new; do before[$side]="$(cpu_ms "$side")"; done
sleep "$seconds"
check_running
for side in old new; do used[$side]=$(($(cpu_ms "$side") - ${before[$side]})); done
((${used[old]} > 0)) || fail "the CPU time is too short to measure; use more clients or seconds"

echo "server CPU time in $seconds s (clients: $client_count, members: $member_count)"
echo "$commit: ${used[old]} ms"
echo "working tree: ${used[new]} ms"
awk "BEGIN { printf \"ratio: %.2f\n\", ${used[new]} / ${used[old]} }"
