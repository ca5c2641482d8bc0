#!/usr/bin/env bash
# Builds an archive for installing Tenure: the program without debug information, the licences, the README, a systemd
# unit and the proto files. Builds of the same commit with the same toolchain in the same folder are byte for byte equal.
set -euo pipefail

usage() {
	cat <<-'END'
		usage: scripts/archive.sh [--out DIR]

		  --out   directory for the archive and its checksum (default: target/archive in the repository)

		environment:
		  TENURE_BIN          use this tenure binary instead of building one
		  GZIP_LEVEL          from 1, the fastest, to 9, the smallest (default: 9)
		  SOURCE_DATE_EPOCH   modification time of the files in seconds (default: time of the last commit)

		Prints the path and the size of the archive.
	END
}

out=""
while [ $# -gt 0 ]; do
	case "$1" in
	--out) out="${2:?--out needs a value}" && shift 2 ;;
	-h | --help) usage && exit ;;
	*) usage >&2 && exit 2 ;;
	esac
done

# The tar of macOS cannot write reproducible archives. Homebrew installs GNU tar as gtar.
tar="$(command -v gtar || echo tar)"
[[ "$("$tar" --version 2>&1)" == *"GNU tar"* ]] || { echo "error: GNU tar is missing. On macOS: brew install gnu-tar" >&2 && exit 2; }
sha256=(sha256sum)
command -v sha256sum >/dev/null || sha256=(shasum -a 256)

mkdir -p "${out:=$(dirname "${BASH_SOURCE[0]}")/../target/archive}"
out="$(cd "$out" && pwd)"
program="${TENURE_BIN:+$(realpath "$TENURE_BIN")}"
cd "$(dirname "${BASH_SOURCE[0]}")/.."

if [ -z "$program" ]; then
	cargo build --profile dist --locked --bin tenure
	program="${CARGO_TARGET_DIR:-target}/dist/tenure"
fi

version="$("$program" version -o name)"
name="tenure-$version-$(uname -s | tr '[:upper:]' '[:lower:]')-$(uname -m)"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
mkdir "$work/$name"

strip -o "$work/$name/tenure" "$program"
cp LICENSE README.md deploy/systemd/tenure.service "$work/$name/"
scripts/licenses.sh "$work/$name"
# Clients in other languages are generated from the proto files of both APIs. All other proto files are internal.
mkdir -p "$work/$name/proto/tenure"
cp -R crates/tenure-proto/proto/etcd "$work/$name/proto/"
cp -R crates/tenure-proto/proto/tenure/v1 "$work/$name/proto/tenure/"
chmod -R u=rwX,go=rX "$work/$name"

archive="$name.tar.gz"
"$tar" --create --directory "$work" --format=gnu --sort=name --owner=0 --group=0 --numeric-owner \
	--mtime="@${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}" "$name" | gzip --no-name "-${GZIP_LEVEL:-9}" >"$out/$archive"
(cd "$out" && "${sha256[@]}" "$archive" >"$archive.sha256")
echo "$out/$archive: $(($(wc -c <"$out/$archive"))) bytes"
