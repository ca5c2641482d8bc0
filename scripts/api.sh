#!/usr/bin/env bash
# Fails if the working tree breaks the public API that our libraries had in a commit. For Rust, it needs cargo-semver-checks.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

usage="usage: scripts/api.sh COMMIT [rust] [go] [python]"
commit="${1:?$usage}" languages=("${@:2}")
[ $# -gt 1 ] || languages=(rust go python)
for language in "${languages[@]}"; do
	[[ "$language" =~ ^(rust|go|python)$ ]] || { echo "$usage" >&2 && exit 2; }
done
apidiff_version=v0.0.0-20261211212107-2c960c75c82f
crates=(tenure-proto tenure-client tenure-agent)
work="$(realpath -m "${CARGO_TARGET_DIR:-target}/api")"

# describe NAME: reads sources as a tar archive, and writes their API to $work/NAME. cargo-semver-checks can do this too,
# but it ignores Cargo.lock, and builds the dependencies again for each crate and version.
describe() (
	rm -rf "$work/source" "${work:?}/$1"
	mkdir -p "$work/source"
	cd "$work/source"
	# Without new modification times, Cargo would reuse the build of the other version.
	tar --extract --touch
	RUSTC_BOOTSTRAP=1 \
		RUSTDOCFLAGS="-Z unstable-options --output-format json --document-private-items --document-hidden-items --cap-lints allow" \
		cargo doc --quiet --locked --no-deps --lib --all-features --target-dir "$work/build" "${crates[@]/#/--package=}"
	mv "$work/build/doc" "$work/$1"
)

# A minor release may add items, `#[must_use]` and deprecations.
compare() {
	local json="${1//-/_}.json" report="$work/$1.log"
	if cargo semver-checks --color never --release-type minor \
		--baseline-rustdoc "$work/old/$json" --current-rustdoc "$work/new/$json" 2>&1 | tee "$report"; then return; fi
	# Generated messages may gain fields.
	[ "$1" = tenure-proto ] && [ "$(sed -n 's/^--- failure \([a-z_]*\):.*/\1/p' "$report")" = constructible_struct_adds_field ]
}

# verdict LIBRARY COMMAND…
verdict() {
	if "${@:2}"; then
		echo "api: $1 is compatible with $commit"
	else
		echo "api: error: $1 is not compatible with $commit" >&2
		status=1
	fi
}

check_rust() {
	local crate
	git archive "$commit" | describe old
	tar --create Cargo.toml Cargo.lock console/src crates examples | describe new
	for crate in "${crates[@]}"; do verdict "$crate" compare "$crate"; done
}

# check_library FOLDER COMPARISON FILE METHOD: compares a folder with its old version. The comparison must also notice that a method in
# a file of the old version has another name.
check_library() {
	local old="$work/library/$1"
	rm -rf "$work/library"
	mkdir -p "$work/library"
	git archive "$commit" "$1" | tar --extract --directory "$work/library"
	verdict "$1" "$2" "$old" "$PWD/$1"
	sed -i "s/ $4(/ $4Renamed(/" "$old/$3"
	if "$2" "$old" "$PWD/$1" >"$work/renamed.log" 2>&1 || ! grep -q "$4Renamed" "$work/renamed.log"; then
		echo "api: error: the comparison of $1 did not notice a missing method" >&2
		status=1
	fi
}

check_go() {
	GOBIN="$work/bin" go install "golang.org/x/exp/cmd/apidiff@$apidiff_version"
	check_library clients/go compare_go lock.go BreakReason
}

# apidiff exits with 0 even if it finds something.
compare_go() (
	# With the same flags as the other scripts, Go reuses what it has compiled.
	export GOFLAGS="${GOFLAGS:-} -trimpath"
	cd "$1" && "$work/bin/apidiff" -m -w "$work/go.old" "$(go list -m)" &&
		cd "$2" && "$work/bin/apidiff" -m -incompatible "$work/go.old" "$(go list -m)" >"$work/go.log" &&
		! grep . "$work/go.log"
)

check_python() {
	python="$(scripts/install.sh pip compat/programs/griffe.txt)/python"
	check_library clients/python compare_python src/tenure/_handles.py remaining
}

# griffe's own command would add a branch and a worktree to the repository.
compare_python() {
	"$python" - "$1/src" "$2/src" <<-'END'
		import sys, griffe
		old, new = (griffe.load("tenure", search_paths=[path], allow_inspection=False) for path in sys.argv[1:])
		sys.exit("\n".join(change.explain() for change in griffe.find_breaking_changes(old, new)) or None)
	END
}

status=0
for language in "${languages[@]}"; do "check_$language"; done
exit "$status"
