# shellcheck shell=bash disable=SC2154 # .ci/run sets `target` and `tools`.
# The long stages that check the compatibility with earlier versions. compat/README.md describes them.

# The last version that knows only the first format of log entries.
oldest_version=1c56062
# Rust programs that use the libraries of this version must still compile.
earlier_version=9a5e332
# Scripts and programs that work with these versions must keep working. compat/programs/versions.py lists them too.
previous_versions=(e668221 540c66fa)
last_version="${previous_versions[-1]}"

# Old sources have their own target directory, or Cargo could take the result for a build of the current version. They share it, so
# that they can share dependencies.
old_target="$tools/old-target"
old_source="$tools/old-source"

# Upgrades a cluster of each old version under load, one member at a time, with a downgrade before the last one.
stage_upgrade() {
	local version old
	for version in "$oldest_version" "$earlier_version" "${previous_versions[@]}"; do
		find_old "$version"
		TENURE_OLD="$old" cargo test --locked --workspace --test program -- cluster::upgrades
	done
}

# Runs every command and route through each previous program and the new one, and the previous programs against new servers.
stage_previous() {
	local version old
	for version in "${previous_versions[@]}"; do
		find_old "$version"
		programs previous --previous="$old" --previous-version="$version"
	done
	# The library for Go must fall back to ordinary calls on a server that cannot multiplex them.
	find_old 540c66fa
	TENURE_OLD="$old" with_program clients/go/test.sh -run TestServersWithoutMultiplexing
}

# Runs the tests and scenarios of the previous libraries against new servers.
stage_libraries() {
	local version
	need openssl openssl
	build
	export TENURE_BIN="$target/debug/tenure" CARGO_TARGET_DIR="$old_target" TENURE_COMPAT_CACHE="${TENURE_COMPAT_CACHE:-$PWD/.compat}"
	for version in "${previous_versions[@]}"; do
		extract_old "$version"
		"$old_source/clients/scenarios/run.sh"
		"$old_source/clients/go/test.sh"
		"$old_source/clients/python/test.sh"
		# e668221 has no library for Java. The old jars must not replace the current ones in Maven's local repository.
		[ "$version" = e668221 ] || "$old_source/clients/java/test.sh" '-P!check' -Dmaven.test.skip=false -Dmaven.install.skip
	done
}

# Runs the tests of the last version's libraries against the new libraries.
stage_old_tests() {
	need openssl openssl
	need_commit "$last_version"
	with_program compat/old-tests/run.sh "$last_version"
}

# Compares the public API of the libraries. A newer Rust may need a newer cargo-semver-checks.
stage_api() {
	local version
	need_commit "$earlier_version"
	# Optimizing the program would take longer than it saves.
	has cargo-semver-checks ||
		CARGO_PROFILE_DEV_DEBUG=false cargo install cargo-semver-checks --locked --debug --version 0.46.0 --root "$tools"
	scripts/api.sh "$earlier_version" rust
	for version in "${previous_versions[@]}"; do scripts/api.sh "$version"; done
}

# Tests the Helm chart, and upgrades from each previous version. Needs micromamba.
stage_chart() {
	local version old
	in_namespaces chart -m 'not from_previous'
	for version in "${previous_versions[@]}"; do
		find_old "$version"
		in_namespaces chart_upgrades -m from_previous --previous="$old" --previous-version="$version"
	done
}

# find_old COMMIT: sets `old` to the program of this version. It is built once, unless the variable TENURE_BIN_<COMMIT> names it.
find_old() {
	local variable="TENURE_BIN_$1"
	if [ -n "${!variable:-}" ]; then
		old="$(realpath -e "${!variable}")"
		return
	fi
	old="$tools/tenure-$1"
	[ ! -x "$old" ] || return 0
	extract_old "$1"
	# No check measures its speed, so it is not optimized.
	(cd "$old_source" && CARGO_PROFILE_DEV_DEBUG=false cargo build --locked --bin tenure --target-dir "$old_target")
	# An interrupted copy must not count as the program.
	cp "$old_target/debug/tenure" "$old.partial"
	mv "$old.partial" "$old"
}

extract_old() {
	need_commit "$1"
	rm -rf "$old_source"
	mkdir "$old_source"
	git archive "$1" | tar --extract --touch --directory "$old_source"
}

need_commit() {
	if git cat-file -e "$1^{commit}" 2>/dev/null; then return; fi
	say "error: this clone has no commit $1. Get it with: git fetch --unshallow" >&2
	return 1
}
