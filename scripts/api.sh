#!/usr/bin/env bash
# Fails if the working tree breaks the public API that our libraries had in a commit. Needs cargo-semver-checks.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

commit="${1:?usage: scripts/api.sh COMMIT}"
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

git archive "$commit" | describe old
tar --create Cargo.toml Cargo.lock console/src crates examples | describe new

status=0
for crate in "${crates[@]}"; do
	if compare "$crate"; then
		echo "api: $crate is compatible with $commit"
	else
		echo "api: error: $crate is not compatible with $commit" >&2
		status=1
	fi
done
exit "$status"
