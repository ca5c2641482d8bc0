#!/usr/bin/env bash
# Compares the performance of Tenure and etcd, and writes the results as Markdown tables. docs/internals/benchmarks.md shows
# them. Each workload runs on two new servers on this machine. They use free loopback ports, and keep their data in one
# temporary directory, so on the same disk.
#
# Tenure is built with the profile `release`. The program in a release is built with `dist`, and uses less CPU time.
#
# Workloads (`tenure bench WORKLOAD --help` has more):
# - clients: 1,000 clients, spread over all members. Each starts at a random time, and renews its lease every third of the TTL.
# - put, get, range, txn, grant, revoke, lock: 64 requests in flight over 4 connections, and 10,000 keys with values of 256 bytes.
# - put --rate, get --rate: requests at even intervals, spread over all members. The gets read 1,000 keys.
# - keepalive: 64 or 1,024 renewals in flight over 16 streams. With "64 clients", each has its own connection, stream and lease.
# - hold: leases with a key each, renewed every third of their TTL for three TTLs or more, then left to expire.
# - expire: leases that expire together or one by one (--apart), while another client puts keys.
# - watch: many watchers of a prefix, with a constant rate of events.
# - cache: one put at a time, in turn below 100 strict caches, below 100 watchers, and elsewhere. Each has its own connection.
# - library-*: Tenure gets the requests through the public API of tenure-client. In the other rows, both servers get etcd's API.
# - far-*, slow-*: three members with a round trip of 20 ms between them, or with 5 ms more for each fsync.
# - connections: 15,000 clients on one member, one server after the other. `ulimit -Hn` must be at least 20,000.
# - store-*: 100,000 values of 4 KiB.
#
# Method:
# - CPU time is the server's user and system time, divided by completed operations. It depends less on other load than throughput does. It
#   is summed over all threads in nanoseconds, because a light load uses only a few clock ticks per second.
# - Everyday load runs on both servers at the same time, for 10 or 30 s after a warm-up. Its CPU time includes all background work. The
#   latency of periodic renewals includes a deliberate delay, so that they share an fsync.
# - Other workloads measure both servers in turn, for five rounds after a warm-up. The order alternates, because the server that is
#   measured first needs a little more CPU time. Deferred work counts if it is done within 150 ms after a round. In the output of `tenure
#   bench`, the line "with idle time" includes all work until the end of the run. hold and expire measure one server after the other.
# - Disk writes are write_bytes minus cancelled_write_bytes from /proc/PID/io, averaged over all members and extrapolated to a day. They
#   exclude the file system's journal. The figure is too high if the kernel caches a file in large folios, because the kernel counts the
#   whole folio when one block changes. Renewals reach the checkpoint every 30 s, so shorter workloads can be off by 0.5 GB a day.
# - Memory is resident memory, as the mean of 10 s in hold. Memory per lease is the difference between 100,000 keys with and without
#   leases. It needs a new server, because an old one first reuses freed memory.
# - Memory per client is the growth of resident memory, divided by the clients. Each has a connection, a stream and a lease.
# - Distance comes from a proxy in front of each peer port, which holds all data for 10 ms in each direction (scripts/slow.py, in Python 3).
# - The slow disk is a seccomp filter that holds each fsync and fdatasync for 5 ms before it runs (also slow.py). No other system call
#   stops. Writes with O_DSYNC are not delayed: Tenure has one per checkpoint, and neither server uses them for its log.
# - Delay is the time from the end of the TTL, counted from the last renewal's response, until a watcher sees the deletion. "Early" means
#   less than a TTL after this renewal was sent.
# - Restart runs from the start of the process after `kill -9` to the first linearizable read.
# - Percentiles have a relative error of at most 1/128.
# - Throughput is limited by the whole machine, because the load generator competes with the servers for CPU time.
# - With TLS, both servers run with --cert-file and --key-file, and the load generator with --cacert.
#
# scripts/bench-all.sh runs this script and the other benchmarks of the page.
#
# More benchmarks:
# - scripts/sizing.py: the mixed loads of the sizing page, and a million leases through a failover
# - `tenure bench leases`: tenure.v1 with 1,000,000 leases, with children, and with a TTL of 100 ms
# - `tenure bench put --total 1000000 --keys 1000000 --keep`: fills a server, so that you can time a large range or a backup
# - scripts/memory.sh: memory with large values, and a store that is larger than the memory
# - scripts/gateway.sh: puts and gets as JSON
# - scripts/agent.sh: the agent against Consul, and checks of web sessions
# - scripts/envoy.sh: how long Envoy uses a dead instance, with xDS and with Consul's DNS
# - scripts/xds.sh: how fast an expiry reaches the agent's xDS subscribers
# - scripts/delays.sh: how long the most expensive requests delay the renewals of another client
# - scripts/probes.sh: what idle clients cost the server, compared with an earlier library
# - scripts/failover.sh: elections after the leader is killed or paused
# - scripts/catch-up.sh: a follower that is a gigabyte behind
# - `cargo bench -p tenure-state`: apply, renewal and expiry without a server
# - `cargo run --release -p tenure-agent --example readers -- http://127.0.0.1:2379`: how fast a configuration reaches 1,000 readers
set -euo pipefail

usage() {
	cat <<-'END'
		usage: scripts/bench.sh [--only REGEXP] [--quick] [--long] [--results DIR [--no-run]] [--out FILE] [--docs]

		  --only      run only workloads with matching names, also long ones
		  --quick     use fewer leases and keys and less time, only to check that everything works
		  --long      also run the long workloads, which take 25 minutes: expire-100000, restart and leases
		  --results   directory for the JSON results (default: a temporary directory, which is deleted). It keeps the
		              results of workloads that do not run, so --only can repeat some
		  --no-run    measure nothing, and only use the saved results
		  --out       file for the Markdown tables with all figures and goals (default: standard output)
		  --docs      also rewrite the results in docs/internals/benchmarks.md, and its chart

		The default run takes 25 minutes. The exit code is 1 if a workload failed or missed a goal.

		environment:
		  TENURE_BIN            use this tenure binary instead of building one
		  TENURE_LOAD_BIN       use this tenure binary for the load and the tables, for example to measure an older server
		  TENURE_OLD            in clusters of three, one member runs this older tenure binary
		  TENURE_OLD_ROLE       the role of this member: follower (default) or leader
		  ETCD_BIN              use this etcd binary instead of the one that scripts/compat.sh builds
		  TENURE_COMPAT_CACHE   directory where scripts/compat.sh keeps etcd (default: .compat in the repository)
		  BENCH_NICE            niceness of servers and load. On a shared machine, use a negative one such as -10, which
		                        needs root. Otherwise, latencies include the time in which the server could not run
		  TMPDIR                directory for the data of the servers
	END
}

only="" quick="" results="" out="" long="" docs="" no_run=""
while [ $# -gt 0 ]; do
	case "$1" in
	--only) only="${2:?--only needs a value}" && shift 2 ;;
	--results) results="${2:?--results needs a value}" && shift 2 ;;
	--out) out="${2:?--out needs a value}" && shift 2 ;;
	--quick) quick=1 && shift ;;
	--long) long=1 && shift ;;
	--docs) docs=1 && shift ;;
	--no-run) no_run=1 && shift ;;
	-h | --help) usage && exit 0 ;;
	*) usage >&2 && exit 2 ;;
	esac
done

root="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)"
say() { echo "bench: $*" >&2; }
refuse() { say "$*" && exit 2; }

old="${TENURE_OLD:-}" old_role="${TENURE_OLD_ROLE:-follower}"
[[ "$old_role" =~ ^(follower|leader)$ ]] || refuse "TENURE_OLD_ROLE must be follower or leader"
[ -z "$docs" ] || [ -z "$old" ] || refuse "the page does not show clusters with an older member; unset TENURE_OLD"
[ -z "$no_run" ] || [ -d "$results" ] || refuse "--no-run needs --results with an existing directory"
[ -z "$docs" ] || [ -z "$only" ] || [ -n "$results" ] || refuse "--docs with --only needs --results with the other results"

tenure="${TENURE_BIN:-}"
if [ -z "$tenure" ]; then
	say "building tenure"
	(cd "$root" && cargo build --release --bin tenure)
	tenure="${CARGO_TARGET_DIR:-$root/target}/release/tenure"
fi
load="${TENURE_LOAD_BIN:-$tenure}"
etcd="${ETCD_BIN:-}"
if [ -z "$etcd" ] && [ -z "$no_run" ]; then
	cache="${TENURE_COMPAT_CACHE:-$root/.compat}"
	release="$(cksum <"$root/compat/tools/go.sum" | cut -d' ' -f1)"
	etcd="$cache/tools-$release/etcd"
	if [ ! -x "$etcd" ]; then
		say "building etcd (two minutes, once)"
		mkdir -p "$(dirname "$etcd")"
		(cd "$root/compat/tools" && go build -trimpath -ldflags '-s -w' -o "$(dirname "$etcd")/" ./etcd)
	fi
fi
for program in "$tenure" "$load" ${etcd:+"$etcd"} ${old:+"$old"}; do
	[ -x "$program" ] || refuse "no such program: $program"
done

work="$(mktemp -d)"
results="${results:-$work/results}"
mkdir -p "$results"
running=()
# The servers get no time to stop, because a member of etcd takes seconds to hand over its leadership.
stop_all() {
	{
		for pid in ${running[@]+"${running[@]}"}; do kill -9 "$pid" || true; done
		for pid in ${running[@]+"${running[@]}"}; do wait "$pid" || true; done
	} 2>/dev/null
	running=()
}
trap 'stop_all; rm -rf "$work"' EXIT
trap 'exit 130' INT TERM

# Sets $port and $peer to two free ports. If another process takes one before the server does, the server does not
# start, and this script exits.
peer=$((20000 + RANDOM % 10000))
free_ports() {
	while :; do
		port=$((peer + 1)) peer=$((peer + 2))
		is_taken "$port" || is_taken "$peer" || return 0
	done
}
is_taken() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

# The URL scheme for clients, and the TLS flags of servers and clients. Only run_tls changes them.
scheme=http server_tls=() client_tls=()

# The round trip between members, and the added time of an fsync. Only run_far and run_slow set them.
round_trip_ms="" fsync_ms=""

# start NAME DIR PORT PEER_PORT: starts a server, sets $pid and waits until it serves.
start() {
	launch "$1" "$2" "$3" "$4" n1 "n1=http://127.0.0.1:$4"
	serving "$1" "$2" "$3" "$pid"
}

# launch tenure|old|etcd DIR PORT PEER_PORT MEMBER CLUSTER [PROXY_PORT]: starts a server and sets $pid.
launch() {
	local client="$scheme://127.0.0.1:$3" peer="http://127.0.0.1:$4" command
	case "$1" in
	tenure) command=("$tenure" serve) ;;
	old) command=("$old" serve) ;;
	etcd) command=("$etcd") ;;
	esac
	[ -z "$fsync_ms" ] || command=("$root/scripts/slow.py" disk "$fsync_ms" "${command[@]}")
	# nice and slow.py replace themselves with the server, so $pid is the measured process.
	command=(nice -n "${BENCH_NICE:-0}" "${command[@]}")
	"${command[@]}" --name "$5" --data-dir "$2" --listen-client-urls "$client" --advertise-client-urls "$client" \
		--listen-peer-urls "$peer" --initial-advertise-peer-urls "http://127.0.0.1:${7:-$4}" --initial-cluster "$6" \
		--quota-backend-bytes 8589934592 --log-level error ${server_tls[@]+"${server_tls[@]}"} >>"$2.log" 2>&1 &
	pid=$!
	running+=("$pid")
}

# serving NAME DIR PORT PID: waits until a linearizable read succeeds.
serving() {
	local end=$((SECONDS + 60))
	until "$load" get -p bench-probe --endpoints "$scheme://127.0.0.1:$3" --command-timeout 1s \
		${client_tls[@]+"${client_tls[@]}"} >/dev/null 2>&1; do
		kill -0 "$4" 2>/dev/null || { say "$1 did not start:" && tail -n 5 "$2.log" >&2 && exit 1; }
		[ "$SECONDS" -lt "$end" ] || { say "$1 does not serve" && exit 1; }
		sleep 0.01
	done
}

number=0 missed=()
# pair: starts a new server of each kind, and sets $tenure_port and $etcd_port.
pair() {
	free_ports && tenure_port="$port" tenure_peer="$peer"
	start tenure "$work/tenure-$number" "$tenure_port" "$tenure_peer"
	free_ports && etcd_port="$port" etcd_peer="$peer"
	start etcd "$work/etcd-$number" "$etcd_port" "$etcd_peer"
}

# Says what is measured where. It is saved with each result, because the results of one page must agree in it.
setup() {
	echo "Measured on $(date -u +%Y-%m-%d) with \`scripts/bench.sh${quick:+ --quick}\`${old:+ and an older $old_role}:" \
		"Tenure $("$tenure" --version | sed -n 's/^Tenure Version: //p') and etcd $("$etcd" --version | sed -n '1s/.*: //p')" \
		"shared $(nproc) cores ($(sed -n 's/^model name.*: //p' /proc/cpuinfo | head -n 1), Linux $(uname -r | cut -d. -f1,2))" \
		"and a disk with the load generator${BENCH_NICE:+, at niceness $BENCH_NICE}."
}
[ -n "$no_run" ] || setup="$(setup)"

# chosen NAME: whether to run this workload. If so, it sets $document, the file for its results.
chosen() {
	# Also count skipped workloads, so that file names stay the same and several runs can share a directory.
	number=$((number + 1))
	[ -z "$no_run" ] && [[ "$1" =~ $only ]] || return 1
	say "$1 (after $SECONDS s)"
	document="$results/$(printf %02d "$number")-$1.json"
	rm -f "$results"/[0-9][0-9]-"$1".{json,setup}
	echo "$setup" >"${document%.json}.setup"
}

# measure NAME ARGUMENTS…: runs one workload on the current servers, then deletes them.
measure() {
	local name="$1" status=0
	shift
	# --keep saves the cleanup, because the servers are deleted with their directories.
	nice -n "${BENCH_NICE:-0}" "$load" bench "$@" --keep --json "$document" >&2 || status=$?
	# Exit code 1 with a document means a missed goal, which the document contains. Without a document, it was an error.
	[ -s "$document" ] || say "$name failed with $status"
	[ "$status" -eq 0 ] || missed+=("$name")
	stop_all
	rm -rf "$work"/{tenure,etcd}-"$number"{,-*}
}

# run NAME ARGUMENTS…: runs one workload on a new pair of servers.
run() {
	chosen "$1" || return 0
	pair
	measure "$@" --endpoints "$scheme://127.0.0.1:$tenure_port" --against "$scheme://127.0.0.1:$etcd_port"
}

# run_tls NAME ARGUMENTS…: the same with TLS.
run_tls() {
	local certs="$work/certs"
	local scheme=https client_tls=(--cacert "$certs/ca.pem") server_tls=(--cert-file "$certs/n1.pem" --key-file "$certs/n1.key")
	if [ ! -d "$certs" ] && [ -z "$no_run" ]; then
		{ "$load" cert init --dir "$certs" && "$load" cert member --dir "$certs" n1=127.0.0.1; } >"$work/certs.log" 2>&1 ||
			{ cat "$work/certs.log" >&2 && exit 1; }
	fi
	run "$@" "${client_tls[@]}"
}

# run_alone NAME ARGUMENTS…: runs one workload that etcd does not support on a new server of Tenure.
run_alone() {
	chosen "$1" || return 0
	free_ports
	start tenure "$work/tenure-$number" "$port" "$peer"
	measure "$@" --endpoints "127.0.0.1:$port"
}

# launch_three KIND: starts a new cluster of three, and sets the arrays $ports and $pids.
launch_three() {
	local member kind peers=() advertised=() routes=() list=()
	ports=() pids=()
	for member in 1 2 3; do
		free_ports
		ports+=("$port") peers+=("$peer")
		[ -z "$round_trip_ms" ] || { free_ports && routes+=("$peer:${peers[member - 1]}"); }
		advertised+=("$peer") list+=("n$member=http://127.0.0.1:$peer")
	done
	if [ -n "$round_trip_ms" ]; then
		nice -n "${BENCH_NICE:-0}" "$root/scripts/slow.py" network "$round_trip_ms" "${routes[@]}" &
		running+=("$!")
	fi
	for member in 1 2 3; do
		kind="$1"
		[ "$1-$member" != tenure-1 ] || [ -z "$old" ] || kind=old
		launch "$kind" "$work/$1-$number-$member" "${ports[member - 1]}" "${peers[member - 1]}" "n$member" \
			"$(IFS=, && echo "${list[*]}")" "${advertised[member - 1]}"
		pids+=("$pid")
	done
}

# serving_three KIND PORT PORT PORT PID PID PID: waits for a cluster, and sets $all (the endpoints) and $follower (the
# endpoint of a follower).
serving_three() {
	local member ports=("${@:2:3}") pids=("${@:5:3}")
	for member in 1 2 3; do
		serving "$1" "$work/$1-$number-$member" "${ports[member - 1]}" "${pids[member - 1]}"
	done
	all="127.0.0.1:${ports[0]},127.0.0.1:${ports[1]},127.0.0.1:${ports[2]}"
	[ "$1" = etcd ] || [ -z "$old" ] || give_old_member_its_role "${ports[0]}"
	# The first follower. So requests go through the older member if it follows.
	follower="$(followers "$all" | sed -n 1p)"
	[ -n "$follower" ] || { say "no follower of $1 is known" && exit 1; }
}

followers() { "$load" endpoint status --endpoints "$1" | awk '$4 == "follower" { print $1 }'; }

# give_old_member_its_role PORT: the older member is n1.
give_old_member_its_role() {
	local role successor=n2 end=$((SECONDS + 30))
	[ "$old_role" = follower ] || successor=n1
	while :; do
		role=leader
		[ -z "$(followers "127.0.0.1:$1")" ] || role=follower
		[ "$role" != "$old_role" ] || return 0
		[ "$SECONDS" -lt "$end" ] || { say "the older member does not become $old_role" && exit 1; }
		"$load" move-leader "$successor" --endpoints "$all" >&2 || sleep 0.1
	done
}

# run_three NAME all|follower ARGUMENTS…: runs one workload on two new clusters of three, through all members or through
# one follower. The CPU time is that of all members.
run_three() {
	local name="$1" through="$2" ours ours_ports ours_pids
	shift 2
	chosen "$name" || return 0
	# Both clusters elect their leaders at the same time.
	launch_three tenure
	ours_ports=("${ports[@]}") ours_pids=("${pids[@]}")
	launch_three etcd
	serving_three tenure "${ours_ports[@]}" "${ours_pids[@]}"
	ours="${!through}"
	serving_three etcd "${ports[@]}" "${pids[@]}"
	measure "$name" "$@" --endpoints "$ours" "${ours_pids[@]/#/--pid=}" \
		--against "${!through}" "${pids[@]/#/--against-pid=}"
}

# run_far and run_slow: the same with distant members, and with slow disks.
run_far() { round_trip_ms=20 run_three "$@"; }
run_slow() { fsync_ms=5 run_three "$@"; }

# restart_ms NAME DIR PORT PEER_PORT: measures the time from the start of a filled server to the first linearizable
# read, in ms, and the CPU time, memory and disk space that the process uses by then.
restart_ms() {
	local begun
	begun="$(date +%s%N)"
	start "$1" "$2" "$3" "$4"
	echo $((($(date +%s%N) - begun) / 1000000)) >"$work/restart-$1"
	awk -v ticks="$(getconf CLK_TCK)" '{ print int(($14 + $15) * 1000 / ticks) }' "/proc/$pid/stat" >"$work/restart-cpu-$1"
	awk -v data="$(du -sm "$2" | cut -f1)" '{ mib[$1] = $2 / 1024 }
		END { printf "\"rss_mib\": %d, \"anon_mib\": %d, \"data_mib\": %d", mib["VmRSS:"], mib["RssAnon:"], data }' \
		"/proc/$pid/status" >"$work/restart-sizes-$1"
}

# restart NAME KEYS LEASES [VALUE_BYTES]: fills a pair of servers, kills them, and measures each restart.
restart() {
	chosen "$1" || return 0
	local keys="$2" leases="$3" bytes="${4:-256}" filled
	pair
	for filled in "$tenure_port" "$etcd_port"; do
		"$load" bench put --total "$keys" --keys "$keys" --value-size "$bytes" --in-flight 256 --rounds 1 --duration 10m --keep \
			--endpoints "127.0.0.1:$filled" >/dev/null
		"$load" bench grant --total "$leases" --ttl 1h --in-flight 256 --rounds 1 --duration 10m --keep \
			--endpoints "127.0.0.1:$filled" >/dev/null
	done
	# As in a power failure, the servers cannot prepare for the restart.
	stop_all
	restart_ms tenure "$work/tenure-$number" "$tenure_port" "$tenure_peer"
	stop_all
	restart_ms etcd "$work/etcd-$number" "$etcd_port" "$etcd_peer"
	stop_all
	rm -rf "$work/tenure-$number" "$work/etcd-$number"
	local ours theirs ratio is_short=true is_shorter=true
	ours="$(cat "$work/restart-tenure")" theirs="$(cat "$work/restart-etcd")"
	ratio="$(LC_ALL=C awk "BEGIN { print $ours / $theirs }")"
	[ "$ours" -le 3000 ] || is_short=false
	[ $((ours * 10)) -le $((theirs * 4)) ] || is_shorter=false
	$is_short && $is_shorter || missed+=("$1")
	cat >"$document" <<-END
		{"command": "serve # restart after kill -9, with $keys values of $bytes bytes and $leases leases", "unix_s": $(date +%s),
		 "servers": [$(restarted tenure), $(restarted etcd)], "ratios": {"restart_ms": $ratio},
		 "goals": [{"goal": "restart_ms<=3000", "value": $ours, "met": $is_short},
		           {"goal": "restart_ms.ratio<=0.4", "value": $ratio, "met": $is_shorter}]}
	END
	"$load" bench report "$document" >&2
}

# restarted NAME: the figures of restart_ms, as a server in the JSON of tenure bench.
restarted() {
	printf '{"name": "%s", "endpoint": "", "version": "", "pids": [], "figures": {"restart_ms": %s, "restart_cpu_ms": %s, %s}}' \
		"$1" "$(cat "$work/restart-$1")" "$(cat "$work/restart-cpu-$1")" "$(cat "$work/restart-sizes-$1")"
}

# as_fast_as NAME: sets $as_fast to a goal for the median latency: at most that of Tenure in this earlier workload.
as_fast_as() {
	local median
	median="$(awk -F '[:,] *' '/"latency_p50_ms"/ { print $2; exit }' "$results"/[0-9][0-9]-"$1".json 2>/dev/null || true)"
	as_fast="${median:+--goal=latency_p50_ms<=$median}"
}

scale=1 time=4s lone_time=3s rate_time=10s clients_time=30s short_time=10m
[ -z "$quick" ] || { scale=10 time=1s lone_time=1s rate_time=2s clients_time=4s short_time=1m; }
leases=$((100000 / scale))
cpu='--goal=cpu_us_per_op.ratio<='

# The page finds results by the names of the workloads, and describes their sizes: dev/tenure-bench-page/src/layout.rs.

# Everyday load. Three connections and 63 workers spread the requests evenly over three members.
# The clients send 300 renewals a second. If fewer are answered, the machine is too busy for a result.
holding=(--goal 'lost<=0' --goal 'errors<=0' --goal 'throughput_per_s>=270')
evenly=(--connections 3 --in-flight 63)
run clients clients --duration $clients_time "${cpu}0.33" --goal 'disk_gb_per_day<=10' "${holding[@]}"
run_three three-clients all clients --duration $clients_time "${cpu}0.3" --goal 'disk_gb_per_day<=10' "${holding[@]}"
run_tls tls-clients clients --duration $rate_time "${holding[@]}"
run clients-once clients --stream-per-renewal --duration $rate_time "${holding[@]}"
cheap=(--duration "$rate_time" --goal 'disk_gb_per_day<=10' "${holding[@]}")
run_three three-clients-once all clients --stream-per-renewal "${cheap[@]}" "${cpu}0.6"
run_three three-clients-http all clients --http "${cheap[@]}" "${cpu}0.5"
run_three three-clients-connect all clients --http --connection-per-renewal "${cheap[@]}" "${cpu}0.6"
run put-rate put --rate 50 --duration $rate_time "${cpu}0.33"
run_three three-put-rate all put --rate 50 "${evenly[@]}" --duration $rate_time "${cpu}0.4"
run get-rate get --rate 200 --keys 1000 --duration $rate_time "${cpu}0.33"
run_three three-get-rate all get --rate 200 --keys 1000 "${evenly[@]}" --duration $rate_time "${cpu}0.45"

# One request at a time.
lone=(--in-flight 1 --duration "$lone_time")
run lone-put put "${lone[@]}"
as_fast_as lone-put
run lone-keepalive keepalive --streams 1 --leases 1 "${lone[@]}" "${cpu}1.05" ${as_fast:+"$as_fast"}
run lone-keepalive-many keepalive --streams 1 --leases 1000 "${lone[@]}" ${as_fast:+"$as_fast"}
run lone-keepalive-once keepalive --stream-per-renewal --leases 1 "${lone[@]}"
run_three three-lone-put follower put "${lone[@]}"
as_fast_as three-lone-put
run_three three-lone-keepalive follower keepalive --streams 1 --leases 1 "${lone[@]}" ${as_fast:+"$as_fast"}

# Full load.
run put put --duration $time "${cpu}0.3"
run put-8k put --value-size 8192 --duration $time "${cpu}0.45" --goal 'latency_p99_ms.ratio<=1'
run txn txn --duration $time "${cpu}0.3"
run get get --duration $time "${cpu}0.3"
run range range --duration $time "${cpu}0.25"
run grant grant --duration $time "${cpu}0.3"
run revoke revoke --duration $time "${cpu}0.06"
run revoke-key revoke --attached-keys 1 --duration $time "${cpu}0.15"
run keepalive-64 keepalive --streams 64 --connections 64 --leases 64 --duration $time --goal 'throughput_per_s.ratio>=0.8' \
	--goal 'latency_p50_ms.ratio<=1.2'
run keepalive keepalive --duration $time
run keepalive-1024 keepalive --in-flight 1024 --duration $time "${cpu}0.3"
run lock lock --duration $time "${cpu}0.35"
run_alone lock-waiters lock --waiters 1000 --duration $time --goal 'latency_p99_ms<=10'
run watch watch --duration $time "${cpu}0.3"
run_three three-cache all cache --duration $time --goal 'stale<=0' --goal 'read_ns<=1000' --goal 'write_per_watch<=3'
run_tls tls-put put --duration $time "${cpu}0.45"
run_tls tls-get get --duration $time "${cpu}0.45"
run_tls tls-keepalive-1024 keepalive --in-flight 1024 --duration $time "${cpu}0.45"
run_three three-put all put --duration $time "${cpu}0.3"
run_three three-grant all grant --duration $time "${cpu}0.3"
run_three three-keepalive follower keepalive --duration $time
run_three three-keepalive-1024 follower keepalive --in-flight 1024 --duration $time "${cpu}0.06"

# Tenure's Rust library against etcd's API.
library=(--library --goal 'errors<=0')
run library-put put "${library[@]}" --duration $time "${cpu}0.15"
run library-txn txn "${library[@]}" --duration $time "${cpu}0.15"
run library-get get "${library[@]}" --duration $time "${cpu}0.15"
run library-lock lock "${library[@]}" --duration $time
run_three library-three-put all put "${library[@]}" --duration $time
run library-lone-put put "${library[@]}" "${lone[@]}"
run library-lone-lock lock "${library[@]}" "${lone[@]}"
run library-clients clients --library "${cheap[@]}"
run_three library-three-clients all clients --library "${cheap[@]}"

# Leases, memory and restart. `hold` does not wait until all leases have expired, which takes etcd three minutes.
run hold hold --leases $leases --ttl 10s --wait 1s "${cpu}0.3" --goal 'lost<=0' --goal 'bytes_per_lease<=400' --goal 'early<=0'
run expire-single expire --leases $((200 / scale)) --apart 25ms --ttl 1s --goal 'late_p99_ms<=20' --goal 'early<=0' \
	--goal 'granted_ttl_s<=1'
run expire-10000 expire --leases $((10000 / scale)) --ttl 5s --goal 'last_late_ms<=300' --goal 'early<=0' \
	--goal "revisions>=$((10000 / scale))" --goal 'put_p99_ms<=50'
run_alone leases-renew leases --only renew
run history put --total $((50000 / scale)) --rounds 1 --duration 1m
restart restart-small $((200000 / scale)) $((20000 / scale))

# Distant members and slow disks. The delay determines the latency, so one short round is enough.
brief=(--rounds 1 --duration 2s --goal 'errors<=0')
no_slower='--goal=latency_p50_ms.ratio<=1.1'
run_far far-lone-put follower put --in-flight 1 "${brief[@]}" "$no_slower"
run_far far-lone-get follower get --in-flight 1 --keys 1 "${brief[@]}" "$no_slower"
run_far far-lone-keepalive follower keepalive --in-flight 1 --streams 1 --leases 1 "${brief[@]}"
run_far far-put all put --connections 3 "${brief[@]}" "$no_slower"
run_far far-get all get --connections 3 --keys 64 "${brief[@]}" "$no_slower"
run_far far-clients all clients --duration $rate_time "${holding[@]}"
run_slow slow-lone-put follower put --in-flight 1 "${brief[@]}" "$no_slower"
run_slow slow-lone-keepalive follower keepalive --in-flight 1 --streams 1 --leases 1 "${brief[@]}"
run_slow slow-put all put --connections 3 "${brief[@]}" "$no_slower"
run_slow slow-clients all clients --duration $rate_time "${holding[@]}"

# Many connections, and a large store.
run connections clients --clients $((15000 / scale)) --duration $clients_time "${holding[@]}" --goal 'kib_per_client.ratio<=0.33'
values=$((100000 / scale))
store=(--keys "$values" --value-size 4096 --goal 'errors<=0')
run store-put put "${store[@]}" --total $values --duration 5m
run store-get get "${store[@]}" --duration $lone_time
restart store-restart $values 1 4096

if [ -n "$long$only" ]; then
	run expire-100000 expire --leases $leases --ttl 30s --goal 'last_late_ms<=1500' --goal 'early<=0' \
		--goal "revisions>=$leases" --goal 'put_p99_ms<=50'
	restart restart $((1000000 / scale)) $leases
	run_alone leases leases --leases $((1000000 / scale)) --duration $short_time
fi

documents=("$results"/*.json)
[ -e "${documents[0]}" ] || { say "there are no results" && exit 1; }
setups="$(sort -u "$results"/*.setup)"
markdown() { echo "$setups" && echo && "$load" bench report "${documents[@]}"; }
if [ -n "$out" ]; then markdown >"$out"; else markdown; fi
if [ -n "$docs" ]; then
	[ "$(wc -l <<<"$setups")" -eq 1 ] || refuse "the page needs results of one day and machine, but these are mixed:"$'\n'"$setups"
	cargo run --quiet --manifest-path "$root/Cargo.toml" -p tenure-bench-page -- \
		"$root/docs/internals/benchmarks.md" "$setups" "${documents[@]}"
fi
[ ${#missed[@]} -eq 0 ] || { say "failed or missed a goal: ${missed[*]}" && exit 1; }
