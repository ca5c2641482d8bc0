#!/usr/bin/env bash
# Collects the licences that every copy of the program must include. It needs bash, cargo, Python 3 and POSIX tools, which
# Rust's official image has. The result depends only on Cargo.lock and the platform.
set -euo pipefail
export LC_ALL=C

if [ $# != 1 ] || [ ! -d "$1" ]; then
	echo "usage: scripts/licenses.sh DIR" >&2
	echo "Writes THIRD-PARTY-LICENSES and LICENSE-LMDB into DIR, which must exist." >&2
	exit 2
fi
out="$(cd "$1" && pwd)"
cd "$(dirname "$0")/.."

# The crates that are linked into the program, without macros and build tools.
linked="$(cargo tree --locked --color never --package tenure --edges normal,no-proc-macro --prefix none --format '{p}')"
metadata="$(cargo metadata --locked --format-version 1 --filter-platform "$(cargo -vV | sed -n 's/^host: //p')")"

# One line for each linked crate of others: NAME VERSION|LICENCE|AUTHORS|DIRECTORY.
crates="$(printf '%s\n' "$metadata" | LINKED="$linked" python3 -X utf8 -c '
import json, os, sys

linked = os.environ["LINKED"].splitlines()
for crate in json.load(sys.stdin)["packages"]:
    if "{name} v{version}".format(**crate) in linked:
        authors = ", ".join(crate["authors"]).replace("|", "")
        directory = os.path.dirname(crate["manifest_path"])
        print("{name} {version}".format(**crate), crate["license"] or "", authors, directory, sep="|")
' | sort)"

# Prints NAME VERSION|FILE|DIRECTORY for each licence file, also of the C libraries in subdirectories.
files() {
	printf '%s\n' "$crates" | while IFS='|' read -r crate _ _ directory; do
		(cd "$directory" && find . -type f) | sort |
			awk 'tolower($0) ~ "/(licen[cs]e|copying|copyright|notice|unlicense)[^/]*$|/[.]?licenses/"' |
			while read -r file; do printf '%s|%s|%s\n' "$crate" "${file#./}" "$directory"; done
	done
}

lmdb="$(printf '%s\n' "$crates" | sed -n 's/^lmdb-master-sys .*|//p')"
cp "${lmdb:?cargo does not list lmdb-master-sys}/lmdb/libraries/liblmdb/LICENSE" "$out/LICENSE-LMDB"

{
	cat <<-'END'
		Tenure contains Rust's standard library (MIT OR Apache-2.0) and the crates
		below. Their licence files follow the list. If a crate has no such file, the
		standard text of its licence applies, and its authors have the copyright.

	END
	printf '%s\n' "$crates" | awk -F '|' '{ print $1 ": " $2; if ($3) print "    by " $3 }'
	# Many crates have the same text, which appears only once.
	files | awk -F '|' '
		{
			text = ""; path = $3 "/" $2
			while ((getline line <path) > 0) { sub(/\r$/, "", line); text = text line "\n" }
			close(path)
			if (!(text in users)) texts[++count] = text
			users[text] = users[text] $1 ": " $2 "\n"
		}
		END {
			rule = sprintf("%78s", ""); gsub(/ /, "=", rule)
			for (n = 1; n <= count; n++) { print "\n" rule "\n" users[texts[n]] rule "\n"; printf "%s", texts[n] }
		}'
} >"$out/THIRD-PARTY-LICENSES"
