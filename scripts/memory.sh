#!/usr/bin/env bash
# Compares the anonymous memory of Tenure and etcd for values of 8 KiB, and tries a store that is larger than Tenure's memory.
#
#   scripts/memory.sh [updates] [large]    by default both
#
# updates: 30,000 values, each written six times, with default flags. Prints the peak, and the figure 10 s after the last put.
# large: 4 GiB under `ulimit -d` of 512 MiB: random gets, a restart, a restore, and a new member. Needs 20 GiB of disk.
#
# TENURE_BIN is the program (default: target/release/tenure). etcd must be on the PATH. Needs Linux.
set -euo pipefail

root="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)"
tenure="$(realpath -e "${TENURE_BIN:-$root/target/release/tenure}")"
scratch="$(mktemp -d)"
trap 'status=$?; ((status == 0)) || tail -n 5 ./*.log; exec 2>/dev/null; kill -KILL $(jobs -p) || true; wait; rm -rf "$scratch"' EXIT
cd "$scratch"
declare -A pids hosts=([tenure]=127.0.1.1 [etcd]=127.0.1.2 [added]=127.0.1.3)
limited=(prlimit --data=$((512 << 20)) "$tenure")
quota=--quota-backend-bytes=$((8 << 30))

# start NAME COMMAND…
start() {
	local url="http://${hosts[$1]}"
	"${@:2}" --name "$1" --data-dir "$1" --listen-client-urls "$url:23790" --advertise-client-urls "$url:23790" \
		--listen-peer-urls "$url:23800" --initial-advertise-peer-urls "$url:23800" &>"$1.log" &
	pids[$1]=$!
	while anonymous_mib "$1"; do sleep 0.2; done >"$1.samples" 2>/dev/null &
	await "$1" get ready --prefix --serializable
}

stop() {
	kill "${pids[$1]}"
	wait "${pids[$1]}" || true
}

ask() { "$tenure" --endpoints "${hosts[$1]}:23790" "${@:2}"; }

await() {
	until ask "$@" &>/dev/null; do
		kill -0 "${pids[$1]}"
		sleep 0.5
	done
}

anonymous_mib() { awk '$1 == "RssAnon:" { print int($2 / 1024) }' "/proc/${pids[$1]}/status"; }

# report NAME STEP
report() {
	echo "$2: $1 has $(anonymous_mib "$1") MiB, at most $(sort -n "$1.samples" | tail -1) MiB, after $SECONDS s"
	SECONDS=0
}

key_count() { ask "$1" get '' --prefix --count-only --serializable; }

updates() {
	local name
	start tenure "$tenure" serve
	start etcd etcd
	for name in tenure etcd; do
		ask "$name" bench put --keys 30000 --value-size 8192 --total 180000 --duration 10m --rounds 1 --keep | grep -iE 'operations|error|fail' || true
		sleep 10
		report "$name" updates
		stop "$name"
		rm -r "$name"
	done
}

large() {
	local count peers="tenure=http://${hosts[tenure]}:23800"
	start tenure "${limited[@]}" serve "$quota"
	start etcd etcd "$quota"
	ask tenure bench get --against "${hosts[etcd]}:23790" --keys $((1 << 19)) --value-size 8192 --keep
	report tenure gets
	report etcd gets
	count="$(key_count tenure)"
	stop etcd
	rm -r etcd

	stop tenure
	start tenure "${limited[@]}" serve "$quota"
	report tenure restart

	"${limited[@]}" --endpoints "${hosts[tenure]}:23790" snapshot save backup
	stop tenure
	rm -r tenure
	"${limited[@]}" snapshot restore backup --data-dir tenure --name tenure --initial-cluster "$peers" \
		--initial-advertise-peer-urls "${peers#*=}"
	rm backup
	start tenure "${limited[@]}" serve "$quota"
	report tenure "backup and restore"

	ask tenure member add added --learner --peer-urls "http://${hosts[added]}:23800" >/dev/null
	start added "${limited[@]}" serve "$quota" --initial-cluster-state existing --initial-cluster "$peers,added=http://${hosts[added]}:23800"
	until [ "$(key_count added)" = "$count" ]; do
		kill -0 "${pids[added]}"
		sleep 1
	done
	report added "a new member with $count keys"
}

(($#)) || set -- updates large
for workload in "$@"; do
	case "$workload" in
	updates | large) "$workload" ;;
	*) echo "usage: scripts/memory.sh [updates] [large]" >&2 && exit 2 ;;
	esac
done
