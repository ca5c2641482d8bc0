#!/usr/bin/env bash
# Builds a test program or the benchmark in a copy of the tree, so that other builds can run at the same time. Prints the class path.
#
#   clients/java/build-program.sh driver|webapp|bench NEW_DIRECTORY
set -euo pipefail
[ $# = 2 ] || { echo "usage: clients/java/build-program.sh driver|webapp|bench NEW_DIRECTORY" >&2 && exit 2; }
module="$1"
copy="$(realpath -m "$2")"
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

mkdir "$copy"
# Only files, because tar fails if another build adds something to a directory that it is reading.
find LICENSE clients/java crates/tenure-proto/proto -name target -prune -o -type f ! -name dependency-reduced-pom.xml -print0 |
	tar --create --null --files-from - | tar --extract --no-same-owner --directory "$copy"
MAVEN_OPTS="${MAVEN_OPTS:-} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC" nice mvn --batch-mode --quiet --file "$copy/clients/java" \
	--activate-profiles "$module" --projects "$module" --also-make \
	package dependency:build-classpath -DincludeScope=runtime -Dmdep.outputFile=target/classpath >&2
target="$copy/clients/java/$module/target"
echo "$target/$module.jar:$(cat "$target/classpath")"
