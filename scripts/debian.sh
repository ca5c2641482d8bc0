#!/usr/bin/env bash
# Builds the Debian package from an archive of scripts/archive.sh and the files in deploy/. So both contain the same program.
set -euo pipefail

usage() {
	cat <<-'END'
		usage: scripts/debian.sh [--out DIR] [--revision N] ARCHIVE

		  --out        directory for the package (default: the directory of ARCHIVE)
		  --revision   the N in the version 0.1.0-N; raise it to package the same version again (default: 1)

		environment:
		  SOURCE_DATE_EPOCH   modification time of the files in seconds (default: time of the last commit)

		Prints the path and the size of the package.
	END
}

fail() { echo "error: $*" >&2 && exit 2; }

out="" revision=1 archive=""
while [ $# -gt 0 ]; do
	case "$1" in
	--out) out="${2:?--out needs a value}" && shift 2 ;;
	--revision) revision="${2:?--revision needs a value}" && shift 2 ;;
	-h | --help) usage && exit ;;
	-*) usage >&2 && exit 2 ;;
	*) [ -z "$archive" ] || fail "more than one archive: $archive and $1"; archive="$1" && shift ;;
	esac
done
[ -n "$archive" ] || { usage >&2 && exit 2; }
[ -f "$archive" ] || fail "$archive is not a file. scripts/archive.sh builds an archive."
[[ "$revision" =~ ^[1-9][0-9]*$ ]] || fail "--revision must be a positive number, not $revision"

root="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)"
mkdir -p "${out:=$(dirname "$archive")}"
out="$(cd "$out" && pwd)"
SOURCE_DATE_EPOCH="${SOURCE_DATE_EPOCH:-$(git -C "$root" log -1 --format=%ct)}"
export SOURCE_DATE_EPOCH LC_ALL=C
umask 022

work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
tar --extract --file "$archive" --directory "$work" --strip-components 1 && [ -x "$work/tenure" ] ||
	fail "$archive is not an archive of Tenure"
# dpkg's tools expect the layout of a source package.
cd "$work"
tree=debian/tenure doc=usr/share/doc/tenure

# put PATH [MODE]: writes standard input to a file of the package.
put() {
	mkdir -p "$tree/$(dirname "$1")"
	cat >"$tree/$1"
	chmod "${2:-644}" "$tree/$1"
}

compress() { gzip --no-name --best "$@"; }

add_program() {
	put usr/bin/tenure 755 <tenure
	./tenure completion bash | put usr/share/bash-completion/completions/tenure
	./tenure completion zsh | put usr/share/zsh/vendor-completions/_tenure
	./tenure completion fish | put usr/share/fish/vendor_completions.d/tenure.fish
	mkdir -p "$tree/usr/share/man/man1" "$tree/usr/share/tenure"
	./tenure manual "$tree/usr/share/man/man1" >/dev/null
	compress "$tree"/usr/share/man/man1/*
	cp -R proto "$tree/usr/share/tenure/"
}

add_services() {
	local unit
	for unit in tenure.service tenure-agent.service tenure-backup.service tenure-backup.timer; do
		sed 's|/usr/local/bin/|/usr/bin/|' "$root/deploy/systemd/$unit" | put "usr/lib/systemd/system/$unit"
	done
	put etc/tenure/server.env <"$root/deploy/systemd/server.env"
	put etc/tenure/agent.env 600 <"$root/deploy/systemd/agent.env"
	put etc/tenure/backup.env 600 <"$root/deploy/systemd/backup.env"
	mkdir "$tree/etc/tenure/services"
}

add_documents() {
	cat "$root/deploy/debian/copyright" LICENSE-LMDB | put "$doc/copyright"
	put "$doc/THIRD-PARTY-LICENSES" <THIRD-PARTY-LICENSES
	compress <README.md | put "$doc/README.md.gz"
	compress <"$root/CHANGELOG.md" | put "$doc/changelog.gz"
	cat >debian/changelog <<-END
		tenure ($version) unstable; urgency=medium

		  * The changes are in changelog.gz.

		 -- $(sed -n 's/^Maintainer: //p' "$root/deploy/debian/control")  $(date --utc --rfc-email --date "@$SOURCE_DATE_EPOCH")
	END
	compress <debian/changelog | put "$doc/changelog.Debian.gz"
	put usr/share/lintian/overrides/tenure <"$root/deploy/debian/lintian-overrides"
}

add_control_files() {
	local script
	for script in postinst prerm postrm; do put "DEBIAN/$script" 755 <"$root/deploy/debian/$script"; done
	put DEBIAN/conffiles <"$root/deploy/debian/conffiles"
	(cd "$tree" && find usr -type f | sort | xargs md5sum) | put DEBIAN/md5sums
	cp "$root/deploy/debian/control" debian/
	# Debian's own libraries come first. A compiler that was installed by hand brings a libgcc of no package.
	dpkg-shlibdeps -l"/lib/$(dpkg-architecture -qDEB_HOST_MULTIARCH)" "$tree/usr/bin/tenure"
	dpkg-gencontrol -P"$tree"
}

# Debian sorts 1.0.0~rc1 before 1.0.0, as Cargo does with 1.0.0-rc1.
version="$(./tenure version -o name | tr - '~')-$revision"
add_program
add_services
add_documents
add_control_files

package="$out/tenure_${version}_$(dpkg --print-architecture).deb"
# dpkg-deb changes only later times, and a checkout can have any.
find "$tree" -exec touch --date "@$SOURCE_DATE_EPOCH" {} +
# xz takes minutes for a debug build, and older versions of dpkg cannot read zstd.
dpkg-deb --root-owner-group -Zgzip -z6 --build "$tree" "$package" >/dev/null
echo "$package: $(stat -c %s "$package") bytes"
