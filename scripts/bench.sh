#!/usr/bin/env bash
# Compares the performance of Tenure and etcd, and writes the results as Markdown tables. docs/benchmarks.md explains
# them. Each workload runs on two new servers on this machine. They use free loopback ports, and keep their data in one
# temporary directory, so on the same disk.
set -euo pipefail

usage() {
	cat <<-'END'
		usage: scripts/bench.sh [--only REGEXP] [--quick] [--results DIR] [--out FILE]

		  --only      run only workloads with matching names
		  --quick     use a tenth of the leases, keys and time, only to check that everything works
		  --results   directory for the JSON results (default: a temporary directory, which is deleted)
		  --out       file for the Markdown tables (default: standard output)

		environment:
		  TENURE_BIN            use this tenure binary instead of building one
		  ETCD_BIN              use this etcd binary instead of the one that scripts/compat.sh builds
		  TENURE_COMPAT_CACHE   directory where scripts/compat.sh keeps etcd (default: .compat in the repository)
		  BENCH_NICE            niceness of servers and load. On a shared machine, use a negative one such as -10, which
		                        needs root. Otherwise, latencies include the time in which the server could not run
		  TMPDIR                directory for the data of the servers
	END
}

only="" quick="" results="" out=""
while [ $# -gt 0 ]; do
	case "$1" in
	--only) only="${2:?--only needs a value}" && shift 2 ;;
	--results) results="${2:?--results needs a value}" && shift 2 ;;
	--out) out="${2:?--out needs a value}" && shift 2 ;;
	--quick) quick=1 && shift ;;
	-h | --help) usage && exit 0 ;;
	*) usage >&2 && exit 2 ;;
	esac
done

root="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)"
say() { echo "bench: $*" >&2; }

tenure="${TENURE_BIN:-}"
if [ -z "$tenure" ]; then
	say "building tenure"
	(cd "$root" && cargo build --release --bin tenure)
	tenure="${CARGO_TARGET_DIR:-$root/target}/release/tenure"
fi
etcd="${ETCD_BIN:-}"
if [ -z "$etcd" ]; then
	cache="${TENURE_COMPAT_CACHE:-$root/.compat}"
	release="$(cksum <"$root/compat/tools/go.sum" | cut -d' ' -f1)"
	etcd="$cache/tools-$release/etcd"
	if [ ! -x "$etcd" ]; then
		say "building etcd (two minutes, once)"
		mkdir -p "$(dirname "$etcd")"
		(cd "$root/compat/tools" && go build -trimpath -ldflags '-s -w' -o "$(dirname "$etcd")/" ./etcd)
	fi
fi
for program in "$tenure" "$etcd"; do
	[ -x "$program" ] || { say "no such program: $program" && exit 2; }
done

work="$(mktemp -d)"
results="${results:-$work/results}"
mkdir -p "$results"
running=()
stop_all() {
	for pid in ${running[@]+"${running[@]}"}; do kill "$pid" 2>/dev/null || true; done
	for pid in ${running[@]+"${running[@]}"}; do wait "$pid" 2>/dev/null || true; done
	running=()
}
trap 'stop_all; rm -rf "$work"' EXIT
trap 'exit 130' INT TERM

# Prints a free port. If another process takes it before the server does, the server does not start, and this script
# exits.
free_port() {
	local port
	while :; do
		port=$((20000 + RANDOM % 12000))
		(exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null || { echo "$port" && return; }
	done
}

# start NAME DIR PORT PEER_PORT: starts a server, sets $pid and waits until it serves.
start() {
	launch "$1" "$2" "$3" "$4" n1 "n1=http://127.0.0.1:$4"
	serving "$1" "$2" "$3" "$pid"
}

# launch NAME DIR PORT PEER_PORT MEMBER CLUSTER: starts a server and sets $pid.
launch() {
	local client="http://127.0.0.1:$3" peer="http://127.0.0.1:$4" command=("$etcd")
	[ "$1" = etcd ] || command=("$tenure" serve)
	# nice replaces itself with the server, so $pid is the measured process.
	command=(nice -n "${BENCH_NICE:-0}" "${command[@]}")
	"${command[@]}" --name "$5" --data-dir "$2" --listen-client-urls "$client" --advertise-client-urls "$client" \
		--listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" --initial-cluster "$6" \
		--quota-backend-bytes 8589934592 --log-level error >>"$2.log" 2>&1 &
	pid=$!
	running+=("$pid")
}

# serving NAME DIR PORT PID: waits until a linearizable read succeeds.
serving() {
	local end=$((SECONDS + 60))
	until "$tenure" get -p bench-probe --endpoints "127.0.0.1:$3" --command-timeout 1s >/dev/null 2>&1; do
		kill -0 "$4" 2>/dev/null || { say "$1 did not start:" && tail -n 5 "$2.log" >&2 && exit 1; }
		[ "$SECONDS" -lt "$end" ] || { say "$1 does not serve" && exit 1; }
		sleep 0.01
	done
}

number=0 missed=0
# pair: starts a new server of each kind, and sets $tenure_port and $etcd_port.
pair() {
	tenure_port="$(free_port)" tenure_peer="$(free_port)"
	start tenure "$work/tenure-$number" "$tenure_port" "$tenure_peer" && tenure_pid="$pid"
	etcd_port="$(free_port)" etcd_peer="$(free_port)"
	start etcd "$work/etcd-$number" "$etcd_port" "$etcd_peer" && etcd_pid="$pid"
}

# chosen NAME: whether to run this workload.
chosen() {
	# Also count skipped workloads, so that file names stay the same and several runs can share a directory.
	number=$((number + 1))
	[[ "$1" =~ $only ]] || return 1
	say "$1"
}

# measure NAME ARGUMENTS…: runs one workload on the current servers, then deletes them.
measure() {
	local document name="$1" status=0
	document="$results/$(printf %02d "$number")-$1.json"
	shift
	rm -f "$document"
	# --keep saves the cleanup, because the servers are deleted with their directories.
	nice -n "${BENCH_NICE:-0}" "$tenure" bench "$@" --keep --json "$document" >&2 || status=$?
	# Exit code 1 with a document means a missed goal, which the document contains. Without a document, it was an error.
	[ -s "$document" ] || say "$name failed with $status"
	[ "$status" -eq 0 ] || missed=1
	stop_all
	rm -rf "$work"/{tenure,etcd}-"$number"{,-*}
}

# run NAME ARGUMENTS…: runs one workload on a new pair of servers.
run() {
	chosen "$1" || return 0
	pair
	measure "$@" --endpoints "127.0.0.1:$tenure_port" --against "127.0.0.1:$etcd_port"
}

# run_alone NAME ARGUMENTS…: runs one workload that etcd does not support on a new server of Tenure.
run_alone() {
	chosen "$1" || return 0
	tenure_port="$(free_port)" tenure_peer="$(free_port)"
	start tenure "$work/tenure-$number" "$tenure_port" "$tenure_peer"
	measure "$@" --endpoints "127.0.0.1:$tenure_port"
}

# three KIND: starts a new cluster of three, and sets $all (the endpoints), $follower (the endpoint of a follower) and
# $pids (an array).
three() {
	local member port peer ports=() peers=() list=()
	for member in 1 2 3; do
		port="$(free_port)" peer="$(free_port)"
		ports+=("$port") peers+=("$peer") list+=("n$member=http://127.0.0.1:$peer")
	done
	pids=()
	for member in 1 2 3; do
		launch "$1" "$work/$1-$number-$member" "${ports[member - 1]}" "${peers[member - 1]}" "n$member" \
			"$(IFS=, && echo "${list[*]}")"
		pids+=("$pid")
	done
	for member in 1 2 3; do
		serving "$1" "$work/$1-$number-$member" "${ports[member - 1]}" "${pids[member - 1]}"
	done
	all="127.0.0.1:${ports[0]},127.0.0.1:${ports[1]},127.0.0.1:${ports[2]}"
	follower="$("$tenure" endpoint status --endpoints "$all" | awk '$4 == "follower" { print $1; exit }')"
	[ -n "$follower" ] || { say "no follower of $1 is known" && exit 1; }
}

# run_three NAME all|follower ARGUMENTS…: runs one workload on two new clusters of three, through all members or through
# one follower. The CPU time is that of all members.
run_three() {
	local name="$1" through="$2" ours ours_pids
	shift 2
	chosen "$name" || return 0
	three tenure
	ours="${!through}" ours_pids=("${pids[@]/#/--pid=}")
	three etcd
	measure "$name" "$@" --endpoints "$ours" "${ours_pids[@]}" \
		--against "${!through}" "${pids[@]/#/--against-pid=}"
}

# restart_ms NAME DIR PORT PEER_PORT: measures the time from the start of a filled server to the first linearizable
# read, in ms, and the CPU time that the process used until then.
restart_ms() {
	local begun
	begun="$(date +%s%N)"
	start "$1" "$2" "$3" "$4"
	echo $((($(date +%s%N) - begun) / 1000000)) >"$work/restart-$1"
	awk -v ticks="$(getconf CLK_TCK)" '{ print int(($14 + $15) * 1000 / ticks) }' "/proc/$pid/stat" >"$work/restart-cpu-$1"
}

restart() {
	[[ restart =~ $only ]] || return 0
	local keys=$((1000000 / scale)) leases=$((100000 / scale)) port
	say "restart with $keys keys and $leases leases"
	pair
	for port in "$tenure_port" "$etcd_port"; do
		"$tenure" bench put --total "$keys" --keys "$keys" --in-flight 256 --rounds 1 --duration 10m --keep \
			--endpoints "127.0.0.1:$port" >/dev/null
		"$tenure" bench grant --total "$leases" --ttl 1h --in-flight 256 --rounds 1 --duration 10m --keep \
			--endpoints "127.0.0.1:$port" >/dev/null
	done
	# As in a power failure, the servers cannot prepare for the restart.
	kill -9 "$tenure_pid" "$etcd_pid"
	wait "$tenure_pid" "$etcd_pid" 2>/dev/null || true
	running=()
	restart_ms tenure "$work/tenure-$number" "$tenure_port" "$tenure_peer"
	stop_all
	restart_ms etcd "$work/etcd-$number" "$etcd_port" "$etcd_peer"
	stop_all
	rm -rf "$work/tenure-$number" "$work/etcd-$number"
	local ours theirs result=met
	ours="$(cat "$work/restart-tenure")" theirs="$(cat "$work/restart-etcd")"
	[ "$ours" -le 3000 ] && [ $((ours * 10)) -le $((theirs * 4)) ] || { result=MISSED && missed=1; }
	{
		echo "### Restart after kill -9, with $keys keys of 256 bytes and $leases leases"
		echo
		echo "| | tenure | etcd |"
		echo "| --- | ---: | ---: |"
		echo "| first linearizable read after, ms | $ours | $theirs |"
		echo "| processor time until then, ms | $(cat "$work/restart-cpu-tenure") | $(cat "$work/restart-cpu-etcd") |"
		echo
		echo "Goal: at most 3000 ms, and at most 0.4 of etcd's time: $result."
	} | tee "$results/restart.md" >&2
}

scale=1 time=10s events_time=10s short_time=10m
[ -z "$quick" ] || { scale=10 time=2s events_time=3s short_time=1m; }
leases=$((100000 / scale))

run put put --duration $time --goal 'cpu_us_per_op.ratio<=0.3'
run txn txn --duration $time --goal 'cpu_us_per_op.ratio<=0.3'
run get get --duration $time --goal 'cpu_us_per_op.ratio<=0.32'
run range range --duration $time --goal 'cpu_us_per_op.ratio<=0.25'
run grant grant --duration $time --goal 'cpu_us_per_op.ratio<=0.3'
run revoke revoke --duration $time --goal 'cpu_us_per_op.ratio<=0.06'
run revoke-key revoke --attached-keys 1 --duration $time --goal 'cpu_us_per_op.ratio<=0.15'
run keepalive keepalive --duration $time
run keepalive-1024 keepalive --in-flight 1024 --duration $time --goal 'cpu_us_per_op.ratio<=0.3'
run lock lock --duration $time --goal 'cpu_us_per_op.ratio<=0.35'
run_alone lock-waiters lock --waiters 1000 --duration $time --goal 'latency_p99_ms<=10'
run watch watch --duration $events_time --goal 'cpu_us_per_op.ratio<=0.35'
run hold hold --leases $leases --ttl 10s --goal 'cpu_us_per_op.ratio<=0.3' --goal 'lost<=0' --goal 'bytes_per_lease<=400' --goal 'early<=0'
run expire-single expire --leases $((200 / scale)) --apart 25ms --ttl 1s --goal 'late_p99_ms<=20' --goal 'early<=0' \
	--goal 'granted_ttl_s<=1'
run expire-10000 expire --leases $((10000 / scale)) --ttl 10s --goal 'last_late_ms<=300' --goal 'early<=0' \
	--goal "revisions>=$((10000 / scale))" --goal 'put_p99_ms<=50'
run expire-100000 expire --leases $leases --ttl 30s --goal 'last_late_ms<=1500' --goal 'early<=0' \
	--goal "revisions>=$leases" --goal 'put_p99_ms<=50'
restart
run_three three-put all put --duration $time --goal 'cpu_us_per_op.ratio<=0.3'
run_three three-grant all grant --duration $time --goal 'cpu_us_per_op.ratio<=0.3'
run_three three-keepalive follower keepalive --duration $time
run_three three-keepalive-1024 follower keepalive --in-flight 1024 --duration $time --goal 'cpu_us_per_op.ratio<=0.06'
run_alone leases leases --leases $((1000000 / scale)) --duration $short_time

markdown() {
	echo "Measured on $(date -u +%Y-%m-%d) with \`scripts/bench.sh${quick:+ --quick}\`, tenure at" \
		"$(git -C "$root" rev-parse --short HEAD), $("$etcd" --version | head -n 1 | tr 'A-Z' 'a-z')," \
		"$(nproc) cores ($(sed -n 's/^model name.*: //p' /proc/cpuinfo | head -n 1)), Linux $(uname -r)."
	local documents=("$results"/*.json)
	if [ -e "${documents[0]}" ]; then
		echo
		"$tenure" bench report "${documents[@]}"
	fi
	if [ -e "$results/restart.md" ]; then
		echo
		cat "$results/restart.md"
	fi
}
if [ -n "$out" ]; then markdown >"$out"; else markdown; fi
exit "$missed"
