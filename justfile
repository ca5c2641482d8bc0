# Commands for daily work. Run `just` to list them.

_default:
    @just --list --unsorted

# Check format, lints and the tidy tests, without changing files
check:
    cargo test -p tenure-tidy
    cargo fmt --all --check
    cargo clippy --workspace --all-targets -- -D warnings

# Fix format and lints where the tools can
fix:
    cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
    cargo fmt --all

# Run all tests
test:
    cargo test --workspace

# Run the full crash tests: 200 kills, damage to each byte of a log, failing system calls, full disks. Needs root and strace
crash *args:
    TENURE_CRASH=full cargo test --workspace --test crash {{ args }}
    TENURE_CRASH=full cargo test --workspace --test program -- crash:: --test-threads=4 {{ args }}

# Run the full cluster tests: real processes under all faults, with checked client histories. Needs strace
cluster *args:
    TENURE_CLUSTER=full cargo test --workspace --test program -- cluster:: snapshots:: --include-ignored --skip figures:: --skip locks::clocks --test-threads=3 {{ args }}

# Measure how fast a cluster recovers after its leader is killed or paused
failover:
    scripts/failover.sh

# Measure how long a follower takes to catch up on 1 GiB, and how long the leader's loop turns take meanwhile
catch-up:
    scripts/catch-up.sh

# Run the compatibility tests against etcd and Tenure. Example: just compat --filter lease
compat *args:
    scripts/compat.sh {{ args }}

# Test with real programs, such as Patroni and Kubernetes. Example: just programs patroni
programs *args:
    scripts/programs.sh {{ args }}

# Check, test or measure the web console. Example: just console test keys
console *args:
    scripts/console.sh {{ args }}

# Compare the performance of Tenure and etcd. Example: just bench --quick --only put
bench *args:
    scripts/bench.sh {{ args }}

# Run all stages of CI, or some of them. Example: just ci fmt clippy
ci *stages:
    .ci/run {{ stages }}

# Run the checks for a release that this commit has not passed yet. To see the results: just release status
release *args:
    .ci/run release {{ args }}

# Search for failures with new seeds, for some minutes. Example: just search 10 seeds
search *args:
    .ci/run search {{ args }}

# Run the long stages and the searches, or only some stages. Example: just long crash
long *stages:
    .ci/run long {{ stages }}

# Start a development server
dev *args:
    cargo run --features test-build -- dev {{ args }}
