#!/usr/bin/env bash
# Builds all files of a release for this machine's architecture. Builds of the same commit with the same tools in the same folder are byte
# for byte equal. It needs Debian or Ubuntu, but not root.
set -euo pipefail

usage() {
	cat <<-'END'
		usage: scripts/release.sh [--out DIR]

		Builds the archive, the Debian package, the Python wheel, the npm package, the jars with their POMs, and SHA256SUMS.

		It needs Debian or Ubuntu with Rust, a C compiler, dpkg-dev, Python 3.15 or later with venv, Node.js 26, Maven, and
		JDK 25 or later. The first run downloads the tools that build the libraries.

		The program is built for this machine's architecture, and may not run with
		an older glibc. It uses the Cargo profile dist, which compiles more slowly than release, but needs less CPU time.
		scripts/archive.sh builds only the archive, and needs GNU tar, but neither dpkg nor Python.

		The archive and the package contain the proto files, and the licences of the linked crates in THIRD-PARTY-LICENSES.
		The package installs them in /usr/share/tenure/proto and /usr/share/doc/tenure, and adds manual pages and completions
		for bash, zsh and fish. The wheel contains only the Python library. To verify the files, run: sha256sum --check
		--ignore-missing SHA256SUMS

		  --out   directory for these files (default: target/packages in the repository)

		environment:
		  TENURE_BIN            use this tenure binary instead of building one
		  SOURCE_DATE_EPOCH     modification time of the files in seconds (default: time of the last commit)
		  TENURE_COMPAT_CACHE   directory for the tools that build the wheel (default: .compat in the repository)

		Prints the path and the size of each file.
	END
}

say() { echo "release: $*" >&2; }
fail() { echo "error: $*" >&2 && exit 2; }

# Names all missing tools at once.
check_tools() {
	local tool missing=()
	for tool in cargo:Rust rustc:Rust cc:gcc strip:binutils dpkg-deb:dpkg dpkg-shlibdeps:dpkg-dev dpkg-gencontrol:dpkg-dev \
		'python3:Python 3.15' 'npm:Node.js 26' 'mvn:Maven 3.10' 'javac:JDK 25' tar:tar gzip:gzip sha256sum:coreutils; do
		command -v "${tool%:*}" >/dev/null || missing+=("${tool%:*} is missing. Install ${tool#*:}.")
	done
	if command -v python3 >/dev/null && ! python3 -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 15))' 2>/dev/null; then
		missing+=("python3 is older than 3.15, or cannot create virtual environments. Install Python 3.15 with its module venv.")
	fi
	[ ${#missing[@]} = 0 ] || { printf 'error: %s\n' "${missing[@]}" >&2 && exit 2; }
}

out=""
while [ $# -gt 0 ]; do
	case "$1" in
	--out) out="${2:?--out needs a value}" && shift 2 ;;
	-h | --help) usage && exit ;;
	*) usage >&2 && exit 2 ;;
	esac
done

check_tools
root="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)"
[ -z "${TENURE_BIN:-}" ] || { [ -f "$TENURE_BIN" ] && [ -x "$TENURE_BIN" ]; } || fail "TENURE_BIN is not a program: $TENURE_BIN"
SOURCE_DATE_EPOCH="${SOURCE_DATE_EPOCH:-$(git -C "$root" log -1 --format=%ct)}" ||
	fail "git cannot tell the time of the last commit. Set SOURCE_DATE_EPOCH."
[[ "$SOURCE_DATE_EPOCH" =~ ^[0-9]+$ ]] || fail "SOURCE_DATE_EPOCH must be a number of seconds, not $SOURCE_DATE_EPOCH"
export SOURCE_DATE_EPOCH LC_ALL=C
mkdir -p "${out:=$root/target/packages}" && [ -w "$out" ] || fail "cannot write to $out"
out="$(cd "$out" && pwd)"

# If a step fails, the files of an earlier release stay unchanged.
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT

# The libraries come first, because their tools may have to be downloaded, which can fail.
say "1/6 the wheel"
python="$("$root/scripts/install.sh" pip "$root/clients/python/requirements.txt")/python3"
log="$(cd "$root/clients/python" && "$python" -m hatchling build --target wheel --directory "$work" 2>&1)" || { echo "$log" >&2 && exit 1; }

say "2/6 the npm package"
log="$(cd "$root/clients/node" && npm pack --pack-destination "$work" 2>&1)" || { echo "$log" >&2 && exit 1; }

say "3/6 the jars"
"$root/scripts/jars.sh" "$work"

say "4/6 the archive"
"$root/scripts/archive.sh" --out "$work" >/dev/null

say "5/6 the Debian package"
"$root/scripts/debian.sh" "$work"/*.tar.gz >/dev/null

say "6/6 the checksums"
cd "$work"
files=(*.tar.gz *.deb *.whl *.tgz *.jar *.pom)
sha256sum "${files[@]}" >SHA256SUMS
for file in "${files[@]}" SHA256SUMS; do
	install -m 644 "$file" "$out/"
	echo "$out/$file: $(stat -c %s "$file") bytes"
done
