#!/usr/bin/env bash
# Builds the jars, sources jars and POMs for Java. It uses a copy of the tree, so that they contain nothing from an earlier build.
#
#   scripts/jars.sh DIRECTORY
set -euo pipefail
[ $# = 1 ] && [ -d "$1" ] || { echo "usage: scripts/jars.sh DIRECTORY" >&2 && exit 2; }

# Jars record the modes of their files.
umask 022
root="$(dirname "${BASH_SOURCE[0]}")/.."
copy="$(mktemp -d)"
trap 'rm -rf "$copy"' EXIT
tar --create --directory "$root" --exclude target --mode u=rwX,go=rX LICENSE clients/java crates/tenure-proto/proto |
	tar --extract --no-same-owner --directory "$copy"
TZ=UTC mvn --batch-mode --quiet --file "$copy/clients/java" package >&2
cp "$copy"/clients/java/*/target/tenure-*.jar "$1"

# Maven needs the POMs to find the dependencies of the jars.
java="$copy/clients/java"
version="$(sed -n 's|^  <version>\(.*\)</version>$|\1|p' "$java/pom.xml")"
cp "$java/pom.xml" "$1/tenure-parent-$version.pom"
cp "$java/tenure-client/dependency-reduced-pom.xml" "$1/tenure-client-$version.pom"
for module in tenure-lock4j tenure-spring-boot-starter; do cp "$java/$module/pom.xml" "$1/$module-$version.pom"; done
