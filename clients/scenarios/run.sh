#!/usr/bin/env bash
# Lints the scenarios, builds the drivers, and runs the scenarios with them. README.md describes the options.
set -euo pipefail

root="$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)"
target="$(realpath -m "${CARGO_TARGET_DIR:-$root/target}")"
[ -z "${TENURE_BIN:-}" ] || TENURE_BIN="$(realpath "$TENURE_BIN")"
scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT

# These packages include pytest and the linters.
bin="$("$root/scripts/install.sh" pip "$root/clients/python/requirements.txt")"
cd "$root/clients/scenarios"
"$bin/ruff" check --quiet --no-cache
"$bin/ruff" format --quiet --no-cache --diff
"$bin/mypy"

if [ -z "${TENURE_BIN:-}" ]; then
	nice cargo build --manifest-path "$root/Cargo.toml" --target-dir "$target" --workspace --bin tenure
	TENURE_BIN="$target/debug/tenure"
fi

drivers=()
for language in ${TENURE_LANGUAGES:-rust go python java}; do
	case "$language" in
	rust)
		# `cargo test --workspace --no-run` builds the same file, and then this compiles nothing.
		nice cargo build --quiet --manifest-path "$root/Cargo.toml" --target-dir "$target" --workspace --example driver
		command=("$target/debug/examples/driver")
		;;
	go)
		# With the flags of clients/go/test.sh, Go reuses what it has compiled.
		nice go build -C "$root/clients/go" -trimpath -race -o "$scratch/go-driver" ./internal/driver
		# By default, the race detector delays each exit by a second.
		command=(env "GORACE=halt_on_error=1 atexit_sleep_ms=0" "$scratch/go-driver")
		;;
	python) command=(env "PYTHONPATH=$root/clients/python/src" "$bin/python" -B "$root/clients/python/tests/driver.py") ;;
	java)
		classpath="$("$root/clients/java/build-program.sh" driver "$scratch/java")"
		# The scenarios start over 100 JVMs, which run too briefly to gain from the optimizing compiler. Stdout is only for events.
		command=(java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -Xms16m -Xlog:disable -Xlog:all=error:stderr -cp "$classpath")
		TENURE_BIN="$TENURE_BIN" "$root/scripts/isolated.sh" "${command[@]}" -XX:ArchiveClassesAtExit="$scratch/java/classes.jsa" \
			io.tenure.driver.Rehearsal &>"$scratch/java/log" || { cat "$scratch/java/log" >&2 && exit 1; }
		command+=(-XX:SharedArchiveFile="$scratch/java/classes.jsa" io.tenure.driver.Main)
		;;
	*) echo "error: TENURE_LANGUAGES may contain rust, go, python and java, but not $language" >&2 && exit 2 ;;
	esac
	drivers+=("--driver=$language=${command[*]@Q}")
done

TMPDIR="$scratch" "$root/scripts/isolated.sh" "$bin/python" -B -m pytest --tenure="$TENURE_BIN" "${drivers[@]}" "$@"
