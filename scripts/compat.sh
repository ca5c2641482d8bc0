#!/usr/bin/env bash
# Tests the server with etcd's clients: scripts of etcdctl commands, and Go tests with the official client. All tests
# also run against etcd, which is the reference. So do the tests of the Rust client's locks. compat/README.md explains the
# parts.
set -euo pipefail

usage() {
	cat <<-'END'
		usage: scripts/compat.sh [--server tenure|etcd|both] [--filter REGEXP]
		                         [--suite etcdctl|client|cluster|recipes] [--skip SUITE]

		  --server   the server to test (default: both, first etcd, then tenure)
		  --filter   run only tests and scripts with matching names, ignoring case; skips the check for unused differences
		  --suite    run only this suite; skips the check for unused differences
		  --skip     do not run this suite

		environment:
		  TENURE_BIN            use this tenure binary instead of building one
		  TENURE_COMPAT_CACHE   directory for the built etcd and etcdctl (default: .compat in the repository)
		  COMPAT_PARALLEL       number of concurrent tests (default: 4)
	END
}

all="etcdctl client cluster recipes"
servers="etcd tenure" filter="" suites="$all" skipped=""
while [ $# -gt 0 ]; do
	case "$1" in
	--server=* | --filter=* | --suite=* | --skip=*) set -- "${1%%=*}" "${1#*=}" "${@:2}" ;;
	esac
	case "$1" in
	--server)
		case "${2:-}" in
		both) servers="etcd tenure" ;;
		etcd | tenure) servers="$2" ;;
		*) usage >&2 && exit 2 ;;
		esac
		shift 2
		;;
	--filter) filter="${2:?--filter needs a value}" && shift 2 ;;
	--suite | --skip)
		case "${2:-}" in
		etcdctl | client | cluster | recipes) ;;
		*) usage >&2 && exit 2 ;;
		esac
		if [ "$1" = --skip ]; then skipped="$2"; else suites="$2"; fi
		shift 2
		;;
	-h | --help) usage && exit 0 ;;
	*) usage >&2 && exit 2 ;;
	esac
done

root="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)"
export GOMAXPROCS="${GOMAXPROCS:-2}"
# With the same flags everywhere, Go compiles the packages that etcdctl and the tests share only once.
export GOFLAGS="${GOFLAGS:-} -trimpath"
say() { echo "compat: $*"; }

for program in go python3 javac mvn; do
	command -v "$program" >/dev/null || { say "$program is missing" >&2 && exit 2; }
done

# etcd is needed only for runs against etcd.
judges=(etcdctl)
[ "$servers" = tenure ] || judges+=(etcd)
tools="$("$root/scripts/install.sh" go "${judges[@]}")"

say "building the tests"
tests="$(mktemp -d)"
trap 'rm -rf "$tests"' EXIT
nice "$root/compat/go/generate.sh"
(
	cd "$root/compat/go"
	for suite in etcdctl client; do nice go test -c -o "$tests/$suite.test" "./$suite"; done
	nice go build -o "$tests/compat-verify" ./cmd/compat-verify
)

say "building the client in Java"
java="$root/compat/java"
(cd "$java" && nice mvn -q -B compile dependency:build-classpath -Dmdep.outputFile=target/classpath)
classpath="$java/target/classes:$(cat "$java/target/classpath")"

# The tests also use the program as a client, with both servers.
tenure="${TENURE_BIN:-}"
if [ -z "$tenure" ]; then
	say "building tenure"
	(cd "$root" && nice cargo build --release --bin tenure)
	tenure="${CARGO_TARGET_DIR:-$root/target}/release/tenure"
fi

flags="--name {name} --data-dir {data} --listen-client-urls {client} --advertise-client-urls {client}"
flags="$flags --listen-peer-urls {peer} --initial-advertise-peer-urls {peer} --initial-cluster {cluster} --initial-cluster-state {state}"

# The scripts send SIGINT to their commands. Background processes of a shell ignore it, and so would their children.
interruptible=(env --default-signal=INT)
"${interruptible[@]}" true 2>/dev/null || interruptible=()

export COMPAT_DIFFERENCES="$root/compat/differences.toml"
export COMPAT_ETCDCTL="$tools/etcdctl" COMPAT_JAVA="$classpath" COMPAT_TENURE="$tenure"
# The tests start about a hundred members on one disk. With files of the normal size, most of the time would go into writing
# zeros.
export TENURE_WAL_SEGMENT_BYTES=8388608 TENURE_BALLAST_BYTES=0

# Tests of locks, elections and caches in Rust. Skipped are `run`, which tests commands of the `tenure` program, and `tenure_only`, which
# always starts Tenure. Other tests are included if their names end with `_on_any_server`.
recipes() {
	local etcd=() test=(nice cargo test --locked --workspace --test program --) names
	[ "$server" = tenure ] || etcd=("TENURE_TEST_ETCD=$binary")
	names="$(cd "$root" && "${test[@]}" --list --skip run:: --skip tenure_only:: ${filter:+"$filter"} |
		sed -En 's/^(locks::.*|.*_on_any_server): test$/\1/p')" || return
	[ -n "$names" ] || return 0
	(cd "$root" && xargs env ${etcd[@]+"${etcd[@]}"} "${test[@]}" --test-threads "$1" --exact <<<"$names") |
		sed -E 's/^test (.*) \.\.\. ok$/--- PASS: \1/; s/^test (.*) \.\.\. FAILED$/--- FAIL: \1/'
}

failed=0 summary="" total=0
for server in $servers; do
	case "$server" in
	etcd) binary="$tools/etcd" && command="$binary" ;;
	tenure) binary="$tenure" && command="$tenure serve" ;;
	esac
	[ -x "$binary" ] || { say "no such program: $binary" >&2 && exit 2; }
	case "$binary" in *" "*) say "the path of the server must not have spaces: $binary" >&2 && exit 2 ;; esac
	export COMPAT_SERVER="$server" COMPAT_SERVER_CMD="$command $flags --log-level error" COMPAT_SEEN="$tests/seen-$server"

	for suite in $suites; do
		[ "$suite" != "$skipped" ] || continue
		# The effects of killed members on etcd vary between runs, and are not our concern. `cargo test` already runs the
		# recipes against Tenure.
		case "$suite $server" in "cluster etcd" | "recipes tenure") [ "$suites" = "$suite" ] || continue ;; esac
		say "$suite against $server"
		log="$tests/$suite-$server.log" select=()
		if [ -n "$filter" ]; then
			select=(-test.run "(?i)$filter")
			[ "$suite" = etcdctl ] && select=(-test.run "^TestScripts\$/(?i)$filter")
		fi
		# Run the tests of the client suite again with three members, whose followers are killed all the time. Skip the
		# tests that kill leaders: they have their own clusters, and ran in the client suite already.
		folder="$suite" members=1 kills=0
		[ "$suite" = cluster ] && folder=client members=3 kills=1 && select+=(-test.skip '^TestCluster')
		judge() {
			if [ "$suite" = recipes ]; then
				recipes "$1" >"$log" 2>&1
				return
			fi
			(cd "$root/compat/go/$folder" && COMPAT_MEMBERS="$members" COMPAT_KILLS="$kills" TMPDIR="$tests" ${interruptible[@]+"${interruptible[@]}"} "$tests/$folder.test" -test.v -test.timeout 15m \
				-test.parallel "$1" ${select[@]+"${select[@]}"}) >"$log" 2>&1
		}
		status=0
		judge "${COMPAT_PARALLEL:-4}" || status=$?
		# An expectation that etcd does not meet is wrong. But etcd gets a second try with less load.
		if [ "$status" -ne 0 ] && [ "$server" = etcd ]; then
			say "etcd did not meet: $(grep -oE -- '--- FAIL: [^ ]+' "$log" | cut -c11- | tr '\n' ' ')(once more)"
			status=0
			judge 1 || status=$?
		fi
		# Each script counts as a test, but not the Go test that contains them all.
		passed="$(grep -E '^ *--- PASS' "$log" | grep -vcE ' TestScripts ' || true)"
		missed="$(grep -E '^ *--- FAIL' "$log" | grep -vcE ' TestScripts ' || true)"
		if [ "$status" -ne 0 ]; then
			failed=1
			[ "$missed" -gt 0 ] || missed=1
			grep -vE '^(=== |--- PASS| +--- PASS|PASS$)|: [0-9]+ commands$' "$log" || true
		fi
		commands="$(sed -n 's/.*: \([0-9][0-9]*\) commands$/\1/p' "$log" | awk '{ sum += $1 } END { print sum + 0 }')"
		total=$((total + passed + missed))
		line="compat: $suite $server: $passed passed, $missed failed"
		[ "$suite" = etcdctl ] && line="$line ($commands commands in the passed scripts)"
		[ "$suite" = cluster ] && line="$line ($(sed -n 's/.*: \([0-9][0-9]*\) kills$/\1/p' "$log" | awk '{ sum += $1 } END { print sum + 0 }') kills)"
		echo "$line"
		summary="$summary$line"$'\n'
	done

	if [ -z "$filter" ] && [ "$suites" = "$all" ]; then
		status=0
		result="$("$tests/compat-verify" "$COMPAT_DIFFERENCES" "$COMPAT_SEEN")" || status=$?
		[ "$status" -eq 0 ] || failed=1
		echo "$result" | sed '$d'
		summary="${summary}compat: differences $server: $(echo "$result" | tail -n 1)"$'\n'
	fi
done

echo
printf '%s' "$summary"
[ "$total" -gt 0 ] || { say "no test matches '$filter'" >&2 && failed=1; }
exit "$failed"
