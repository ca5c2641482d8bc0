#!/usr/bin/env bash
# Runs the tests that our libraries had in a commit against the libraries of the working tree. compat/README.md says which tests run.
#
#   TENURE_BIN    the server (default: target/debug/tenure)
#   ETCD_BIN      etcd (default: built with Go)
set -euo pipefail

usage="usage: compat/old-tests/run.sh COMMIT [rust] [go] [python] [java]"
commit="${1:?$usage}"
languages=("${@:2}")
[ $# -gt 1 ] || languages=(rust go python java)
for language in "${languages[@]}"; do
	[[ "$language" =~ ^(rust|go|python|java)$ ]] || { echo "$usage" >&2 && exit 2; }
done

root="$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)"
target="$(realpath -m "${CARGO_TARGET_DIR:-$root/target}")"
work="$target/old-tests"
TENURE_BIN="$(realpath -e "${TENURE_BIN:-$target/debug/tenure}")"
ETCD_BIN="$(realpath -e "${ETCD_BIN:-$("$root/scripts/install.sh" go etcd)/etcd}")"
TENURE_COMPAT_CACHE="$(realpath -m "${TENURE_COMPAT_CACHE:-$root/.compat}")"
export TENURE_BIN ETCD_BIN TENURE_COMPAT_CACHE
# The tests choose their own servers.
unset TENURE_ENDPOINTS

# The tests, the guides whose examples they run, and the modules that start their servers. These are git's pathspecs.
old_files=(
	crates/tenure-client/tests crates/tenure/tests/program 'clients/go/*_test.go' clients/python/tests 'clients/java/*/src/test/*'
	docs compat/programs
)

# Copies the working tree, with the old files instead of the new ones.
enter_mixed_tree() {
	local patch="$root/compat/old-tests/$commit.patch"
	rm -rf "$work/source"
	mkdir -p "$work/source"
	cd "$work/source"
	git -C "$root" ls-files -z --cached --others --exclude-standard -- "${old_files[@]/#/:(exclude)}" |
		tar --create --directory "$root" --null --files-from - | tar --extract
	git -C "$root" archive "$commit" -- "${old_files[@]}" | tar --extract --touch
	[ ! -e "$patch" ] || patch --strip 1 --input "$patch"
}

# The tests get a crate that depends only on the libraries. So the server is not built again.
test_rust() {
	local crate=crates/old-tests
	mkdir -p "$crate/tests"
	cp compat/old-tests/crate.toml "$crate/Cargo.toml"
	mv crates/tenure-client/tests/client crates/tenure/tests/program "$crate/tests"
	printf 'mod %s;\n' harness auth config leases limits locks quota reasons services sessions >"$crate/tests/program/main.rs"
	local test=(env "CARGO_BIN_EXE_tenure=$TENURE_BIN" cargo test --package old-tests --target-dir "$work/build")
	"${test[@]}" --no-run
	scripts/isolated.sh "${test[@]}" --offline --no-fail-fast -- --test-threads=4
}

test_go() {
	# Tests inside the package use its private names. export_test.go adapts such names for the other tests.
	grep --files-with-matches --line-regexp 'package tenure' clients/go/*_test.go | xargs rm
	cp "$root/clients/go/export_test.go" clients/go
	# The tests have no network.
	go mod download -C clients/go
	go mod graph -C clients/go >/dev/null
	# With the flags of clients/go/test.sh, Go reuses what it has compiled.
	GOFLAGS="${GOFLAGS:-} -trimpath" scripts/isolated.sh go test -C clients/go -race -vet=off -count 1 -parallel 4 ./...
}

test_python() {
	local bin
	bin="$(scripts/install.sh pip clients/python/requirements.txt)"
	(cd clients/python && ../../scripts/isolated.sh "$bin/pytest" -q)
}

test_java() {
	rm -r clients/java/tenure-client/src/test/java/io/tenure/internal
	# Without the linters, because old tests may call deprecated methods.
	clients/java/test.sh '-P!check' -Dmaven.test.skip=false -Dmaven.install.skip
}

enter_mixed_tree
for language in "${languages[@]}"; do
	"test_$language"
	echo "old tests: the library for $language passes the tests of $commit"
done
