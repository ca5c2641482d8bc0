#!/usr/bin/env bash
# Tests .ci/run with fake stages, and the installation of its tools. Each test has its own repository.
set -euo pipefail

test_a_release_records_its_results() {
	expect 1 '0 passed, 0 failed, 4 missing' release status
	expect 0 '4 passed, 0 failed, 0 missing' release
	expect_calls build first second third
	expect 0 '4 passed, 0 failed, 0 missing' release status
}

test_only_the_setup_and_failed_stages_run_again() {
	SECOND='false; true' expect 1 '3 passed, 1 failed, 0 missing' release
	expect 1 'second +FAILED .*second.1.log' release status
	expect 0 'second +passed .*failed attempts: 1' release
	expect_calls build second
}

test_a_release_resumes_after_it_was_killed() {
	# The run has its own process group.
	SECOND='kill -KILL 0' expect 137 '== second' release
	expect 1 '2 passed, 0 failed, 2 missing' release status
	expect 0 '4 passed, 0 failed, 0 missing' release
	expect_calls build second third
}

test_results_belong_to_one_commit() {
	expect 0 '1 passed, 0 failed' release first
	git commit --quiet --allow-empty --message next
	expect 1 'first +missing' release status
	expect 1 'first +passed' release status HEAD~
}

test_a_dirty_checkout_is_refused() {
	touch untracked
	expect 2 untracked release
	mv untracked tracked
	expect 2 'M tracked' release
	expect_calls
}

test_a_new_commit_stops_the_release() {
	SECOND='git commit --allow-empty --message next' expect 1 'HEAD is another commit' release
	expect_calls build first second
	expect 1 '2 passed, 0 failed, 2 missing' release status HEAD~
	expect 1 '4 missing' release status
}

test_an_undone_change_stops_the_release() {
	SECOND='echo changed >tracked; git checkout tracked' expect 1 'written during the run: tracked' release second
	expect 1 'second +missing' release status
}

test_a_release_skips_no_tests_and_ignores_the_callers_seed() {
	TENURE_SEED=7 SECOND='echo "$TENURE_TEST_NO_SKIP ${TENURE_SEED:-none}"' expect 0 '^1 none$' release second
}

test_other_commands_neither_read_nor_record_results() {
	expect 0 '1 passed' release first
	SECOND=false expect 1 '^2 passed, 1 failed$'
	expect_calls build first second
	expect 0 '^1 passed, 0 failed$' long third
	expect 1 '1 passed, 0 failed, 3 missing' release status
}

test_searches_share_the_remaining_time() {
	expect 0 '3 passed' search 10
	expect_calls build deep:5 wide:10
	expect 0 '2 passed' search 3 wide
	expect_calls build wide:3
}

test_unknown_names_are_refused() {
	expect 2 'no such stage' release deep
	expect 2 'no such search' search first
	expect 2 'no such commit' release status nothing
}

test_a_new_release_does_not_replace_a_pinned_python_package() {
	local bin
	{
		wheel app 1 'Requires-Dist: library[client]'
		wheel library 1 'Provides-Extra: client'
	} >requirements.txt
	wheel library 2 'Provides-Extra: client' >/dev/null
	bin="$(PIP_NO_INDEX=1 PIP_FIND_LINKS=. TENURE_COMPAT_CACHE=../cache "$sources/../scripts/install.sh" pip requirements.txt 2>../output)" ||
		fail "the installation failed"
	[ "$("$bin/pip" freeze | xargs)" = "app==1 library==1" ] || fail "it installed other versions"
}

# wheel NAME VERSION METADATA_LINE: builds an empty Python package, and prints its line for requirements.txt.
wheel() {
	local info="$1-$2.dist-info" file="$1-$2-py3-none-any.whl"
	mkdir "$info"
	printf '%s\n' 'Metadata-Version: 2.1' "Name: $1" "Version: $2" "$3" >"$info/METADATA"
	printf '%s\n' 'Wheel-Version: 1.0' 'Root-Is-Purelib: true' 'Tag: py3-none-any' >"$info/WHEEL"
	touch "$info/RECORD"
	python3 -m zipfile --create "$file" "$info"
	echo "$1==$2 --hash=sha256:$(sha256sum <"$file" | cut -d' ' -f1)"
}

# expect EXIT_CODE PATTERN ARGUMENT…: runs .ci/run, and checks its exit code and its output.
expect() {
	local code=0
	: >../calls
	{ setsid --wait .ci/run "${@:3}" || code=$?; } &>../output
	if [ "$code" -ne "$1" ] || ! grep -qE "$2" ../output; then
		fail "\`.ci/run ${*:3}\` exited with $code; expected $1 and \"$2\""
	fi
}

# expect_calls NAME…: checks what the last run has called.
expect_calls() { [ "$(xargs <../calls)" = "$*" ] || fail "it called \"$(xargs <../calls)\"; expected \"$*\""; }

fail() {
	cat ../output
	echo "error: $test: $1"
	exit 1
}

enter_new_repository() {
	mkdir -p "$1/repository/.ci"
	cd "$1/repository"
	export CI_RESULTS="$1/results" CARGO_TARGET_DIR="$1/target" TMPDIR="$1"
	cp "$sources"/{run,runner.sh,results.sh} .ci
	cat >.ci/plan.sh <<-'END'
		setup_stages=(build)
		stage_build() { echo build >>../calls; }
		stage_first() { echo first >>../calls; }
		stage_second() { echo second >>../calls; eval "${SECOND:-}"; }
		stage_third() { echo third >>../calls; }
		search_deep() { echo "deep:$1" >>../calls; }
		search_wide() { echo "wide:$1" >>../calls; }
		run_gate() { run build; aside run first | cat; show_aside; run second; }
		run_release() { run_gate; run third; }
		prepare() { run build; }
	END
	echo original >tracked
	git init --quiet
	git config user.name test
	git config user.email test@example.org
	git add .
	git commit --quiet --message first
}

sources="$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)"
scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT
# In a hook, git's variables would point to the real repository.
unset TENURE_TEST_NO_SKIP "${!GIT_@}"
export GIT_CONFIG_GLOBAL=/dev/null

for test in $(compgen -A function test_); do
	enter_new_repository "$scratch/$test"
	"$test"
	echo "$test ... ok"
done
