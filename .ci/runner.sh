# shellcheck shell=bash disable=SC2154 # .ci/run sets `tools`.
# Runs checks, and summarizes the run. There are two kinds of checks: the functions `stage_NAME` and `search_NAME`.

say() { echo "ci: $*"; }

# names KIND: lists all stages or all searches.
names() { compgen -A function "$1_" | cut -d_ -f2-; }

# check_names KIND NAME…: exits if a name is unknown.
check_names() {
	local name
	for name in "${@:2}"; do
		is_function "$1_$name" || { say "no such $1: $name. Choose from: $(names "$1" | xargs)" >&2 && exit 2; }
	done
}

start_run() {
	scratch="$(mktemp -d)"
	trap 'rm -rf "$scratch"' EXIT
	touch "$scratch"/{passed,FAILED,results}
}

# run STAGE…: runs stages one after another. `idle:STAGE` gets the lowest priority, so that it does not delay tests with real time.
run() {
	local stage
	for stage in "$@"; do
		case "$stage" in
		idle:*) run_stage "${stage#idle:}" 19 ;;
		*) run_stage "$stage" 0 ;;
		esac
	done
}

# run_stage STAGE NICENESS
run_stage() {
	if is_recording && ! is_due "$1"; then return 0; fi
	run_check "$2" stage "$1"
}

# run_searches MINUTES [SEARCH…]: gives each search an equal share of the remaining time, but at least a minute.
run_searches() {
	local deadline=$((SECONDS + $1 * 60))
	local searches=("${@:2}")
	local index share
	[ $# -gt 1 ] || mapfile -t searches < <(names search)
	for index in "${!searches[@]}"; do
		share=$((((deadline - SECONDS) / (${#searches[@]} - index) + 30) / 60))
		run_check 0 search "${searches[index]}" $((share > 1 ? share : 1))
	done
}

# run_check NICENESS KIND NAME [ARGUMENT]: adds the result to the summary.
run_check() {
	local kind="$2"
	local name="$3"
	[ "$kind" = stage ] || name="$kind-$name"
	local log="$tools/$name.log"
	local TIMEFORMAT='%0R %0U %0S'
	local result=passed
	local elapsed user system line

	say "== $name (after$(minutes $SECONDS))"
	# Use a separate process, because bash ignores `set -e` before a `||`.
	{ time nice -n "$1" bash .ci/run --call "${@:2}" </dev/null 2>&1 | tee "$log"; } 2>"$scratch/time.$name" || result=FAILED
	read -r elapsed user system < <(tail -n 1 "$scratch/time.$name")
	local cpu=$((user + system))

	line="$(format_result "$name" "$result" "$elapsed" "$cpu")"
	[ "$result" = passed ] || line="$(blame "$kind" "$name" "$log")"$'\n'"$line"
	echo "$line" >>"$scratch/$result"
	echo "$name $result $cpu" >>"$scratch/results"
	if is_recording; then record "$name" "$result" "$elapsed" "$cpu" "$log"; fi
}

# call KIND NAME [ARGUMENT]: the process of one check.
call() {
	if [ -z "${CI_PREPARED:-}" ] && is_function "fetch_$2"; then "fetch_$2"; fi
	"$1_$2" "${@:3}"
}

# passed STAGE: whether it has passed in this run.
passed() { grep -q "^$1 passed " "$scratch/results"; }

# aside COMMAND…: keeps the output for `show_aside`, so that the logs of stages do not mix.
aside() { "$@" >"$(mktemp "$scratch/aside.XXXXXX")" 2>&1; }

show_aside() {
	cat "$scratch"/aside.*
	rm "$scratch"/aside.*
}

# Ends with the line "N passed, N failed". Fails if a check has failed.
summarize() {
	echo
	# Failures come last, because only the end of a long log may be kept.
	cat "$scratch"/{passed,FAILED}
	say "took$(minutes $SECONDS), CPU $(minutes "$(awk '{ cpu += $3 } END { print cpu + 0 }' "$scratch/results")")"
	awk '{ count[$2]++ } END { printf "%d passed, %d failed\n", count["passed"], count["FAILED"]; exit count["FAILED"] > 0 }' "$scratch/results"
}

# blame KIND NAME LOG: prints the lines that describe a failure, because only the end of a long log may be kept.
blame() {
	grep -E '(\.\.\. FAILED|^FAILED |^✖ |^ERROR |^\[ERROR\] |--- FAIL:|^error|: error: |panicked at|^seed [0-9]+ |^  [A-Za-z][a-z]*[0-9]*: |^repeat it|TENURE_SEED=|did not meet)' "$3" |
		head -n 30 | sed "s/^/ci: $2: /"
	case "$1" in
	stage) say "$2: repeat it: .ci/run $2" ;;
	search) say "$2: make this failure a fixed seed or a test: STYLE.md" ;;
	esac
}

# format_result NAME RESULT ELAPSED_SECONDS CPU_SECONDS
format_result() { printf 'ci: %-15s %s %s, CPU %s' "$1" "$2" "$(minutes "$3")" "$(minutes "$4")"; }

minutes() { printf '%3d:%02d' $(($1 / 60)) $(($1 % 60)); }

is_function() { declare -F "$1" >/dev/null; }
