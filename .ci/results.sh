# shellcheck shell=bash disable=SC2154 # runner.sh sets `scratch`, and plan.sh sets `setup_stages`.
# Records the results of `.ci/run release`. They are outside the checkout, so they outlast `cargo clean`, and all clones share them.
#
#   COMMIT/STAGE          a line for each finished attempt: the result, the elapsed seconds and the CPU seconds
#   COMMIT/STAGE.N.log    the output of attempt N

results="${CI_RESULTS:-${XDG_STATE_HOME:-$HOME/.local/state}/tenure-ci}"
# The commit for which this run records, if any.
release_commit=""

start_recording() {
	release_commit="$(git rev-parse HEAD)"
	touch "$scratch/started"
	check_unchanged || exit 2
	mkdir -p "$results/$release_commit"
}

is_recording() { [ -n "$release_commit" ]; }

# is_due STAGE: whether the release needs this stage, and its result would count.
is_due() {
	is_unchanged || return 1
	[[ " ${setup_stages[*]} " == *" $1 "* ]] || [ "$(last_result "$results/$release_commit/$1")" != passed ]
}

# record STAGE RESULT ELAPSED_SECONDS CPU_SECONDS LOG
record() {
	local file="$results/$release_commit/$1"
	is_unchanged || return 0
	echo "$2 $3 $4" >>"$file"
	cp "$5" "$(last_log "$file")"
}

last_result() { if [ -s "$1" ]; then awk 'END { print $1 }' "$1"; else echo missing; fi; }

last_log() { echo "$1.$(wc -l <"$1").log"; }

check_unchanged() {
	if is_unchanged; then return 0; fi
	say "error: the checkout differs from ${release_commit:0:8}, so no more results are recorded. Commit or undo this, and run again:" >&2
	sort -u "$scratch/changes" >&2
	return 1
}

# A change counts until the end of the run, even if it is undone, because a build may contain it.
is_unchanged() {
	list_changes >>"$scratch/changes" 2>&1
	[ ! -s "$scratch/changes" ]
}

list_changes() {
	local file
	[ "$(git rev-parse HEAD)" = "$release_commit" ] || echo "HEAD is another commit"
	git --no-optional-locks status --porcelain --untracked-files=normal
	git ls-files -z | while IFS= read -r -d '' file; do
		if [ "$file" -nt "$scratch/started" ]; then echo "written during the run: $file"; fi
	done
}

# show_status COMMIT: fails unless all stages have passed.
show_status() {
	local commit stage result
	local -A count=([passed]=0 [FAILED]=0 [missing]=0)
	commit="$(git rev-parse --quiet --verify "$1^{commit}")" || { say "no such commit: $1" >&2 && exit 2; }
	say "results in $results/$commit"
	for stage in $(names stage); do
		result="$(last_result "$results/$commit/$stage")"
		count[$result]=$((count[$result] + 1))
		show_stage "$stage" "$results/$commit/$stage"
	done
	echo "${count[passed]} passed, ${count[FAILED]} failed, ${count[missing]} missing"
	[ $((count[FAILED] + count[missing])) -eq 0 ]
}

# show_stage STAGE FILE: also counts earlier failures, so that repeating a stage does not hide a flaky test.
show_stage() {
	local result elapsed cpu
	if [ ! -s "$2" ]; then
		printf 'ci: %-15s missing\n' "$1"
		return
	fi
	read -r result elapsed cpu < <(tail -n 1 "$2")
	format_result "$1" "$result" "$elapsed" "$cpu"
	if grep -q FAILED "$2"; then printf ', failed attempts: %d' "$(grep -c FAILED "$2")"; fi
	if [ "$result" = FAILED ]; then printf ', see %s' "$(last_log "$2")"; fi
	echo
}
