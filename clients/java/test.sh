#!/usr/bin/env bash
# Tests the example and docs/guides/java.md on real servers. It runs only in Tenure's repository; in a copy, use `mvn test`.
#
#   TENURE_BIN=target/debug/tenure clients/java/test.sh [MAVEN OPTIONS]
set -euo pipefail
TENURE_BIN="$(realpath -e "${TENURE_BIN:?set it to the path of the tenure program}")"
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# The guide clones a repository. This one has the files as they are now, committed or not.
repository="$(mktemp -d)"
trap 'rm -rf "$repository"' EXIT
tar --create --exclude target clients/java crates/tenure-proto/proto | tar --extract --no-same-owner --directory "$repository"
git -C "$repository" init --quiet
git -C "$repository" add .
git -C "$repository" -c user.name=test -c user.email=test@example.invalid -c commit.gpgsign=false commit --quiet --message example

export TENURE_BIN TENURE_GIT_URL="file://$repository" TENURE_GUIDE="$PWD/docs/guides/java.md"
# The JVMs run too briefly to gain from the optimizing compiler.
quick="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
export MAVEN_OPTS="${MAVEN_OPTS:-} $quick"
# The test of the guide builds its copy while the other tests mostly wait.
parallel=-Djunit.jupiter.execution.parallel
mvn --batch-mode --no-transfer-progress --file clients/java -Dsilent -DargLine="$quick" \
	"$parallel.enabled=true" "$parallel.mode.classes.default=concurrent" "$@" test
