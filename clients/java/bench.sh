#!/usr/bin/env bash
# Compares the locks of Tenure, Curator on ZooKeeper, and Redisson on Redis, and prints a Markdown table. It takes about 8 minutes, and
# needs JDK 25, Maven 3.10 and micromamba.
#
#   clients/java/bench.sh [OPTION…]
#   clients/java/bench.sh caches [--rounds N] [--seconds N] [--warm-up N]
#
#   --systems LIST      some of tenure,curator,redisson,redisson-fair
#   --workloads LIST    some of these, separated by commas:
#                         uncontended  one thread locks and unlocks
#                         contended    16 threads compete for one lock, with a client each
#                         shared       the same with one client
#                         held         threads and CPU time of a client with 1 and with 10,000 held locks
#   --rounds N          rounds for each rate (default: 7)
#   --seconds N         length of a round (default: 1)
#   --warm-up N         seconds for each system before the rounds of each workload (default: 20)
#   --hold N            seconds for each measurement of `held` (default: 20). Redisson renews every 10 s, so use a multiple of 10.
#
# TENURE_BIN is the server to measure, instead of a release build. The data goes to TMPDIR, which must be on a real disk.
#
# Method:
# - Each server is one process that fsyncs before it answers. Redis has `appendfsync always`.
# - The locks are re-entrant, and belong to a thread: asJavaLock, InterProcessMutex, getLock and getFairLock. Clients have default settings.
# - The systems take turns in one JVM, and each round starts with the next one. Rates are medians. Stderr shows each round.
# - A handover is a change of the holder. A lock that is not fair often returns to its last holder.
# - A contender holds the lock for 10 µs. The run fails if two hold it at once.
# - In `held`, each client has its own JVM. Threads are those that the client has added. CPU time is that of the whole JVM.
#
# The suite `caches` compares the cache managers of Tenure, Caffeine and Spring Data Redis through @Cacheable. It takes about 4 minutes.
# - Redis' cache has its defaults: Lettuce, and Java's serialization.
# - One thread reads 100 cached keys in turn. A value is a record, or a list of 20 mutable objects. The systems take turns as above.
# - CPU time is that of the calling thread. So it leaves out Lettuce's I/O threads and Redis, which the elapsed time includes.
# - Then two instances take turns to change and evict one key, 100 times for each round, with pauses of 0 to 30 ms. Each instance has two
#   readers, and a load takes 5 ms. A read is stale if it misses a change whose @CacheEvict had returned before the read began.
set -euo pipefail

if [[ " $* " =~ \ (-h|--help)\  ]]; then exec sed -n '2,/^set /s/^# \?//p' "${BASH_SOURCE[0]}"; fi
root="$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)"
scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT
if [ "$(stat --file-system --format=%T "$scratch")" = tmpfs ]; then
	echo "error: $scratch is in memory, where fsync does nothing. Set TMPDIR to a directory on a disk." >&2 && exit 2
fi

PATH="$("$root/scripts/install.sh" conda redis-server=8.8.0):$PATH"

if [ -z "${TENURE_BIN:-}" ]; then
	target="$(realpath -m "${CARGO_TARGET_DIR:-$root/target}")"
	cargo build --release --manifest-path "$root/Cargo.toml" --target-dir "$target" --bin tenure
	export TENURE_BIN="$target/release/tenure"
fi
classpath="$("$root/clients/java/build-program.sh" bench "$scratch/build")"

mkdir "$scratch/data"
"$root/scripts/isolated.sh" java -cp "$classpath" io.tenure.bench.Main "$scratch/data" "$@"
