#!/usr/bin/env bash
# Lints the scenarios, builds the drivers and applications, and runs the scenarios with them. README.md describes the options.
set -euo pipefail

root="$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)"
target="$(realpath -m "${CARGO_TARGET_DIR:-$root/target}")"
[ -z "${TENURE_BIN:-}" ] || TENURE_BIN="$(realpath "$TENURE_BIN")"
[ -z "${TENURE_RUST_DRIVER:-}" ] || TENURE_RUST_DRIVER="$(realpath "$TENURE_RUST_DRIVER")"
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

failover=false
[[ " $* " != *" --failover "* ]] || failover=true
PATH="$PATH:$("$root/scripts/install.sh" debian nginx)"
if $failover; then PATH="$PATH:$("$root/scripts/install.sh" debian haproxy)"; fi

programs=()
# application NAME COMMAND…
application() {
	local words=("${@:2}")
	programs+=("--application=$1=${words[*]@Q}")
}

for language in ${TENURE_LANGUAGES:-rust go python java node}; do
	case "$language" in
	rust)
		# `cargo test --workspace --no-run` builds the same file, and then this compiles nothing.
		[ -n "${TENURE_RUST_DRIVER:-}" ] ||
			nice cargo build --quiet --manifest-path "$root/Cargo.toml" --target-dir "$target" --workspace --example driver
		command=("${TENURE_RUST_DRIVER:-$target/debug/examples/driver}")
		;;
	go)
		# With the flags of clients/go/test.sh, Go reuses what it has compiled.
		nice go build -C "$root/clients/go" -trimpath -race -o "$scratch/go/" ./internal/driver ./internal/webapp
		# By default, the race detector delays each exit by a second.
		command=(env "GORACE=halt_on_error=1 atexit_sleep_ms=0" "$scratch/go/driver")
		application nethttp env GORACE=halt_on_error=1 "$scratch/go/webapp"
		;;
	python)
		python=(env "PYTHONPATH=$root/clients/python/src" "$bin/python" -B)
		command=("${python[@]}" "$root/clients/python/tests/driver.py")
		for name in django asgi; do application "$name" "${python[@]}" "$root/clients/python/tests/${name}_app.py"; done
		;;
	java)
		classpath="$("$root/clients/java/build-program.sh" driver "$scratch/java")"
		# The scenarios start over 100 JVMs, which run too briefly to gain from the optimizing compiler. Stdout is only for events.
		command=(java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -Xms16m -Xlog:disable -Xlog:all=error:stderr -cp "$classpath")
		TENURE_BIN="$TENURE_BIN" "$root/scripts/isolated.sh" "${command[@]}" -XX:ArchiveClassesAtExit="$scratch/java/classes.jsa" \
			io.tenure.driver.Rehearsal &>"$scratch/java/log" || { cat "$scratch/java/log" >&2 && exit 1; }
		command+=(-XX:SharedArchiveFile="$scratch/java/classes.jsa" io.tenure.driver.Main)
		# Spring takes too long to build and start for the gate.
		if $failover; then
			classpath="$("$root/clients/java/build-program.sh" webapp "$scratch/spring")"
			application spring java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -cp "$classpath" io.tenure.webapp.Main
		fi
		;;
	node)
		source "$root/scripts/node.sh"
		command=(node "$root/clients/node/test/driver.ts")
		;;
	*) echo "error: TENURE_LANGUAGES may contain rust, go, python, java and node, but not $language" >&2 && exit 2 ;;
	esac
	programs+=("--driver=$language=${command[*]@Q}")
done

TMPDIR="$scratch" "$root/scripts/isolated.sh" "$bin/python" -B -m pytest --tenure="$TENURE_BIN" "${programs[@]}" "$@"
