#!/usr/bin/env bash
# Measures how fast a cluster of three with default settings recovers from the loss of its leader. The leader is killed
# 20 times and paused (SIGSTOP) 20 times. Prints when the first write succeeded, when each survivor answered a renewal,
# and when another member reported to be the leader. There are no limits that can fail.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
exec cargo test --release --locked -p tenure --test program -- --ignored --nocapture cluster::figures
