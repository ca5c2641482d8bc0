# shellcheck shell=bash
# The functions that cases may use. programs/transcripts.py sets CLIENT, SERVER, VARIANT and PORT0 to PORT11.

export TENURE_ENDPOINTS="127.0.0.1:$PORT1" TENURE_COMMAND_TIMEOUT=60s TENURE_DIAL_TIMEOUT=60s
export HTTP=http://127.0.0.1
set -o pipefail
declare -A pids
format=() replace=()
case "$VARIANT" in table | json | yaml | name) format=(-o "$VARIANT") ;; esac
trap 'kill $(jobs -p) 2>/dev/null; wait' EXIT

# The program as a client, and the program that owns the data directories.
tenure() { "${replace[@]}" "$CLIENT" "${format[@]}" "$@"; }
server() { "${replace[@]}" "$SERVER" "${format[@]}" "$@"; }

# plain COMMAND…: runs a command without the variant's output format.
plain() {
	local format=()
	"$@"
}

# spawn NAME COMMAND…: starts a command in the background. Its output goes to NAME.out and NAME.err.
spawn() {
	local name="$1" replace=(exec)
	shift
	: >"$name.out"
	"$@" >"$name.out" 2>"$name.err" &
	pids[$name]=$!
}

# finish NAME: waits for such a command, and returns its output and exit code.
finish() {
	local code=0
	wait "${pids[$1]}" || code=$?
	cat "$1.out"
	cat "$1.err" >&2
	return "$code"
}

stop() {
	kill "${pids[$1]}"
	finish "$1"
}

await() {
	local end=$((SECONDS + 60))
	until "$@" >/dev/null 2>&1; do
		((SECONDS < end)) || return 1
		sleep 0.2
	done
}

# Like `await`, but with the output of the attempt that succeeds.
await_success() {
	await attempt "$@" || return
	cat attempt.out
	cat attempt.err >&2
}
attempt() { "$@" >attempt.out 2>attempt.err; }

# prints TEXT ARGUMENT…: whether the client's table has this text.
prints() { plain tenure "${@:2}" | grep -e "$1" >/dev/null; }

# first COUNT COMMAND…: the first lines of a stream.
first() {
	spawn first "${@:2}"
	await has_lines "$1" first.out || return
	kill "${pids[first]}"
	head -n "$1" first.out
}
has_lines() { [ "$(wc -l <"$2")" -ge "$1" ]; }

# member NUMBER FLAG…: starts the member nNUMBER. Its client port is PORT<NUMBER>, and its peer port PORT<NUMBER + 4>.
member() {
	local client="PORT$1" peer="PORT$(($1 + 4))"
	spawn "n$1" plain server serve --name "n$1" --data-dir "n$1" --unsafe-no-fsync --bcrypt-cost 4 \
		--listen-client-urls "$HTTP:${!client}" --advertise-client-urls "$HTTP:${!client}" \
		--listen-peer-urls "$HTTP:${!peer}" --initial-advertise-peer-urls "$HTTP:${!peer}" "${@:2}"
	await curl --silent --fail "$HTTP:${!client}/health"
}

# Starts a cluster of one member.
cluster() { member 1 --initial-cluster "n1=$HTTP:$PORT5" "$@"; }

# http PORT METHOD PATH OPTION…: prints the body of a response, and its status and headers on standard error.
http() {
	local code=0
	"${replace[@]}" curl --silent --no-buffer --fail-with-body --max-time 120 --dump-header headers \
		--request "$2" "$HTTP:$1$3" "${@:4}" || code=$?
	tr -d '\r' <headers | grep -v -i -E '^(date|content-length|transfer-encoding):' | LC_ALL=C sort >&2
	return "$code"
}

# api METHOD PATH [BODY] [OPTION…]: a request to the agent.
api() { http "$PORT9" "$1" "$2" --header "Tenure-Token: $(cat agent/tokens/admin 2>/dev/null)" ${3:+--json "$3"} "${@:4}"; }

# answers TEXT PATH: whether the agent's response has this text.
answers() { api GET "$2" | grep -e "$1" >/dev/null; }

# gateway PATH BODY [OPTION…]: a request to the server.
gateway() { http "$PORT1" POST "$1" --data "$2" "${@:3}"; }
