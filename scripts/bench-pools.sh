#!/usr/bin/env bash
# Prints Markdown tables of how long a pool's slot has no holder after a clean stop and after `kill -9`, how long a rebalance takes in Tenure
# and in Apache Helix, and which requests an idle pool causes. clients/scenarios/bench_pools.py has the method.
#
#   scripts/bench-pools.sh [PYTEST_OPTION…]    for example -k 'not idle'
#
#   BENCH_SLOTS, BENCH_WORKERS    the size of each pool (default: 1024 and 50)
#   BENCH_ROUNDS         rounds for each row (default: 7)
#   BENCH_EVERY          every Nth worker uses the measured library or command, and the others are Rust drivers (default: 5)
#   BENCH_IDLE_SECONDS   how long the requests of an idle pool are counted (default: 20)
#   BENCH_HELIX          `off` leaves out Helix
#   TENURE_LANGUAGES     the libraries to measure besides Rust's (default: all)
#   TENURE_BIN, TENURE_RUST_DRIVER    the programs to measure, instead of release builds
#
# It needs Linux 6.5, bash 5, flock, and the tools of clients/scenarios/README.md. The data goes to TMPDIR, which must be on a real disk.
set -euo pipefail

if [[ " $* " =~ \ (-h|--help)\  ]]; then exec sed -n '2,/^set /s/^# \?//p' "${BASH_SOURCE[0]}"; fi
root="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)"
target="$(realpath -m "${CARGO_TARGET_DIR:-$root/target}")"
scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT
if [ "$(stat --file-system --format=%T "$scratch")" = tmpfs ]; then
	echo "error: $scratch is in memory, where fsync does nothing. Set TMPDIR to a directory on a disk." >&2 && exit 2
fi

build() { cargo build --release --manifest-path "$root/Cargo.toml" --target-dir "$target" "$@"; }
measures() { [[ " ${TENURE_LANGUAGES:-$1} " == *" $1 "* ]]; }

measures rust || export TENURE_LANGUAGES="rust $TENURE_LANGUAGES"
if [ -z "${TENURE_BIN:-}" ]; then
	build --bin tenure
	export TENURE_BIN="$target/release/tenure"
fi
if [ -z "${TENURE_RUST_DRIVER:-}" ]; then
	build --workspace --example driver
	export TENURE_RUST_DRIVER="$target/release/examples/driver"
fi
drivers=()
if measures go; then
	# This replaces the driver of run.sh, which has the race detector.
	go build -C "$root/clients/go" -trimpath -o "$scratch/" ./internal/driver
	drivers+=("--driver=go=${scratch@Q}/driver")
fi

export BENCH_CLASSPATH=
if [ "${BENCH_HELIX:-}" != off ]; then
	cp -r "$root/compat/helix" "$scratch"
	mvn -q -B -f "$scratch/helix" compile dependency:build-classpath -Dmdep.outputFile=target/classpath >&2
	BENCH_CLASSPATH="$scratch/helix/target/classes:$(cat "$scratch/helix/target/classpath")"
fi

"$root/clients/scenarios/run.sh" bench_pools.py "${drivers[@]}" "$@"
