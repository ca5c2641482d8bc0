#!/usr/bin/env bash
# Lints the libraries for Java, tests them on real servers, and installs them in Maven's local repository. Needs OpenSSL 3.
# Unless redis-server is on the PATH, it unpacks that of Debian.
#
#   clients/java/test.sh                    all modules, and the starter also on Spring Boot 4
#   clients/java/test.sh MAVEN_OPTION…      a part, such as: --projects tenure-client -Dtest=TlsTest
#   clients/java/test.sh --on PATH_OF_JAVA  the modules for Java 8 on this JVM, including the tests with the tag `long`
#
#   TENURE_BIN    the server (default: target/debug/tenure)
#   ETCD_BIN      etcd (default: built with Go)
set -euo pipefail
root="$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)"
TENURE_BIN="$(realpath -e "${TENURE_BIN:-${CARGO_TARGET_DIR:-$root/target}/debug/tenure}")"
ETCD_BIN="$(realpath -e "${ETCD_BIN:-$("$root/scripts/install.sh" go etcd)/etcd}")"
# Maven runs too briefly to gain from the optimizing compiler.
export TENURE_BIN ETCD_BIN MAVEN_OPTS="${MAVEN_OPTS:-} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
# The tests choose their own servers.
unset TENURE_ENDPOINTS

java="${JAVA_HOME:+$JAVA_HOME/bin/}java"
[ "${1:-}" != --on ] || java="$(realpath -e "${2:?--on needs the path of java}")"

# Maven needs the network, so only the JVMs of the tests are isolated. Surefire accepts only a path that ends in bin/java.
wrapper="$(mktemp -d)"
trap 'rm -rf "$wrapper"' EXIT
mkdir "$wrapper/bin"
printf '#!/usr/bin/env bash\nexec %q %q "$@"\n' "$root/scripts/isolated.sh" "$java" >"$wrapper/bin/java"
chmod +x "$wrapper/bin/java"

maven() { mvn --batch-mode --no-transfer-progress --fail-at-end --file "$root/clients/java" -Djvm="$wrapper/bin/java" "$@"; }

if [ "${1:-}" = --on ]; then
	maven --projects tenure-client,tenure-lock4j -Dmaven.test.skip=false -DexcludedGroups= "${@:3}" verify
else
	PATH="$("$root/scripts/install.sh" debian redis-server):$PATH"
	maven -Pcheck "$@" install
	[ $# -gt 0 ] || maven -Pcheck,boot4 --projects tenure-spring-boot-starter test
fi
