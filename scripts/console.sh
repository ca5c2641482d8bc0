#!/usr/bin/env bash
# Checks, tests and measures the web console.
#
#   scripts/console.sh install            only installs the packages, which the other commands also do
#   scripts/console.sh check              types, lints and format
#   scripts/console.sh format             formats the code
#   scripts/console.sh test               all tests, in Chromium with real servers and agents
#   scripts/console.sh test keys live     only these files of console/test; options such as --test-name-pattern=… go to Node
#   scripts/console.sh bench              the performance targets, with a release build; --help lists the options
#
#   TENURE_BIN             the program to test. If not set, it is built
#   CONSOLE_FROM_DISK=1    the browser gets the files of console/src instead of those in the program, so a change needs no build
#   CONSOLE_SCREENSHOTS    a directory in which the test `layout` saves a picture of each view
#   CONSOLE_DEADLINE_MS    how long a test waits for a condition before it fails [60000]
#   CHROMIUM_BIN           the browser [chromium-headless-shell, chromium, chromium-browser or google-chrome on the PATH]
#   ETCD_BIN               etcd for the tests. If not set, it is built, which needs Go
#
# Without Node 26 and npm, it installs them with micromamba.
set -euo pipefail
[ -z "${TENURE_BIN:-}" ] || TENURE_BIN="$(realpath "$TENURE_BIN")"
cd "$(dirname "${BASH_SOURCE[0]}")/.."

packages() {
	source scripts/node.sh
	install_node_packages console
}

# The headless shell is Chromium without its own windows. The tests need half the CPU time with it.
browser() { command -v chromium-headless-shell || command -v chromium || command -v chromium-browser || command -v google-chrome; }

# programs debug|release
programs() {
	CHROMIUM_BIN="${CHROMIUM_BIN:-$(browser)}" || { echo "error: Chromium is missing. Install it, or set CHROMIUM_BIN." >&2 && exit 2; }
	if [ -z "${TENURE_BIN:-}" ]; then
		cargo build --bin tenure --profile "${1/debug/dev}"
		TENURE_BIN="$(realpath "${CARGO_TARGET_DIR:-target}/$1/tenure")"
	fi
	export CHROMIUM_BIN TENURE_BIN
}

run_tests() {
	local argument options=() files=()
	for argument in "$@"; do
		case "$argument" in
		-*) options+=("$argument") ;;
		*) files+=("console/test/$argument.test.js") ;;
		esac
	done
	[ ${#files[@]} -gt 0 ] || files=(console/test/*.test.js)
	ETCD_BIN="${ETCD_BIN:-$(scripts/install.sh go etcd)/etcd}"
	export ETCD_BIN
	node --test --test-reporter=spec --test-concurrency="$(getconf _NPROCESSORS_ONLN)" "${options[@]}" "${files[@]}"
}

case "${1:-}" in
install) packages ;;
check | format)
	packages
	(cd console && npm run --silent "$1")
	;;
test)
	packages
	programs debug
	run_tests "${@:2}"
	;;
bench)
	packages
	programs release
	node console/test/bench.js "${@:2}"
	;;
*) echo "usage: scripts/console.sh install | check | format | test [FILE…] | bench [OPTION…]" >&2 && exit 2 ;;
esac
