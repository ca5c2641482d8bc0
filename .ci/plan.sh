# shellcheck shell=bash
# Decides in which order the stages run, and which run at the same time. These files define them:

source .ci/tools.sh
source .ci/gate.sh
source .ci/long.sh
source .ci/versions.sh
source .ci/search.sh

# Later stages use what these install or build. So a resumed release runs them again.
# shellcheck disable=SC2034 # results.sh reads it.
setup_stages=(tools downloads prebuild build)

run_release() {
	run_gate
	if passed build; then run_long; fi
}

# The commands of a pipeline run at the same time. Unlike those with `&`, they do not ignore SIGINT, which tests and users send.
run_gate() {
	run tidy tools fmt runner
	aside run downloads idle:prebuild | run build test
	show_aside
	# The other stages would test the program of an earlier build.
	passed build || return 0
	local -x CI_PREPARED=1
	# These stages run their tests with scripts/isolated.sh, and mostly wait.
	local isolated=(scenarios go python agent etcd3gw tutorial node)
	# These share the machine's ports and Maven's cache. The console is last, because it only computes, and so fills the end.
	local shared=(java compat console)
	if scripts/isolated.sh; then
		aside run idle:sim | aside run idle:lint idle:clippy idle:docs idle:deny | aside run "${isolated[@]}" | run "${shared[@]}"
		show_aside
	else
		run lint clippy docs deny sim "${shared[@]}" "${isolated[@]}"
	fi
}

# These run one at a time, because they install programs into the same caches, and some replace the program under test.
run_long() {
	run seeds recipes fleet random requests crash cluster secured holders failover
	run upgrade previous libraries
	run clients openstack patroni kubernetes moves access spring discovery mesh registry consul openapi uwsgi jvms boot
	run compose chart monitoring package
	run fuzz clocks portable macos arm64
}

# Builds first, so that compiling does not use up the time of the searches.
prepare() { run tools build; }
