#!/usr/bin/env bash
# Installs programs that tests need into a cache, and prints the directory that contains them. Each set of versions has its
# own directory, and is installed only once.
#
#   scripts/install.sh go etcd etcdctl       etcd's programs, in the version of compat/tools/go.mod
#   scripts/install.sh gotool DIRECTORY      the tools of the Go module in this directory
#   scripts/install.sh npm DIRECTORY         the packages of the package-lock.json in this directory; prints node_modules
#   scripts/install.sh pip FILE              the Python packages of a file with versions and hashes
#   scripts/install.sh conda grpcurl=1.9.3   packages of conda-forge
#   scripts/install.sh debian nginx          a program of Debian or Ubuntu, unless it is on the PATH
#   scripts/install.sh debian promtool prometheus   the same, from a package with another name
#
# The cache is TENURE_COMPAT_CACHE, or .compat in the repository.
set -euo pipefail

root="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)"
cache="${TENURE_COMPAT_CACHE:-$root/.compat}"
mkdir -p "$cache"
cache="$(cd "$cache" && pwd)"

checksum() { cksum | cut -d' ' -f1; }

from_go() {
	local program package
	bin="$cache/tools-$(checksum <"$root/compat/tools/go.sum")"
	for program in "$@"; do
		[ ! -x "$bin/$program" ] || continue
		echo "building $program (a minute, once)"
		package="./$program"
		[ "$program" != etcdutl ] || package=go.etcd.io/etcd/etcdutl/v3
		nice go build -C "$root/compat/tools" -trimpath -ldflags '-s -w' -o "$bin/$program.$$" "$package"
		mv "$bin/$program.$$" "$bin/$program"
	done
}

from_gotool() {
	bin="$cache/gotool-$(cat "$1"/go.{mod,sum} | checksum)/bin"
	[ ! -e "$bin/../complete" ] || return 0
	echo "building the tools of $1 (a minute, once)"
	GOBIN="$bin" nice go install -C "$1" -trimpath -ldflags '-s -w' tool
	touch "$bin/../complete"
}

from_npm() {
	local prefix
	prefix="$cache/npm-$(checksum <"$1/package-lock.json")"
	bin="$prefix/node_modules"
	[ ! -e "$prefix/complete" ] || return 0
	echo "installing the packages of $1"
	mkdir -p "$prefix"
	cp "$1"/package{,-lock}.json "$prefix"
	(cd "$prefix" && npm ci --ignore-scripts --no-audit --no-fund --no-update-notifier)
	touch "$prefix/complete"
}

from_pip() {
	bin="$cache/python-$({ python3 --version && cat "$1"; } | checksum)/bin"
	[ ! -e "$bin/../complete" ] || return 0
	echo "installing the packages of $1"
	python3 -m venv --clear "$(dirname "$bin")"
	# The file names all dependencies. For one with extras, pip's resolver could choose a newer release, and then fail for lack of its hash.
	"$bin/pip" install --quiet --disable-pip-version-check --no-deps --require-hashes --only-binary :all: -r "$1"
	"$bin/pip" check --disable-pip-version-check
	touch "$bin/../complete"
}

from_conda() {
	bin="$cache/conda-$(echo "$*" | checksum)/bin"
	[ ! -e "$bin/../complete" ] || return 0
	if ! command -v micromamba >/dev/null; then
		echo "error: micromamba is missing, which installs $* from conda-forge. It is a single program. Put it on your PATH:"
		echo "error: run \`brew install micromamba\` or \`conda install -c conda-forge micromamba\`, or see"
		echo "error: https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html"
		exit 2
	fi
	echo "installing $*"
	rm -rf "$(dirname "$bin")"
	micromamba create --quiet --yes --prefix "$(dirname "$bin")" --override-channels --channel conda-forge "$@"
	touch "$bin/../complete"
}

# Only unpacks the package and its missing dependencies, because an installation would start the program as a service.
from_debian() {
	local tree="$cache/debian-$1" missing package program
	bin="$tree/wrapper"
	if command -v "$1" >/dev/null; then bin="$(dirname "$(command -v "$1")")"; fi
	[ ! -x "$bin/$1" ] || return 0
	command -v apt-get >/dev/null || { echo "error: $1 is missing. Install it, and put it on your PATH." && exit 2; }
	echo "unpacking $1"
	[ "$(id -u)" != 0 ] || apt-get update -qq
	missing="$(apt-get install --simulate --reinstall --no-install-recommends "${2:-$1}" | awk '$1 == "Inst" { print $2 }')"
	rm -rf "$tree"
	mkdir -p "$bin"
	(cd "$tree" && xargs apt-get download -qq -o APT::Sandbox::User=root <<<"$missing")
	for package in "$tree"/*.deb; do dpkg-deb --extract "$package" "$tree"; done
	program="$tree/usr/sbin/$1"
	[ -x "$program" ] || program="$tree/usr/bin/$1"
	cat >"$bin/$1" <<-END
		#!/bin/sh
		LD_LIBRARY_PATH="$tree/usr/lib/$(uname -m)-linux-gnu" exec "$program" "\$@"
	END
	chmod +x "$bin/$1"
}

case "${1:-}" in
go | gotool | npm | pip | conda | debian) "from_$1" "${@:2}" >&2 ;;
*)
	echo "usage: scripts/install.sh go PROGRAM… | gotool DIRECTORY | npm DIRECTORY | pip FILE | conda PACKAGE=VERSION… |" \
		"debian PROGRAM [PACKAGE]" >&2
	exit 2
	;;
esac
echo "$bin"
