#!/bin/bash
# Makes the snapshots with data that only old versions of etcd could write.
#
# Usage: generate-old.sh FOLDER_3.1 FOLDER_3.3
#
# Each folder has etcd and etcdctl of that version. It needs the ports 2379 and 2380.
set -euo pipefail
here=$(dirname "$(realpath "$0")") work=$(mktemp -d) pid=
trap '[ -z "$pid" ] || stop; rm -rf "$work"' EXIT

ctl() { ETCDCTL_API=3 "$bin/etcdctl" "$@" > /dev/null; }
v2() { ETCDCTL_API=2 "$bin/etcdctl" "$@" > /dev/null; }

start() {
	"$bin/etcd" --data-dir "$work/$name" 2> "$work/log" &
	pid=$!
	until ctl get a; do sleep 1; done
}

stop() {
	kill "$pid"
	wait "$pid" || true
	pid=
}

save() {
	ctl "$@" snapshot save "$work/$name.db"
	gzip -9n < "$work/$name.db" > "$here/$name.db.gz"
	stop
}

# A permission with an empty key, names that are not UTF-8, and no user root.
bin=$1 name=lax
start
for user in root admin ann $'j\xfcrgen'; do ctl user add "$user:$user"; done
for role in root app $'b\xfcro'; do ctl role add "$role"; done
for user in root admin; do ctl user grant-role "$user" root; done
for role in app $'b\xfcro'; do ctl user grant-role ann "$role"; done
ctl role grant-permission app readwrite "" z
ctl role grant-permission app read a
ctl put a 1
ctl put secret 2
ctl auth enable
ctl --user root:root user delete root
save --user admin:admin

# Keys of the v2 API. One of them also existed in the v3 API, and two changed after the migration.
bin=$2 name=migrated
start
ctl put /both v3a
ctl put /both v3b
v2 set /both v2
v2 set /legacy first
v2 update /legacy second
v2 set /again 1
v2 update /again 2
stop
ctl migrate --data-dir "$work/$name"
start
ctl put /again 3
ctl put /both after
save
