#!/usr/bin/env bash
# Runs a command in a new network namespace that has only the loopback interface. So no other program can take a port
# between the stop and the start of a server, and test suites can run at the same time. Download everything before.
#
#   scripts/isolated.sh COMMAND…    without a namespace if this user or this system cannot create one
#   scripts/isolated.sh             succeeds only if a namespace can be created
set -euo pipefail

isolated=(unshare --net --ipc sh -c 'ip link set lo up && exec "$@"' sh)
if "${isolated[@]}" true 2>/dev/null; then exec "${isolated[@]}" "$@"; fi
[ $# -gt 0 ] && exec "$@"
